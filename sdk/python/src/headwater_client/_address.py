"""The names and URLs of streams."""

import re
from typing import NamedTuple
from urllib.parse import quote

from ._leases import LEASE

BUCKET_ID = r"[a-z0-9_-]{4,64}"
# Unlike `-1`, it can also be read below a snapshot at offset 0 that was published on `/ds`.
BEGINNING = f"{0:020}"


class Address(NamedTuple):
    """`path` and `resources` are percent-encoded. `bucket` is empty on the base surface."""

    path: str
    resources: str
    bucket: str
    name: str
    # Each write to the stream requires this lease, unless it is empty.
    lease: str = ""

    @property
    def full_name(self) -> str:
        """`BUCKET/ID`, or `/PATH` on the base surface, as errors show it."""
        return f"{self.bucket}/{self.name}"

    def write_headers(self, headers: dict[str, str] | None = None) -> dict[str, str]:
        """The headers of a write, with its lease."""
        return {**(headers or {}), LEASE: self.lease} if self.lease else headers or {}


def parse_address(path: str, lease: str = "") -> Address:
    """Refuses a path that would lead to another resource than a stream."""
    path = checked_text("the path of a stream", path).removeprefix("/")
    encoded = f"/{quote(path)}"
    match path.split("/"):
        case ["v1", "stream", *names] if names:
            if names[0] != "__ds" and not {"", ".", "..", "~"}.intersection(names):
                return Address(encoded, f"{encoded}/~", "", "/".join(names), lease)
        case ["ds", bucket, name] | [bucket, name] if re.fullmatch(BUCKET_ID, bucket):
            if name not in ("", ".", "..", "streams"):
                return Address(encoded, encoded, bucket, name, lease)
    raise ValueError(f"{path!r} is not BUCKET/NAME, ds/BUCKET/NAME or v1/stream/PATH")


def shared_path(operation: str, bucket: str) -> str:
    """The URL that reads, or appends to, many streams."""
    return f"/-/{operation}/{bucket}" if bucket else f"/-/{operation}"


def segment(name: str) -> str:
    """A name as one segment of a path."""
    if checked_text("a name", name) in ("", ".", ".."):
        raise ValueError(f"{name!r} is not a valid name")
    return quote(name, safe="")


def path_in(bucket: str, stream_id: object) -> str:
    """The path of a stream. A number, or an id that has a text such as a UUID, names one too."""
    kind = type(stream_id)
    if kind is int or (kind.__str__ is not object.__str__ and not isinstance(stream_id, bytes)):
        return f"{bucket}/{stream_id}"
    return f"{bucket}/{checked_text('the id of a stream', stream_id)}"


def checked_text(meaning: str, value: object) -> str:
    """Otherwise all callers that lack a value would share the name `None`."""
    if not isinstance(value, str):
        raise TypeError(f"{meaning} must be a str, not {type(value).__name__}")
    return value


def checked_offset(offset: str) -> str:
    if not checked_text("an offset", offset).isdecimal():
        raise ValueError(f"{offset!r} is not an offset that the server has returned")
    return offset

"""Buckets, their listings and their change feeds."""

import re
from collections.abc import Iterator
from typing import Any

from ._errors import ignoring
from ._messages import JSON
from ._results import Changes, StreamEntry
from ._session import PREFER_WAIT, Session
from ._stream import BUCKET_ID, Stream


class Bucket:
    """A named group of streams, from `Headwater.bucket`."""

    def __init__(self, session: Session, bucket_id: str) -> None:
        if not re.fullmatch(BUCKET_ID, bucket_id):
            raise ValueError(f"a bucket id has 4 to 64 of a-z 0-9 _ -, unlike {bucket_id!r}")
        self._session = session
        self._id = bucket_id

    def create(self) -> None:
        """Creates the bucket, unless it exists."""
        with ignoring("BUCKET_EXISTS"):
            self._session.request("PUT", f"/{self._id}")

    def delete(self) -> None:
        """Deletes the bucket, if it exists. It must be empty."""
        with ignoring("BUCKET_NOT_FOUND"):
            self._session.request("DELETE", f"/{self._id}")

    def stream(self, stream_id: str, content_type: str = JSON) -> Stream:
        """A handle of a stream. Sends no request."""
        return Stream(self._session, f"{self._id}/{stream_id}", content_type)

    def list(
        self, *, prefix: str = "", attrs: bool = False, newest_first: bool = False
    ) -> Iterator[StreamEntry]:
        """The streams by name or by last write. Fetches pages as they are needed."""
        query = {"prefix": prefix}
        if attrs:
            query["attrs"] = "true"
        if newest_first:
            query["order"] = "last_write"
        while True:
            page = self._session.request("GET", f"/{self._id}/streams", params=query).json()
            yield from map(_entry, page["streams"])
            if not page["has_more"]:
                return
            query["after"] = page["next_cursor"]

    def changes(self, after: str | None = None, *, prefix: str = "") -> Iterator[Changes]:
        """The changes since a token at once, or all streams without one. Then waits for more."""
        path = f"/-/changes/{self._id}"
        query = {"prefix": prefix, "after": after} if after else {"prefix": prefix}
        while True:
            page = self._session.request("GET", path, params=query, headers=PREFER_WAIT).json()
            entries = page["streams"]
            yield Changes(
                streams=[_entry(entry) for entry in entries if entry["status"] != "Deleted"],
                deleted=[entry["stream_id"] for entry in entries if entry["status"] == "Deleted"],
                next=page["next"],
                complete=page["complete"],
            )
            query |= {"after": page["next"], "live": "long-poll"}


def _entry(entry: dict[str, Any]) -> StreamEntry:
    return StreamEntry(
        stream_id=entry["stream_id"],
        content_type=entry["content_type"],
        offset=f"{entry['tail_offset']:020}",
        closed=entry["status"] == "Closed",
        created_at_ms=entry["created_at_ms"],
        last_write_at_ms=entry["last_write_at_ms"],
        attrs=entry.get("attrs"),
        incarnation=entry.get("incarnation"),
    )

"""The benchmark's own requests, which prepare streams and check what a side has done."""

import json
import uuid
from collections.abc import Mapping, Sequence
from contextlib import closing
from http.client import HTTPConnection, HTTPMessage

from bench.harness.chats import RESPONSE_SECONDS_MAX, WrongResponse
from bench.harness.servers import BUCKET

from .inputs import array, encode, in_groups

#: Well below the size that the servers accept.
REQUEST_BYTES = 8_000_000
APPENDS_A_REQUEST = 1000


def new_name() -> str:
    return f"s{uuid.uuid4().hex[:12]}"


def bodies(lines: Sequence[bytes]) -> list[bytes]:
    """The messages as arrays that fit into a request each."""
    count = max(1, REQUEST_BYTES * len(lines) // sum(map(len, lines)))
    return [array(group) for group in in_groups(lines, count)]


def check_equal(found: bytes, lines: Sequence[bytes], *, is_ordered: bool = True) -> None:
    """Fails unless the JSON array `found` has these messages, in whatever notation."""
    expected = array(lines)
    if found != expected:
        messages = json.loads(found)
        if not is_ordered:
            messages.sort(key=lambda message: message["id"])
        if messages != json.loads(expected):
            raise WrongResponse(f"{len(messages)} messages differ from the {len(lines)} expected")


class Streams:
    """The JSON streams in one bucket of a server."""

    def __init__(self, url: str, bucket: str = BUCKET) -> None:
        self.bucket = bucket
        self.url = f"{url}/{bucket}"
        self._connection = HTTPConnection(url.removeprefix("http://"), timeout=RESPONSE_SECONDS_MAX)

    def close(self) -> None:
        self._connection.close()

    def call(
        self, method: str, path: str, body: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> tuple[bytes, HTTPMessage]:
        headers = {"Content-Type": "application/json", **(headers or {})}
        self._connection.request(method, path, body or None, headers)
        response = self._connection.getresponse()
        content = response.read()
        if response.status >= 300:
            raise WrongResponse(f"{method} {path}: {response.status} {content[:200]!r}")
        return content, response.headers

    def path(self, name: str) -> str:
        return f"/{self.bucket}/{name}"

    def create(self, name: str, lines: Sequence[bytes] = ()) -> str:
        """Returns the name."""
        self.call("PUT", self.path(name))
        if lines:
            self.append_all(name, lines)
        return name

    def append_all(self, name: str, lines: Sequence[bytes]) -> None:
        for body in bodies(lines):
            self.append(name, body)

    def append(self, name: str, line: bytes) -> str:
        """Returns the offset after the message."""
        return self.call("POST", self.path(name), line)[1]["Stream-Next-Offset"]

    def append_to_each(self, names: Sequence[str], lines: Sequence[bytes]) -> None:
        """Appends one message to each stream, which it creates. Only Headwater has that route."""
        member = b'{"stream":%b,"create":true,"messages":[%b]}'
        members = [member % (encode(name), line) for name, line in zip(names, lines, strict=True)]
        for group in in_groups(members, APPENDS_A_REQUEST):
            answer, _ = self.call(
                "POST", f"/-/append/{self.bucket}", b'{"appends":%b}' % array(group)
            )
            if answer.count(b'"status":20') != len(group):
                raise WrongResponse(f"an append has failed: {answer[:200]!r}")

    def read(self, name: str) -> bytes:
        """All messages as one array. An earlier version can send them in pages."""
        pages, offset = [], "-1"
        while True:
            page, headers = self.call("GET", f"{self.path(name)}?offset={offset}")
            pages.append(page[1:-1])
            if "Stream-Up-To-Date" in headers or offset == headers["Stream-Next-Offset"]:
                return array([page for page in pages if page])
            offset = headers["Stream-Next-Offset"]


def streams_at(url: str, bucket: str = BUCKET) -> "closing[Streams]":
    return closing(Streams(url, bucket))

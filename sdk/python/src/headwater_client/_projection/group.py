"""Reads the new messages of many streams in one request, `POST /-/read`."""

import base64
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from .._address import shared_path
from .._errors import HeadwaterError
from .._http import json_request
from .._http.retries import NEVER, is_temporary
from .._http.suspensions import Suspensions
from .._read.shared_reads import MAX_STREAMS
from .._results import BucketBatch, Gap
from .._session import Session
from .feed import Entry

MAX_GROUP_BYTES = 1 << 20
# With small pages or slow storage, a group needs several requests.
MAX_GROUP_REQUESTS = 32


@dataclass(slots=True)
class Unread:
    """A stream of which the application, at `offset`, lacks something."""

    entry: Entry
    offset: str
    replaced: bool
    # Where a shared request begins. None if the stream needs requests of its own.
    start: str | None = None
    gap: Gap | None = None
    # What shared requests have returned.
    batch: BucketBatch | None = None

    def missing_bytes(self) -> int:
        tail: int = self.entry["tail_offset"]
        return max(tail - int(self.start), 0) if self.start else 0

    def receive(self, result: Entry | None) -> None:
        self.start = None
        if not result or result["status"] != 200:
            return
        messages = result["messages"]
        if "encoding" in result:
            messages = [base64.b64decode(message) for message in messages]
        self.batch = BucketBatch(
            self.batch.messages + messages if self.batch else messages,
            result["next_offset"],
            result["up_to_date"],
            result["closed"],
            result.get("incarnation"),
            self.gap,
            stream_id=result["stream"],
            replaced=self.replaced,
        )
        if not self.batch.up_to_date:
            self.start = self.batch.offset


def groups(streams: Iterable[Unread]) -> Iterator[list[Unread]]:
    """Splits the streams by the limits of a group, and keeps their order."""
    group: list[Unread] = []
    total = 0
    for stream in streams:
        size = stream.missing_bytes()
        if len(group) == MAX_STREAMS or total + size > MAX_GROUP_BYTES:
            yield group
            group, total = [], 0
        group.append(stream)
        total += size
    yield group


class GroupReads:
    def __init__(self, session: Session) -> None:
        self._session = session
        self._refused = Suspensions()

    async def read(self, bucket: str, group: list[Unread]) -> None:
        """Fills `batch` where it can. A stream's own request then gets the rest, or the error."""
        if not self._session.multiplex or bucket in self._refused:
            return
        wanted = [stream for stream in group if stream.start]
        for _ in range(MAX_GROUP_REQUESTS):
            if len(wanted) <= 1:
                return
            results = await self._request(bucket, wanted)
            for stream in wanted:
                stream.receive(results.get(stream.entry["stream_id"]))
            wanted = [stream for stream in wanted if stream.missing_bytes()]

    async def _request(self, bucket: str, wanted: list[Unread]) -> dict[str, Entry]:
        positions = {
            it.entry["stream_id"]: {"offset": it.start, "incarnation": it.entry.get("incarnation")}
            for it in wanted
        }
        request = json_request("POST", shared_path("read", bucket), {"streams": positions})
        deadline = time.monotonic() + self._session.timeout
        try:
            answer = await self._session.json(request, NEVER)
        except HeadwaterError as error:
            if not is_temporary(error) or time.monotonic() >= deadline:
                self._refused.add(bucket)
            return {}
        return {result["stream"]: result for result in answer["streams"]}

"""Reads the new messages of many streams in one request, `POST /-/read`."""

import base64
import math
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from .._errors import HeadwaterError
from .._http import SLOWEST_UPLOAD_BYTES
from .._http.retries import ONCE_IN_BACKGROUND, is_temporary
from .._http.suspensions import Suspensions
from .._read.shared_reads import MAX_STREAMS, read_request
from .._results import Batch, BucketBatch, Gap
from .._session import Session
from .feed import Entry

MAX_GROUP_BYTES = 1 << 20
# With small pages or slow storage, a group needs several requests.
MAX_GROUP_REQUESTS = 32
# A proxy that has consumed the body makes the server wait for it. So a reader's first request gets
# only this time, and one more second for each `SLOWEST_UPLOAD_BYTES`.
FIRST_RESPONSE_SECONDS = 5.0


@dataclass(slots=True)
class Unread:
    """A stream of which the application, at `offset`, lacks something."""

    entry: Entry
    offset: str
    replaced: bool
    # Where a shared request begins. None if the stream needs requests of its own.
    start: str | None = None
    gap: Gap | None = None
    needs_snapshot: bool = False
    # What shared requests have returned.
    batch: BucketBatch | None = None

    def to_bucket_batch(self, batch: Batch) -> BucketBatch:
        return BucketBatch(**vars(batch), stream_id=self.entry["stream_id"], replaced=self.replaced)

    def missing_bytes(self) -> int:
        tail: int = self.entry["tail_offset"]
        return max(tail - int(self.start), 0) if self.start else 0

    def receive(self, result: Entry | None) -> None:
        self.start = None
        if not result or result["status"] != 200:
            return
        messages = messages_in(result)
        times = result.get("times")
        if self.batch and self.batch.times:
            times = self.batch.times + (times or [])
        self.batch = BucketBatch(
            self.batch.messages + messages if self.batch else messages,
            result["next_offset"],
            result["up_to_date"],
            result["closed"],
            result.get("incarnation"),
            self.gap,
            times,
            record=self.batch.record if self.batch else result.get("record_start"),
            stream_id=result["stream"],
            replaced=self.replaced,
        )
        if not self.batch.up_to_date:
            self.start = self.batch.offset


def messages_in(result: Entry) -> list[Any]:
    messages: list[Any] = result["messages"]
    return list(map(base64.b64decode, messages)) if "encoding" in result else messages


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


def _suspensions_of_client(_: Session) -> Suspensions:
    return Suspensions()


class GroupReads:
    """Reads groups of streams for one reader of a bucket."""

    def __init__(self, session: Session, bucket: str, times: bool = False) -> None:
        self._session = session
        self._bucket = bucket
        self._times = times
        self._has_succeeded = False
        self._refused = session.part(_suspensions_of_client)

    async def read(self, group: list[Unread]) -> bool:
        """Fills `batch` where it can. A stream's own request then gets the rest, or the error.

        Returns false if a request has failed.
        """
        if not self._session.multiplex or self._bucket in self._refused:
            return True
        wanted = [stream for stream in group if stream.start]
        for _ in range(MAX_GROUP_REQUESTS):
            if len(wanted) <= 1:
                break
            if (results := await self._request(wanted)) is None:
                return False
            for stream in wanted:
                stream.receive(results.get(stream.entry["stream_id"]))
            wanted = [stream for stream in wanted if stream.missing_bytes()]
        return True

    async def _request(self, wanted: list[Unread]) -> dict[str, Entry] | None:
        positions = {
            it.entry["stream_id"]: {"offset": it.start, "incarnation": it.entry.get("incarnation")}
            for it in wanted
        }
        request = read_request(self._bucket, positions, self._times)
        deadline = time.monotonic() + self._session.timeout
        first_seconds = FIRST_RESPONSE_SECONDS + len(request.body or b"") // SLOWEST_UPLOAD_BYTES
        had_succeeded = self._has_succeeded
        seconds = math.inf if had_succeeded else first_seconds
        try:
            reading = self._session.json(request, ONCE_IN_BACKGROUND)
            page = await self._session.scheduler.run(reading, seconds)
        except ValueError:
            # Python cannot hold one of the messages. Only that stream's own request may fail.
            return None
        except TimeoutError:
            self._refused.add(self._bucket)
            return None
        except HeadwaterError as error:
            if error.status in (401, 403) and self._session.credential_varies:
                # This refusal says nothing about the readers of other callers.
                self._refused = Suspensions()
            has_stalled = error.status == 408 or time.monotonic() >= deadline
            if has_stalled:
                self._has_succeeded = False
            # After a success, one stall is more likely a frozen server than a proxy.
            if not is_temporary(error) or (has_stalled and not had_succeeded):
                self._refused.add(self._bucket)
            return None
        self._has_succeeded = True
        return {result["stream"]: result for result in page["streams"]}

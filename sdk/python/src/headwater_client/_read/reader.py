"""Reads a stream: pages until it is up to date, then the shared connection or long-polls."""

import math
import time
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from .._address import Address
from .._errors import HeadwaterError, history_lost, incomplete, without_offset
from .._http import Request, Response, next_offset
from .._http.retries import Retries
from .._messages import (
    FRAMES,
    FrameParser,
    decode_readable,
    frames_as_array,
    from_json,
    json_array,
    size_of,
)
from .._pin import INCARNATION, Pin
from .._results import Batch, Gap
from .._scheduler import Scheduler
from .._session import Session
from .follower import Follower
from .shared_reads import KEEP_ALIVE_SECONDS, Connection, SharedReads

OLDEST = "oldest"
# A reader that gets no connection for a long-poll asks for new messages at this interval.
POLL_SECONDS = 1.0
# The messages of a larger page outlive the caches of the processor, and several runs of the garbage
# collector. Long messages have few objects, so their pages grow up to the server's limit.
MIN_PAGE_BYTES = 512 << 10
PAGE_MESSAGES = 1024
RECORDS = "application/vnd.durable-stream-records+ndjson"


def start_of(
    offset: str, last: int | None, since_ms: int | None, record: int | None
) -> dict[str, str]:
    """The query of a reader's first page."""
    numbers = {"tail_records": last, "since": since_ms, "record": record}
    start = {name: str(value) for name, value in numbers.items() if value is not None}
    if (offset != "-1") + len(start) > 1:
        raise ValueError("a read starts at only one of offset, last and since_ms, or at a record")
    return start or {"offset": offset}


def skips_gaps(start: dict[str, str], option: bool | None) -> bool:
    """A reader that starts at `oldest` has asked for whatever is left."""
    return start.get("offset") == OLDEST if option is None else option


class Reader:
    """A position in a stream, which advances only over whole messages."""

    def __init__(
        self,
        session: Session,
        address: Address,
        pin: Pin,
        start: dict[str, str],
        retries: Retries,
        *,
        skip_gaps: bool | None,
        times: bool = False,
    ) -> None:
        self._session = session
        self._address = address
        self._pin = pin
        self._position = start
        self._retries = retries
        self._skip_gaps = skips_gaps(start, skip_gaps)
        self._times = times
        self._cursor: str | None = None
        self._page_bytes = MIN_PAGE_BYTES
        self._next_record: int | None = None
        # The first request never waits: a repeated wait at `now` would skip messages.
        self._waits = False
        self._joined: tuple[Connection, Follower] | None = None
        self._scheduler: Scheduler | None = None

    async def next_batch(self) -> Batch:
        if (scheduler := self._session.scheduler) is not self._scheduler:
            # After a fork, the connection is the parent's.
            self._scheduler, self._joined = scheduler, None
        self._joined = self._joined or self._join()
        batch = None
        if self._joined:
            follower = self._joined[1]
            if not (batch := await follower.next_batch(scheduler)):
                self._joined, self._waits = None, not follower.was_slow
        batch = batch or await self._session.retry_read(self._own_batch, self._retries)
        self._position, self._waits = {"offset": batch.offset}, batch.up_to_date
        self._next_record = None if batch.record is None else batch.record + len(batch.messages)
        return batch

    def close(self) -> None:
        if self._joined:
            connection, follower = self._joined
            connection.remove(follower)
            self._joined = None

    def _join(self) -> tuple[Connection, Follower] | None:
        """None if the reader has to send its own request."""
        session, offset = self._session, self._position.get("offset", "")
        if not (self._waits and session.shares_live_reads and offset.isdecimal()):
            return None
        has_limit = self._retries.seconds < math.inf
        name, incarnation = self._address.name, self._pin.incarnation
        follower = Follower(name, offset, incarnation, has_limit, self._next_record, self._times)
        connection = session.part(SharedReads).join(self._address.bucket, follower)
        return (connection, follower) if connection else None

    async def _own_batch(self, retried_until: float) -> Batch:
        try:
            if not self._waits:
                return await self._page(self._position, False, retried_until)
            return await self._live_page()
        except HeadwaterError as error:
            if not (self._skip_gaps and error.code == "OFFSET_TRIMMED"):
                raise
        return await self._page({"offset": OLDEST}, False, retried_until)

    async def _live_page(self) -> Batch:
        """Without new messages, it returns after about the time of a long-poll."""
        deadline = time.monotonic() + KEEP_ALIVE_SECONDS
        while True:
            async with self._session.state.long_polls.take(POLL_SECONDS) as waits:
                batch = await self._page(self._position, waits)
            if waits or batch.messages or batch.closed or time.monotonic() >= deadline:
                return batch

    async def _page(self, start: dict[str, str], waits: bool, retried_until: float = 0) -> Batch:
        request = page_request(self._address, start, self._times)
        if waits:
            request.query["live"] = "long-poll"
            request.headers |= self._session.prefer_wait
            if self._cursor:
                request.query["cursor"] = self._cursor
        else:
            request.query["max_bytes"] = str(self._page_bytes)
        response = await self._session.send(request, self._pin, retried_until)
        offset = start.get("offset", "")
        try:
            batch = parse_page(response, offset, self._times)
        except ValueError:
            if not (self._times and (record := response.headers.get("Stream-Record-Start"))):
                raise
            batch = await self._readable_records(record)
        if offset == OLDEST:
            wanted = self._position.get("offset", "")
            gap = gap_before(self._address, wanted, response.headers, self._skip_gaps)
            batch = replace(batch, gap=gap)
        self._cursor = response.headers.get("Stream-Cursor")
        if batch.messages:
            message_bytes = len(response.body) // len(batch.messages)
            self._page_bytes = max(MIN_PAGE_BYTES, PAGE_MESSAGES * message_bytes)
        return batch

    async def _readable_records(self, record: str) -> Batch:
        """The page up to a message that Python cannot hold. Only frames show where that one is."""
        start = {"record": record}
        response = await self._session.send(page_request(self._address, start, False), self._pin)
        start["max_records"] = str(len(parse_page(response, "", False).messages))
        response = await self._session.send(page_request(self._address, start, True), self._pin)
        return parse_page(response, "", True)


def page_request(address: Address, start: dict[str, str], times: bool) -> Request:
    request = Request("GET", address.path, dict(start), {"Accept": FRAMES})
    if times:
        request.query["times"], request.headers["Accept"] = "true", RECORDS
    return request


def parse_page(response: Response, offset: str, has_times: bool) -> Batch:
    """`offset` is that of the request, or empty."""
    headers = response.headers
    if (end := headers.get("Stream-Next-Offset")) is None:
        raise without_offset(response.status)
    messages: list[Any] = []
    times: list[int | None] | None = [] if has_times else None
    # From the first message that Python cannot hold. The next page begins there, and fails.
    rest: list[bytes] = []
    if response.status == 200 and has_times:
        messages, times = _parse_records(response)
    elif response.status == 200 and "Stream-Record-Next" in headers:
        messages, rest = _parse_json(response, end)
    elif response.status == 200:
        messages = _parse_bytes(response, offset)
    # A route can drop that header, and only the end of a stream gives no progress.
    up_to_date = "Stream-Up-To-Date" in headers or end == offset
    closed = "Stream-Closed" in headers
    if rest:
        end, up_to_date, closed = f"{int(end) - size_of(rest, True):020}", False, False
    incarnation = headers.get(INCARNATION)
    next_record = headers.get("Stream-Record-Next", "")
    record = int(next_record) - len(messages) - len(rest) if next_record.isdecimal() else None
    return Batch(messages, end, up_to_date, closed, incarnation, times=times, record=record)


def gap_before(
    address: Address, wanted: str, headers: Mapping[str, str], skip_gaps: bool
) -> Gap | None:
    """What is between the offset `wanted` and a response that begins at the retained offset."""
    position = int(wanted) if wanted.isdecimal() else 0
    retained = headers.get("Stream-Retained-Offset", "0")
    if position >= int(retained):
        return None
    if not skip_gaps:
        raise history_lost(address.full_name, retained)
    return Gap(f"{position:020}", retained)


def _parse_json(response: Response, end: str) -> tuple[list[Any], list[bytes]]:
    """The messages, and the frames from the first one that Python cannot hold.

    A response without a length can break off and look complete, so the messages are counted.
    """
    text = frames_as_array(response.body)
    try:
        messages, rest = from_json(text), []
    except ValueError:
        frames = FrameParser().feed(response.body)
        _count_records(response.headers, len(frames))
        messages = decode_readable(frames, True, end)
        rest = frames[len(messages) :]
    _count_records(response.headers, len(messages) + len(rest))
    return messages, rest


def _parse_bytes(response: Response, offset: str) -> list[bytes]:
    headers, parser = response.headers, FrameParser()
    frames = parser.feed(response.body)
    parser.end()
    known = {"-1": "0", OLDEST: headers.get("Stream-Retained-Offset", "0")}
    start, end = known.get(offset, offset), next_offset(headers)
    if start.isdecimal() and int(start) + sum(map(len, frames)) < int(end):
        raise incomplete("messages are missing")
    return frames


def _parse_records(response: Response) -> tuple[list[Any], list[int | None]]:
    if "Stream-Record-Next" not in response.headers:
        raise HeadwaterError("only messages of JSON streams have times", 400, "RECORDS_NEED_JSON")
    lines = response.body.split(b"\n")[:-1]
    _count_records(response.headers, len(lines))
    records = from_json(json_array(lines))
    return [record["value"] for record in records], [record.get("time_ms") for record in records]


def _count_records(headers: Mapping[str, str], count: int) -> None:
    end = headers["Stream-Record-Next"]
    if int(headers.get("Stream-Record-Start", end)) + count < int(end):
        raise incomplete("messages are missing")

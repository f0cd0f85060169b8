"""Reads the messages of a JSON stream that come before a record."""

from collections.abc import AsyncGenerator
from dataclasses import replace
from typing import NamedTuple

from .._endpoint import Endpoint
from .._errors import HeadwaterError
from .._http import Response
from .._results import Batch, Gap
from .reader import page_request, parse_page

# The server can parse this, and no stream has so many records.
MAX_RECORD = 2**53 - 1


class _Page(NamedTuple):
    batch: Batch
    start: int
    # The record after the page. It is fixed here, since a caller may change the batch's messages.
    end: int


class _Bounds(NamedTuple):
    """What the stream keeps."""

    oldest: int
    oldest_offset: str
    # The empty page at the tail.
    tail: _Page


class RangeReader:
    """Each range has at least one batch, as each read does."""

    def __init__(self, endpoint: Endpoint, *, skip_gaps: bool, times: bool) -> None:
        self._endpoint = endpoint.pinned()
        self._skip_gaps = skip_gaps
        self._times = times

    async def batches(
        self, before: int, last: int | None, record: int | None
    ) -> AsyncGenerator[Batch, None]:
        end = _whole_number("before", before)
        if last is not None:
            parts = await self._parts_of_last(_whole_number("last", last), end)
        elif record is not None:
            parts = [(await self._page_or_gap(_whole_number("record", record), end, "0"), end)]
        else:
            raise ValueError("before needs either last or record")
        for page, part_end in parts:
            yield page.batch
            while page.end < part_end and not page.batch.up_to_date:
                page = await self._page_or_gap(page.end, part_end, page.batch.offset)
                yield page.batch

    async def _parts_of_last(self, count: int, end: int) -> list[tuple[_Page, int]]:
        """The `count` records before `end` or the tail: the first page and the end of each part."""
        start = max(end - count, 0)
        try:
            first = await self._kept_page(start, end)
        except HeadwaterError as error:
            if error.code != "RECORD_OUT_OF_RANGE":
                raise
            end = min(end, (await self._bounds()).tail.end)
            start = max(end - count, 0)
            first = await self._kept_page(start, end)
        if first.end >= end:
            return [(first, end)]

        # The page is full, or the stream ends before `end`. Then the range begins earlier.
        tail = first if first.batch.up_to_date else (await self._bounds()).tail
        real_end = min(end, tail.end)
        real_start = max(real_end - count, 0)
        may_have_earlier = real_start < start and first.start == start
        earlier = await self._kept_page(real_start, start) if may_have_earlier else None
        if not earlier or not earlier.batch.messages:
            return [(first, real_end)]
        # An empty page would only repeat the position.
        if not first.batch.messages:
            return [(earlier, start)]
        return [(earlier, start), (first, real_end)]

    async def _page_or_gap(self, start: int, end: int, offset: str) -> _Page:
        """A gap begins at `offset`."""
        if not self._skip_gaps:
            return await self._page(start, end)
        return await self._kept_page(start, end, gap_from=offset)

    async def _kept_page(self, start: int, end: int, gap_from: str | None = None) -> _Page:
        """Begins with the oldest kept record if `start` is discarded."""
        gap = None
        while True:
            try:
                page = await self._page(start, end)
                return page._replace(batch=replace(page.batch, gap=gap))
            except HeadwaterError as error:
                if error.code != "OFFSET_TRIMMED":
                    raise
                bounds = await self._bounds()
                if bounds.oldest <= start:
                    raise
            start = bounds.oldest
            if gap_from is not None:
                gap = Gap(f"{int(gap_from):020}", bounds.oldest_offset)

    async def _page(self, start: int, end: int) -> _Page:
        """The first page of a range. The server can return fewer messages than it is asked for."""
        if start >= end:
            return await self._empty_at(end)
        page, response = await self._fetch({"record": str(start), "max_records": str(end - start)})
        if page.start != start or page.end > end:
            raise _foreign("has other records than the requested ones", response)
        # A route can drop the header, and only the end of a stream gives no progress.
        up_to_date = page.batch.up_to_date or not page.batch.messages
        return page._replace(batch=replace(page.batch, up_to_date=up_to_date))

    async def _empty_at(self, record: int) -> _Page:
        """The server returns no page of 0 records, so the offset comes from a neighbour."""
        oldest, offset, tail = await self._bounds()
        if max(record, oldest) >= tail.end:
            return tail
        if record <= oldest:
            record = oldest
        else:
            previous = await self._kept_page(record - 1, record)
            record, offset = previous.end, previous.batch.offset
        empty = replace(tail.batch, record=record, offset=offset, up_to_date=False, closed=False)
        return _Page(empty, record, record)

    async def _bounds(self) -> _Bounds:
        tail, response = await self._fetch({"tail_records": "0"})
        if (oldest := response.headers.get("Stream-Record-First")) is None:
            raise _foreign("has no Stream-Record-First", response)
        retained = int(response.headers.get("Stream-Retained-Offset", "0"))
        return _Bounds(int(oldest), f"{retained:020}", tail)

    async def _fetch(self, query: dict[str, str]) -> tuple[_Page, Response]:
        session = self._endpoint.session
        request = page_request(self._endpoint.address, query, self._times)

        async def attempt(retried_until: float) -> tuple[_Page, Response]:
            response = await session.send(request, self._endpoint.pin, retried_until)
            batch = parse_page(response, "", self._times)
            if batch.record is None:
                raise _foreign("has no Stream-Record-Next", response)
            return _Page(batch, batch.record, batch.record + len(batch.messages)), response

        return await session.retry_read(attempt)


def _whole_number(name: str, value: int) -> int:
    """Also accepts `math.inf`."""
    number = min(value, MAX_RECORD)
    if not isinstance(number, int) or number < 0:
        raise ValueError(f"{name} must be a whole number, 0 or more")
    return number


def _foreign(mismatch: str, response: Response) -> HeadwaterError:
    detail = f"something else has answered, and the response {mismatch}: check the URL"
    return HeadwaterError(detail, response.status)

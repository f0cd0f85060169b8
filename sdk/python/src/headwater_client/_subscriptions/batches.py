"""Reads one stream of a wake in pages, and cuts them into the batches of a handler."""

from collections.abc import Callable
from datetime import datetime
from itertools import chain, pairwise
from typing import Any

from .._errors import STREAM_ENDED, HeadwaterError, ignoring, incomplete
from .._http import Response, next_offset
from .._http.retries import LIVE
from .._messages import LENGTH_BYTES, decode_readable, frames_as_array, from_json
from .._pin import INCARNATION
from .._read.reader import OLDEST, page_request
from .._results import Batch, Cursor, Gap
from .._stream import AsyncStream

# A page has room for a whole batch of messages of this size.
PAGE_BYTES_PER_MESSAGE = 4 << 10


class Page:
    """Its messages stay encoded until their batch is due, since a turn can end before the page."""

    def __init__(self, response: Response, offset: str) -> None:
        headers = response.headers
        self._body = response.body
        # Where each frame begins, and where the last one ends.
        self._bounds: list[int] = []
        self._array = frames_as_array(self._body, self._bounds)
        self._bounds.append(len(self._body))
        self._end = next_offset(headers)
        self._next_record = int(it) if (it := headers.get("Stream-Record-Next")) else None
        # Offsets count no prefixes, but one separator behind each message of a JSON stream.
        self._excess = LENGTH_BYTES - (self._next_record is not None)
        self._count = len(self._bounds) - 1
        self._taken = 0
        # A route can drop that header, and only the end of a stream gives no progress.
        self._is_up_to_date = "Stream-Up-To-Date" in headers or self._end == offset
        self._is_closed = "Stream-Closed" in headers
        self._incarnation = headers.get(INCARNATION)
        self.start = self._position(0)
        wanted = headers.get("Stream-Retained-Offset", "0") if offset == OLDEST else offset
        # A response without a length can break off and look complete.
        if self.start > max(int(wanted), 0):
            raise incomplete("messages are missing")

    @property
    def is_used_up(self) -> bool:
        return self._taken == self._count

    def may_be_inside_character(self, count: int) -> bool:
        """Whether the message after the next `count` begins by continuing a character in UTF-8."""
        index = self._taken + count
        return index < self._count and self._body[self._bounds[index] + LENGTH_BYTES] >> 6 == 0b10

    def character_boundary(self, limit: int) -> int:
        """The largest count up to `limit` that cuts no character, or else the next one."""
        counts = chain(range(limit, 0, -1), range(limit, self._count + 1))
        return next(count for count in counts if not self.may_be_inside_character(count))

    def cut(
        self, size: int, gap: Gap | None, bucket: str | None, lease: str | None, attempt: int | None
    ) -> Batch:
        first = self._taken
        messages = self._messages(first, min(first + size, self._count))
        self._taken = end = first + len(messages)
        is_last = end == self._count
        return Batch(
            messages,
            self._end if is_last else f"{self._position(end):020}",
            is_last and self._is_up_to_date,
            is_last and self._is_closed,
            self._incarnation,
            gap,
            record=None if self._next_record is None else self._next_record - self._count + first,
            bucket=bucket,
            lease=lease,
            attempt=attempt,
        )

    def _messages(self, first: int, end: int) -> list[Any]:
        """They end before a message that Python cannot hold, unless that comes first."""
        if self._next_record is None or first == end:
            return self._frames(first, end)
        try:
            inner = self._array[self._bounds[first] + 1 : self._bounds[end]]
            messages: list[Any] = from_json(b"".join((b"[", inner, b"]")))
        except ValueError:
            return decode_readable(self._frames(first, end), True, self._position(end))
        return messages

    def _frames(self, first: int, end: int) -> list[bytes]:
        pairs = pairwise(self._bounds[first : end + 1])
        return [self._body[start + LENGTH_BYTES : stop] for start, stop in pairs]

    def _position(self, index: int) -> int:
        """The offset of a message."""
        framed_bytes = self._bounds[-1] - self._bounds[index]
        return int(self._end) - framed_bytes + self._excess * (self._count - index)


class Batches:
    """`first` has the messages at the cursor, if a shared request has returned them."""

    def __init__(
        self,
        open_stream: Callable[[], AsyncStream],
        cursor: Cursor,
        first: Batch | None,
        max_batch: int,
        bucket: str | None,
        lease: str | None,
    ) -> None:
        # Later messages come with the next wake, so that a busy stream does not delay the others.
        # An alarm can wake a stream that has none.
        self.is_at_end = not cursor.pending
        self._open = open_stream
        self._opened: AsyncStream | None = None
        self._cursor = cursor
        self._first = first
        self._page_bytes = PAGE_BYTES_PER_MESSAGE * max_batch
        self._bucket = bucket
        self._lease = lease
        self._offset = cursor.acked_offset
        self._has_seen_close = False
        self._gap = cursor.gap
        self._page: Page | None = None
        # Frames do not say it, so it is requested when it matters.
        self._is_text: bool | None = None

    async def next(self, size: int, attempt: int | None) -> Batch | None:
        """The next `size` messages, or fewer at the end of a page. None if the stream has ended."""
        shared, self._first = self._first, None
        # A shared read has no lengths, so it cannot be cut.
        if shared and len(shared.messages) <= size:
            return self._advance(shared if shared.lease else self._labelled(shared, attempt))
        try:
            self._page = page = self._page or await self._read()
            if self._is_text is None and page.may_be_inside_character(size):
                self._is_text = (await self._stream.head()).content_type.lower().startswith("text/")
        except HeadwaterError as error:
            if error.code not in STREAM_ENDED:
                raise
            return None
        return self.next_at_once(size, attempt)

    def next_at_once(self, size: int, attempt: int | None) -> Batch | None:
        """Like `next`, but None if that needs a request."""
        if not (page := self._page):
            return None
        if self._is_text is not False and page.may_be_inside_character(size):
            if not self._is_text:
                return None
            size = page.character_boundary(size)
        batch = page.cut(size, self._gap, self._bucket, self._lease, attempt)
        if page.is_used_up:
            self._page = None
        return self._advance(batch)

    def empty(self, alarm: datetime, was_closed: bool, attempt: int | None) -> Batch:
        """The batch of a due alarm, after the last one with messages."""
        incarnation, lease = self._cursor.incarnation, self._lease
        closed = was_closed or self._has_seen_close
        return Batch(
            [],
            self._offset,
            True,
            closed,
            incarnation,
            bucket=self._bucket,
            lease=lease,
            attempt=attempt,
            alarm=alarm,
        )

    def _labelled(self, shared: Batch, attempt: int | None) -> Batch:
        return Batch(
            shared.messages,
            shared.offset,
            shared.up_to_date,
            shared.closed,
            shared.incarnation,
            self._gap,
            record=shared.record,
            bucket=self._bucket,
            lease=self._lease,
            attempt=attempt,
        )

    def _advance(self, batch: Batch) -> Batch:
        self._offset, self._gap, self._has_seen_close = batch.offset, None, batch.closed
        if not self._page:
            self.is_at_end = batch.up_to_date or batch.offset >= self._cursor.tail_offset
        return batch

    @property
    def _stream(self) -> AsyncStream:
        """It is pinned to the incarnation of the first page."""
        self._opened = self._opened or self._open().with_incarnation(self._cursor.incarnation)
        return self._opened

    async def _read(self) -> Page:
        with ignoring("OFFSET_TRIMMED"):
            return await self._read_from(self._offset)
        page = await self._read_from(OLDEST)
        wanted = max(int(self._gap.from_offset if self._gap else self._offset), 0)
        if wanted < page.start:
            self._gap = Gap(f"{wanted:020}", f"{page.start:020}")
        return page

    async def _read_from(self, offset: str) -> Page:
        session, address, _, pin = self._stream._endpoint
        start = {"offset": offset, "max_bytes": str(self._page_bytes)}

        async def attempt(retried_until: float) -> Page:
            request = page_request(address, start, False)
            return Page(await session.send(request, pin, retried_until), offset)

        return await session.retry_read(attempt, LIVE)

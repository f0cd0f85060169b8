"""One wake of a pool: a stream's turn on a slot of the worker."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

from .._errors import ClientClosed, HeadwaterError, log
from .._leases import HeldLease, LeasedWriter, held
from .._projection.feed import Entry
from .._projection.group import GroupReads, Unread, messages_in
from .._results import Batch
from .._scheduler import GRACE_SECONDS, Signal
from .._session import Session
from .alarm import Alarm
from .batches import PAGE_BYTES_PER_MESSAGE
from .common import Processing, parse_cursor
from .delivery import Ack, Delivery
from .failure import members_of
from .pauses import Pauses
from .pool_requests import Element, SharedRequests


class Pool(NamedTuple):
    """What a worker's turns in one pool share."""

    session: Session
    bucket: str | None
    path: str
    processing: Processing
    pauses: Pauses
    acks: SharedRequests
    releases: SharedRequests
    reads: GroupReads
    # The turn has ended.
    free_slot: Callable[["Turn"], None]
    # Ends the worker with this error.
    fail: Callable[[BaseException], None]
    # What the name of a stream begins with in a report.
    prefix: str = ""


class Turn(Delivery):
    """`entry` has the first messages, if they have come with the wake."""

    def __init__(self, pool: Pool, wake: dict[str, Any], entry: Entry | None) -> None:
        seconds = wake["lease_ttl_ms"] / 1000
        super().__init__(pool.session, pool.bucket, pool.processing, pool.pauses, seconds)
        self.lease: str = wake["lease"]
        self.pool = pool
        self._prefix = pool.prefix
        self._attempt = wake["attempt"]
        self._cursor = cursor = parse_cursor(wake["streams"][0])
        self._alarm: Alarm = Alarm(wake)
        self._writers: set[LeasedWriter] = set()
        self._in_progress.add(cursor.stream_id)
        self._changed = Signal()
        self._is_stopped = False
        # The turn has not been cut short, so an end without progress counts as a stall.
        self._is_complete = False
        # The members that tell the server why the turn has failed.
        self.failure: dict[str, object] = {}
        # The offset after a batch whose handler has returned, while writers have its messages.
        self._unflushed: str | None = None
        # The first batch, or the place into which a shared read puts it.
        self.first = self._batch_of(entry) if entry else self._shared_start()

    def _batch_of(self, entry: Entry) -> Batch:
        return Batch(
            messages_in(entry),
            entry["next_offset"],
            entry["up_to_date"],
            entry["closed"],
            entry.get("incarnation"),
            record=entry.get("record_start"),
            bucket=self._bucket,
            lease=self.lease,
            attempt=self._attempt,
        )

    def _shared_start(self) -> Unread | None:
        cursor = self._cursor
        entry = {
            "stream_id": cursor.stream_id,
            "tail_offset": int(cursor.tail_offset),
            "incarnation": cursor.incarnation,
        }
        unread = Unread(entry, cursor.acked_offset, False, start=cursor.acked_offset)
        # A backlog would exceed its batch, and be read again.
        page_bytes = PAGE_BYTES_PER_MESSAGE * self._processing.max_batch
        return unread if cursor.pending and unread.missing_bytes() <= page_bytes else None

    def stop(self) -> None:
        """The worker shuts down."""
        self._is_stopped = True
        self._changed.notify()
        self.interrupt()

    async def run(self, shared_read: asyncio.Task[Any] | None) -> None:
        held[self.lease] = HeldLease(self._on_fenced_write, self._writers, self._alarm.set)
        try:
            with self._until_interrupted():
                self._check_interruption()
                if shared_read:
                    await self._scheduler.join(shared_read)
                await self._process()
            await self._report_loss()
        except (Exception, asyncio.CancelledError) as error:
            self.pool.fail(error)
        finally:
            self._alarm.is_in_handler = False
            try:
                if not self.has_ended:
                    await self._end_in_time()
            finally:
                self._end_watch()
                held.pop(self.lease, None)
                self.pool.free_slot(self)

    async def _process(self) -> None:
        error = await self._failure_of(self._cursor, self._take_first())
        self._is_complete = True
        if error:
            self.failure, self._unflushed = members_of(error), None
            await self._report(self._cursor.stream_id, error)

    def _take_first(self) -> Batch | None:
        first, self.first = self.first, None
        return first.batch if isinstance(first, Unread) else first

    def _finish(self, name: str, offset: str) -> bool:
        self._alarm.is_in_handler = False
        if not self._writers:
            return self._finish_flushed(offset)
        self._unflushed = offset
        return False

    def _finish_flushed(self, offset: str) -> bool:
        self._alarm.finish_batch()
        return super()._finish(self._cursor.stream_id, offset)

    async def _acknowledge(self, ack: Ack, is_last: bool) -> bool:
        result = await self._send_acks([ack], done=is_last)
        self._attempt = 1
        return not result.get("skipped")

    async def _flush(self) -> None:
        if self._unflushed:
            for writer in list(self._writers):
                await writer.flush_from_any_loop()
            self._finish_flushed(self._unflushed)
            self._unflushed = None

    async def _send_acks(self, acks: list[Ack], done: bool) -> dict[str, Any]:
        for ack in acks:
            if self._cursor.incarnation:
                ack["incarnation"] = self._cursor.incarnation
            if self._alarm.finished is not None:
                ack["alarm_at_ms"] = self._alarm.finished
        body = {"lease": self.lease, "acks": acks, "done": done, **self.failure}
        result = await self.pool.acks.send(Element(self, body))
        self.has_ended |= done
        return result

    async def _end_in_time(self) -> None:
        """Retries for as long as the server may keep the lease, but not long after a stop."""
        with suppress(ClientClosed):
            ending = self._scheduler.spawn(self._end())
            self._scheduler.finish_before_close(ending)
            ending.add_done_callback(self._changed.notify)
            try:
                await self._scheduler.until(
                    self._changed, lambda: ending.done() or self._is_stopped, self.lease_seconds
                )
                await self._scheduler.join(ending, GRACE_SECONDS)
            finally:
                ending.cancel()

    async def _end(self) -> None:
        if self._unflushed and not self.is_lost:
            # After a failure, the batch comes again, and its handler then repeats these messages.
            with suppress(Exception):
                await self._scheduler.run(self._flush(), GRACE_SECONDS / 2)
        acks = self._unsaved()
        try:
            if (acks or self._is_complete) and not self.is_lost:
                await self._send_last(acks)
            else:
                await self.pool.releases.send(Element(self, {"lease": self.lease}))
        except HeadwaterError as error:
            if not self.has_ended:
                log.warning("the lease of %r is left to expire: %s", self._cursor.stream_id, error)

    async def _send_last(self, acks: list[Ack]) -> None:
        try:
            await self._send_acks(acks, done=True)
        except HeadwaterError as error:
            if self.has_ended or not acks:
                raise
            # The server has refused the ack, for example for its alarm, and keeps the lease.
            self.failure = self.failure or members_of(error)
            await self._send_acks([], done=True)

    def _on_fenced_write(self) -> None:
        """The write can be that of any thread or event loop."""
        self.is_lost = self.has_ended = True
        self._handler_stop.request()
        # The loop may be closed.
        with suppress(RuntimeError):
            self._scheduler.loop.call_soon_threadsafe(self.interrupt)

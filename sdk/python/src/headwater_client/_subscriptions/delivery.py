"""Passes the batches of a wake to the handler while its lease lasts, for each subscription type."""

import asyncio
import inspect
import math
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

from .._errors import STREAM_ENDED, Cancelled, HeadwaterError, log
from .._http.retries import LIVE
from .._results import Batch, Cursor, Gap
from .._session import Session
from .common import NO_GENERATOR, Processing, linked_stream

Ack = dict[str, str]


class Interrupted(Exception):
    """The lease is lost or the worker stops, so the handler may have skipped messages."""


class Delivery(ABC):
    """One wake. `lease_seconds` is infinite while it is unknown."""

    def __init__(
        self, session: Session, bucket: str | None, processing: Processing, lease_seconds: float
    ) -> None:
        self.lease_seconds = lease_seconds
        # The server has ended the lease, or has not confirmed it in time.
        self.is_lost = False
        # The server is known to have ended the lease, perhaps at this worker's request.
        self.has_ended = False
        # The attempts of this worker to end the lease.
        self.ending_attempts = 0
        # The streams that have begun, and have neither failed nor been acknowledged to their end.
        self._in_progress: set[str] = set()
        self._session = session
        self._scheduler = session.scheduler
        self._bucket = bucket
        self._processing = processing
        self._is_interrupted = False
        self._interruptible: set[asyncio.Task[Any] | None] = set()
        self._handler_stop = session.runtime.new_handler_stop()
        # For each stream, the batch whose handler has returned, until it is acknowledged.
        self._handled: dict[str, Ack] = {}
        self._confirmed_at = self._scheduler.loop.time()
        self._expiry: asyncio.TimerHandle | None = None

    def confirm(self, sent_at: float) -> None:
        """The server has extended the lease, by a request that began at this time."""
        self._confirmed_at = max(self._confirmed_at, sent_at)

    def lose(self, *, has_ended: bool) -> None:
        self.is_lost = True
        self.has_ended |= has_ended
        self.interrupt()

    def note_refusal(self, *, of_ending: bool) -> None:
        """The server says that the lease has ended, which may be this worker's own doing."""
        if of_ending and self.ending_attempts > 1:
            # The response to an earlier attempt may have been lost.
            self._in_progress.clear()
        # A heartbeat can overtake the response to the last ack, which then decides.
        if of_ending or not self.ending_attempts:
            self.lose(has_ended=True)

    def interrupt(self) -> None:
        """Cancels the handlers, but only once: a second time would end their cleanup."""
        if not self._is_interrupted:
            self._is_interrupted = True
            self._handler_stop.request()
            for task in self._interruptible - {asyncio.current_task()}:
                if task:
                    task.cancel()

    @abstractmethod
    async def _acknowledge(self, ack: Ack, is_last: bool) -> bool:
        """Returns whether more batches of the stream can follow. The last ack can end the wake."""

    def _labelled(self, batch: Batch) -> Batch:
        """The batch as the handler gets it."""
        return batch

    def _watch_lease(self) -> None:
        """Loses the lease when its time has passed without a confirmation."""
        loop, ends_at = self._scheduler.loop, self._confirmed_at + self.lease_seconds
        if loop.time() >= ends_at:
            self.lose(has_ended=False)
        elif ends_at < math.inf:
            self._expiry = loop.call_at(ends_at, self._watch_lease)

    def _end_watch(self) -> None:
        if self._expiry:
            self._expiry.cancel()

    @contextmanager
    def _until_interrupted(self) -> Iterator[None]:
        """`interrupt` ends the block, and the task continues after it."""
        self._interruptible.add(task := asyncio.current_task())
        try:
            yield
        except Interrupted:
            pass
        except asyncio.CancelledError:
            if not self._is_interrupted:
                raise
        finally:
            self._interruptible.discard(task)

    def _check_interruption(self) -> None:
        if self._is_interrupted or self.is_lost:
            raise Interrupted

    async def _failure_of(self, cursor: Cursor, first: Batch | None = None) -> Exception | None:
        """Delivers a stream. `first` is the batch at its cursor, if that has been read."""
        self._in_progress.add(cursor.stream_id)
        try:
            await self._deliver(cursor, first)
            self._in_progress.discard(cursor.stream_id)
        except Interrupted:
            raise
        except Exception as error:
            if self._scheduler.is_closed:
                raise
            if self.is_lost:
                raise Interrupted from error
            self._handled.pop(cursor.stream_id, None)
            self._in_progress.discard(cursor.stream_id)
            return error
        return None

    async def _report_loss(self) -> None:
        """Is called once, when no handler of the wake runs any more."""
        for name in sorted(self._in_progress) if self.is_lost else ():
            detail = f"the lease of {name!r} was lost, so its batch comes again if it is pending"
            await self._report(name, HeadwaterError(detail, 409, "FENCED"))

    async def _report(self, name: str, error: Exception) -> None:
        if on_error := self._processing.on_error:
            await self._session.runtime.call(on_error, name, error)
        else:
            log.error("processing %r has failed, and will be repeated", name, exc_info=error)

    async def _deliver(self, cursor: Cursor, batch: Batch | None) -> None:
        """Stops at the tail of the wake, so that a busy stream does not delay the others."""
        name, offset, gap = cursor.stream_id, cursor.acked_offset, cursor.gap
        while batch := batch or await self._read(cursor, offset):
            if gap:
                end = batch.gap.to_offset if batch.gap else gap.to_offset
                batch, gap = replace(batch, gap=Gap(gap.from_offset, end)), None
            ack = {"stream": name, "offset": batch.offset}
            if batch.messages or batch.gap:
                await self._call_handler(name, self._labelled(batch), ack)
            self._check_interruption()
            self._handled[name] = ack
            is_last = batch.up_to_date or batch.offset >= cursor.tail_offset
            continues = await self._acknowledge(ack, is_last)
            del self._handled[name]
            if is_last or not continues:
                return
            offset, batch = batch.offset, None

    async def _read(self, cursor: Cursor, offset: str) -> Batch | None:
        """None if the stream has ended."""
        self._check_interruption()
        stream = linked_stream(self._session, self._bucket, cursor.stream_id)
        stream = stream.with_incarnation(cursor.incarnation)
        try:
            return await stream._reader({"offset": offset}, LIVE, skip_gaps=True).next_batch()
        except HeadwaterError as error:
            if error.code not in STREAM_ENDED:
                raise
        return None

    async def _call_handler(self, name: str, batch: Batch, ack: Ack) -> None:
        runtime = self._session.runtime
        call = runtime.call if self._processing.concurrency == 1 else runtime.call_concurrently
        try:
            await call(self._handle, name, batch, ack)
        except asyncio.CancelledError as error:
            # Python 3.10 cannot tell who was cancelled.
            is_own_task = getattr(asyncio.current_task(), "cancelling", lambda: True)()
            if is_own_task:
                raise
            raise RuntimeError("the handler has awaited something that was cancelled") from error

    def _handle(self, name: str, batch: Batch, ack: Ack) -> object:
        """A blocking handler also runs to its end if it is interrupted meanwhile."""
        self._check_interruption()
        with self._handler_stop.watch() as has_seen_stop:
            try:
                result = self._processing.handler(name, batch)
            except Cancelled:
                if not has_seen_stop():
                    raise
        if has_seen_stop():
            raise Interrupted
        if not inspect.isawaitable(result):
            # A decorator can hide that its function is a generator.
            if inspect.isgenerator(result) or inspect.isasyncgen(result):
                raise TypeError(NO_GENERATOR)
            self._handled[name] = ack
        return result

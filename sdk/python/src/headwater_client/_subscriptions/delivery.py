"""Passes the batches of a wake to the handler while its lease lasts, for each subscription type."""

import asyncio
import inspect
import math
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import copy_context
from functools import partial
from typing import Any, TypeGuard

from .._errors import Cancelled, HeadwaterError
from .._results import Batch, Cursor, Gap
from .._session import Session
from .alarm import Alarm
from .batches import Batches
from .common import NO_GENERATOR, Processing, linked_stream
from .failure import report
from .pauses import Pauses

Ack = dict[str, Any]

# After so long, a stream's finished batches are acknowledged, and in a pool its turn ends.
TURN_SECONDS = 1.0


class Interrupted(Exception):
    """The lease is lost or the worker stops, so the handler may have skipped messages."""


class Delivery(ABC):
    """One wake. `lease_seconds` is infinite while it is unknown."""

    def __init__(
        self,
        session: Session,
        bucket: str | None,
        processing: Processing,
        pauses: Pauses,
        lease_seconds: float,
    ) -> None:
        # Only the wakes of a pool have these three.
        self.lease: str | None = None
        self._attempt: int | None = None
        self._alarm: Alarm | None = None
        self.lease_seconds = lease_seconds
        # The server has ended the lease, or has not confirmed it in time.
        self.is_lost = False
        # The lease is lost for the latter reason.
        self.has_expired = False
        # The server is known to have ended the lease, perhaps at this worker's request.
        self.has_ended = False
        # The attempts of this worker to end the lease.
        self.ending_attempts = 0
        # The streams that have begun, and have neither failed nor been acknowledged to their end.
        self._in_progress: set[str] = set()
        self._session = session
        self._scheduler = session.scheduler
        self._bucket = bucket
        # What the name of a stream begins with in a report.
        self._prefix = ""
        self._processing = processing
        self._pauses = pauses
        self._is_interrupted = False
        self._interruptible: set[asyncio.Task[Any] | None] = set()
        self._handler_stop = session.runtime.new_handler_stop()
        # For each stream, the offset after its finished batches, until that is acknowledged.
        self._finished: dict[str, str] = {}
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

    def _finish(self, name: str, offset: str) -> bool:
        """A handler has returned. Returns false if its batch counts only after `_flush`."""
        self._finished[name] = offset
        return True

    async def _flush(self) -> None:
        """Waits until the writers of the lease have stored their messages."""
        return

    def _unsaved(self) -> list[Ack]:
        return [{"stream": name, "offset": offset} for name, offset in self._finished.items()]

    def watch_lease(self) -> None:
        """Loses the lease when its time has passed without a confirmation."""
        self._end_watch()
        self._check_expiry()
        ends_at = self._confirmed_at + self.lease_seconds
        if not self.has_expired and ends_at < math.inf:
            self._expiry = self._scheduler.loop.call_at(ends_at, self.watch_lease)

    def _check_expiry(self) -> None:
        if self._scheduler.loop.time() >= self._confirmed_at + self.lease_seconds:
            self.has_expired = True
            self.lose(has_ended=False)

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
        """Delivers a stream. `first` has the messages at its cursor, if they have been read."""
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
            self._in_progress.discard(cursor.stream_id)
            return error
        return None

    async def _report_loss(self) -> None:
        """Is called once, when no handler of the wake runs any more."""
        for name in sorted(self._in_progress) if self.is_lost else ():
            detail = f"the lease of {name!r} was lost, so its batch comes again if it is pending"
            await self._report(name, HeadwaterError(detail, 409, "FENCED"))

    async def _report(self, name: str, error: Exception) -> None:
        await report(self._session, self._processing, self._prefix + name, self._attempt, error)

    async def _deliver(self, cursor: Cursor, first: Batch | None) -> None:
        """After a failure or a stop, `_finished` has what the last ack of the wake has to save."""
        name, max_batch = cursor.stream_id, self._processing.max_batch
        open_stream = partial(linked_stream, self._session, self._bucket, name)
        batches = Batches(open_stream, cursor, first, max_batch, self._bucket, self.lease)
        # A retry begins with one message and saves each batch, so it stops exactly at a bad one.
        is_retry = (self._attempt or 1) > 1
        size, due_at = 1 if is_retry else max_batch, math.inf

        def following() -> Batch | None:
            is_plain = not is_retry and time.monotonic() < due_at
            return batches.next_at_once(size, self._attempt) if is_plain else None

        self._check_interruption()
        while batch := (
            self._ring(batches) if batches.is_at_end else await batches.next(size, self._attempt)
        ):
            due_at = min(due_at, time.monotonic() + TURN_SECONDS)
            if batch.gap:
                await self._report(name, _loss(name, batch.gap))
            if batch.messages or batch.gap or batch.alarm:
                await self._call_handler(name, batch, following)
            else:
                self._finish(name, batch.offset)
            self._check_interruption()
            await self._flush()
            is_due = size == max_batch and time.monotonic() >= due_at
            if batches.is_at_end:
                is_last = not self._alarm or self._alarm.due_at is None
            else:
                is_last = is_due and self.lease is not None
            if (is_last or is_due or is_retry) and not await self._save(name, is_last):
                return
            size, due_at = min(2 * size, max_batch), math.inf if is_due else due_at

    def _ring(self, batches: Batches) -> Batch | None:
        """A due alarm comes after the messages, in a batch of its own."""
        if self._alarm and (time := self._alarm.ring()):
            return batches.empty(time, self._alarm.is_stream_closed, self._attempt)
        return None

    async def _save(self, name: str, is_last: bool) -> bool:
        """Returns whether more batches of the stream follow."""
        ack = {"stream": name, "offset": self._finished[name]}
        try:
            continues = await self._acknowledge(ack, is_last)
        except HeadwaterError:
            # The server would refuse the end of the wake for this ack too.
            del self._finished[name]
            raise
        del self._finished[name]
        return continues and not is_last

    async def _call_handler(
        self, name: str, batch: Batch, following: Callable[[], Batch | None]
    ) -> None:
        runtime = self._session.runtime
        try:
            if runtime.can_interrupt:
                await self._handle_on_loop(name, batch)
            else:
                is_alone = self._processing.concurrency == 1
                call = runtime.call if is_alone else runtime.call_concurrently
                await call(self._handle_in_thread, name, batch, following)
        except asyncio.CancelledError as error:
            # Python 3.10 cannot tell who was cancelled.
            is_own_task = getattr(asyncio.current_task(), "cancelling", lambda: True)()
            if is_own_task:
                raise
            raise RuntimeError("the handler has awaited something that was cancelled") from error

    async def _handle_on_loop(self, name: str, batch: Batch) -> None:
        if self._processing.is_cancelling():
            # The previous handler has stopped the worker, which learns of it only in its own task.
            await asyncio.sleep(0)
        await self._pauses.before_handler()
        self._check_interruption()
        result = self._start_handler(name, batch)
        if _must_be_awaited(result):
            await result
            # The handler may have caught its cancellation, and skipped messages.
            self._check_interruption()
        # The timer cannot fire while handlers block.
        self._check_expiry()
        self._finish(name, batch.offset)

    def _start_handler(self, name: str, batch: Batch) -> object:
        if self._alarm:
            self._alarm.is_in_handler = True
        return self._processing.handler(name, batch)

    def _handle_in_thread(
        self, name: str, batch: Batch | None, following: Callable[[], Batch | None]
    ) -> object:
        """Also handles the `following` batches, since a change of threads costs more than one.

        A handler runs to its end, even if it is interrupted meanwhile.
        """
        stop = self._handler_stop
        with stop.watch() as has_seen_stop:
            if stop.is_requested():
                raise Interrupted
            while batch:
                try:
                    result = copy_context().run(self._start_handler, name, batch)
                except Cancelled:
                    if not has_seen_stop():
                        raise
                if (is_stopping := stop.is_requested()) and has_seen_stop():
                    raise Interrupted
                if _must_be_awaited(result):
                    # The runtime refuses it.
                    return result
                may_continue = self._finish(name, batch.offset) and not is_stopping
                batch = following() if may_continue else None
        return None


def _must_be_awaited(result: object) -> TypeGuard[Awaitable[object]]:
    if result is None or inspect.isawaitable(result):
        return result is not None
    # A decorator can hide that its function is a generator.
    if inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError(NO_GENERATOR)
    return False


def _loss(name: str, gap: Gap) -> HeadwaterError:
    messages = f"the messages of {name!r} from {gap.from_offset} to {gap.to_offset}"
    detail = f"{messages} were discarded before they were processed"
    return HeadwaterError(detail, 410, "OFFSET_TRIMMED")

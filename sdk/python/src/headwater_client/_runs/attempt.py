"""One call of the agent for a submitted run.

The first and the last message of an attempt are written under the pool's lease. Its events are not,
because a lease covers a whole request, and runs could then share none. Instead, the first message
raises the epoch of the run's producer, so the server refuses each earlier worker's events.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from .._errors import STREAM_ENDED, Cancelled, HeadwaterError, replaced
from .._http.retries import LIVE
from .._messages import JSON
from .._pin import is_same_stream
from .._scheduler import GRACE_SECONDS
from .._stream import AsyncStream
from .._write.append import Append
from .._write.outbox import Outbox
from .._write.producers import Producer
from .._write.shared_appends import store
from .format import read_tail
from .worker import STOP_CHECK_SECONDS, EventWriter, checked_events

PRODUCER = "hw-worker"


class Attempt(EventWriter):
    """`leased` is pinned to the run's incarnation. `earlier` counts the attempts before it."""

    def __init__(
        self, run: AsyncStream, leased: AsyncStream, earlier: int, agent: Callable[[], object]
    ) -> None:
        self._incarnation = leased._operation_pin().incarnation or ""
        super().__init__(run.with_incarnation(self._incarnation), ())
        self._unpinned = run
        self._leased = leased
        self._earlier = earlier
        self._agent = agent
        self._outbox = _FencedOutbox(self._stream, 2 * earlier + 1)
        self._has_begun = False

    async def execute(self) -> Exception | None:
        """Returns if the run has ended or is gone, with the error that has ended it, if any.

        Raises if another attempt has to follow.
        """
        task = self._scheduler.spawn(self.write())
        try:
            await self._scheduler.join(task)
        except asyncio.CancelledError:
            self.stop("interrupted")
            # The worker keeps its lease for the marker, and for the agent's `finally`.
            with suppress(Cancelled):
                await self._scheduler.join(task, GRACE_SECONDS)
            raise
        finally:
            task.cancel()
        if self._stop_reason:
            raise Cancelled("the worker stops")
        try:
            task.result()
        except Exception as error:
            if not self._has_begun and getattr(error, "code", None) not in STREAM_ENDED:
                raise
            return error if await self._end_with_error() else None
        return None

    async def _end_with_error(self) -> bool:
        """The run is still open if the server has refused an event. Returns whether it exists."""
        try:
            await self._leased._close_with([{"type": "end", "reason": "error"}], self._retries)
        except HeadwaterError as error:
            if error.code not in ("STREAM_CLOSED", *STREAM_ENDED):
                raise
            return error.code == "STREAM_CLOSED"
        return True

    async def _begin(self) -> None:
        marker = self._leased._new_append([{"type": "resumed" if self._earlier else "start"}])
        marker.producer = Producer(PRODUCER, 2 * self._earlier)
        await store(self._session, marker, LIVE)
        self._has_begun = True

    async def _run_model(self) -> None:
        self._tokens = checked_events(await self._session.runtime.call(self._agent))
        await super()._run_model()

    async def _copy_tokens(self) -> tuple[bool, BaseException | None]:
        outcome = await super()._copy_tokens()
        # A blocking agent can see the worker's stop, and end, before the event loop learns of it.
        if self._session.runtime.new_handler_stop().is_requested():
            self.stop("interrupted")
            return False, None
        return outcome

    async def _end(self, reason: str) -> None:
        if reason == "interrupted":
            await store(self._session, self._leased._new_append([{"type": "paused"}]), LIVE)
        else:
            await self._leased._close_with([{"type": "end", "reason": reason}], LIVE)

    async def _watch(self) -> None:
        """Raises when the run takes no more events. HEAD would not keep it from expiring."""
        while True:
            count = self._token_count
            await self._scheduler.sleep(STOP_CHECK_SECONDS)
            if self._outbox.error:
                raise self._outbox.error
            if count == self._token_count and (ending := await self._ending()):
                raise ending

    async def _ending(self) -> HeadwaterError | None:
        try:
            tail = await read_tail(self._unpinned, 0)
        except Exception as error:
            # The pool notices an outage, or a credential that has ended.
            is_gone = isinstance(error, HeadwaterError) and error.code in STREAM_ENDED
            return replaced("the run is gone") if is_gone else None
        if not is_same_stream(tail.incarnation or "", self._incarnation):
            return replaced()
        return HeadwaterError("the run has ended", 409, "STREAM_CLOSED") if tail.closed else None


class _FencedOutbox(Outbox):
    """Numbers its appends. A writer numbers messages, so its batches could share no request."""

    def __init__(self, run: AsyncStream, epoch: int) -> None:
        super().__init__(run._session, run._address, JSON, run._operation_pin(), None, LIVE)
        self._next_producer = Producer(PRODUCER, epoch)

    def _next_append(self) -> Append | None:
        if append := super()._next_append():
            append.producer = producer = self._next_producer
            self._next_producer = producer._replace(seq=producer.seq + 1)
        return append

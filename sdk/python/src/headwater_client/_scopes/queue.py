"""The calls that write one scope stream. They take turns, and those that wait share an attempt."""

import random
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass

from .._scheduler import Signal
from .._session import Session
from .attempt import Overtaken, Stored

# After this time, a call starts beside the earlier attempt, whose `load` may hang.
MAX_WAIT_SECONDS = 2.0
MAX_ATTEMPTS = 1000
MAX_DELAY_MS = 100

Run = Callable[[], Awaitable[Stored | Overtaken]]


@dataclass(eq=False)
class _Call:
    # The attempt that it takes part in. None while it waits for one.
    attempt: "_Attempt | None" = None
    overtaken: int = 0
    is_done: bool = False
    error: BaseException | None = None


@dataclass(eq=False)
class _Attempt:
    # The newest of its calls, which runs it.
    leader: _Call
    # All calls that began before it, including those of an earlier attempt that still runs.
    covered: list[_Call]

    def own_calls(self) -> list[_Call]:
        return [call for call in self.covered if call.attempt is self]


class ScopeQueues:
    """Only streams with unfinished calls have a queue."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._queues: dict[tuple[str, ...], _Queue] = {}

    async def write(self, key: tuple[str, ...], run: Run) -> None:
        """Returns when an attempt that began after this call has stored its list."""
        if self._session.credential_varies:
            return await _Queue(self._session).write(run)
        queue = self._queues.setdefault(key, _Queue(self._session))
        try:
            await queue.write(run)
        finally:
            if not queue.calls:
                del self._queues[key]


class _Queue:
    def __init__(self, session: Session) -> None:
        # Oldest first.
        self.calls: dict[_Call, None] = {}
        self._scheduler = session.scheduler
        self._changed = Signal()
        # The newest attempt, while it runs.
        self._current: _Attempt | None = None

    async def write(self, run: Run) -> None:
        call = _Call()
        self.calls[call] = None
        try:
            while not call.is_done:
                await self._take_part(call, run)
        finally:
            del self.calls[call]
        if call.error is not None:
            raise call.error

    async def _take_part(self, call: _Call, run: Run) -> None:
        """Waits for an attempt, and then for its end."""
        until, changed = self._scheduler.until, self._changed
        try:
            await until(
                changed, lambda: call.is_done or call.attempt or not self._current, MAX_WAIT_SECONDS
            )
            if call.is_done:
                return
            attempt = call.attempt or self._start()
            task = (
                self._scheduler.spawn(self._run(attempt, run)) if attempt.leader is call else None
            )
            try:
                await until(changed, lambda: call.attempt is not attempt)
            finally:
                if task:
                    task.cancel()
        except BaseException:
            # An attempt ends with its leader, whose `load` may fail once its request has ended.
            self._finish([call], None)
            raise

    def _start(self) -> _Attempt:
        covered = [call for call in self.calls if not call.is_done]
        waiting = [call for call in covered if not call.attempt]
        attempt = self._current = _Attempt(waiting[-1], covered)
        for call in waiting:
            call.attempt = attempt
        self._changed.notify()
        return attempt

    async def _run(self, attempt: _Attempt, run: Run) -> None:
        try:
            outcome = await run()
            if isinstance(outcome, Stored):
                return self._finish(attempt.covered, outcome.flaw)
            for call in attempt.own_calls():
                call.overtaken += 1
                if call.overtaken >= MAX_ATTEMPTS:
                    self._finish([call], outcome.error)
            delay_ms = random.uniform(0, min(2**attempt.leader.overtaken, MAX_DELAY_MS))
            await self._scheduler.sleep(delay_ms / 1000)
            self._end(attempt)
        except Exception as error:
            self._finish(attempt.own_calls(), error)
        except BaseException as error:
            # Only the leader shares the fate of its `load`.
            if attempt.leader.attempt is attempt:
                self._finish([attempt.leader], error)
            raise

    def _finish(self, calls: Iterable[_Call], error: BaseException | None) -> None:
        for call in calls:
            if not call.is_done:
                call.is_done, call.error = True, error
                if call.attempt and call.attempt.leader is call:
                    self._end(call.attempt)
                call.attempt = None
        self._changed.notify()

    def _end(self, attempt: _Attempt) -> None:
        """Its remaining calls wait for the next attempt."""
        for call in attempt.own_calls():
            call.attempt = None
        if self._current is attempt:
            self._current = None
        self._changed.notify()

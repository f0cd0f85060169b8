"""A request that is safe to repeat does not wait the whole timeout for its response to begin.

A lost machine resets no connection, so only its silence shows the loss (docs/reference/clients.md).
"""

import asyncio
import math
import time
from contextvars import Context
from typing import Any

from .._errors import incomplete
from .retries import MAX_DELAY_SECONDS, Retries

# A standby has replaced a silent owner by then.
SHORT_WAIT_SECONDS = 7.0
# A call that is retried for less time keeps the whole timeout.
MIN_RETRY_SECONDS = 40.0
# For so long after a late response, requests have the whole timeout.
SLOW_SERVER_SECONDS = 60.0
# Each check looks at all open requests.
MIN_SECONDS_BETWEEN_CHECKS = 0.05


def end_of_retries(retries: Retries) -> float:
    """The earliest end of the retries of a call, or 0 if they are too brief for a short wait."""
    if retries.seconds < MIN_RETRY_SECONDS:
        return 0
    return (retries.since or time.monotonic()) + retries.seconds


class ShortWaits:
    """The short waits of one event loop. They share one timer, since few of them ever end."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.is_slow_until = -math.inf
        self.tasks: dict[ShortWait, asyncio.Task[Any]] = {}
        self._loop = loop
        self._timer: asyncio.TimerHandle | None = None
        self._check_at = math.inf

    def check_at(self, moment: float) -> None:
        """Makes sure that a check follows by then."""
        if moment < self._check_at:
            self.stop_timer()
            seconds = max(moment - time.monotonic(), MIN_SECONDS_BETWEEN_CHECKS)
            self._check_at = moment
            # The timer must not keep the context variables of one caller.
            self._timer = self._loop.call_later(seconds, self._check, context=Context())

    def stop_timer(self) -> None:
        if self._timer:
            self._timer.cancel()
        self._timer, self._check_at = None, math.inf

    def _check(self) -> None:
        self.stop_timer()
        now, next_due = time.monotonic(), math.inf
        for wait, task in self.tasks.items():
            if wait.responded_at or wait.is_over:
                continue
            if wait.due_at <= now:
                wait.is_over = True
                task.cancel()
            else:
                next_due = min(next_due, wait.due_at)
        self.check_at(next_due)


class ShortWait:
    """A transport enters it while it waits for a response to begin, in the request's own task.

    The wait is short only if a retry can follow it.
    """

    __slots__ = ("_retried_until", "_seconds", "_waits", "due_at", "is_over", "responded_at")

    def __init__(self, waits: ShortWaits, upload_seconds: float, retried_until: float) -> None:
        self._waits = waits
        self._seconds = SHORT_WAIT_SECONDS + upload_seconds
        self._retried_until = retried_until
        self.due_at = self.responded_at = 0.0
        self.is_over = False

    def note_response(self) -> None:
        """For a transport that also reads the body before it exits. Any thread can call it."""
        self.responded_at = time.monotonic()

    def __enter__(self) -> None:
        waits, now = self._waits, time.monotonic()
        self.due_at, self.responded_at = now + self._seconds, 0
        has_time = self.due_at + MAX_DELAY_SECONDS < self._retried_until
        if has_time and now >= waits.is_slow_until and (task := asyncio.current_task()):
            waits.tasks[self] = task
            waits.check_at(self.due_at)

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        now = time.monotonic()
        self._waits.tasks.pop(self, None)
        if (self.responded_at or now) >= self.due_at:
            self._waits.is_slow_until = now + SLOW_SERVER_SECONDS
        if self.is_over and kind is asyncio.CancelledError:
            raise incomplete(f"no response within {self._seconds:.0f} s") from None

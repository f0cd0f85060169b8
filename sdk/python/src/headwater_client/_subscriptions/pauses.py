"""Lets heartbeats leave between handlers that block the event loop."""

import asyncio
from collections.abc import Callable

from .._scheduler import Scheduler, Signal

# No handler starts while the event loop has not run for so long.
MAX_BLOCKED_SECONDS = 0.1
# A heartbeat needs several rounds of the event loop, but its response may never come.
MAX_PAUSE_SECONDS = 0.5
# The timer of a heartbeat that is due fires before one with this delay.
TIMER_SECONDS = 0.001


class Pauses:
    """`take_heartbeats` returns the newest requests, unless it has returned them before."""

    def __init__(
        self, scheduler: Scheduler, take_heartbeats: Callable[[], list[asyncio.Task[None]]]
    ) -> None:
        self._scheduler = scheduler
        self._take_heartbeats = take_heartbeats
        # Is set from the start of a handler until the event loop has run.
        self._blocked_since: float | None = None
        self._ended = Signal()

    async def before_handler(self) -> None:
        while self._is_blocked():
            await self._scheduler.until(self._ended, lambda: not self._is_blocked())
        if self._blocked_since is None:
            self._blocked_since = self._scheduler.loop.time()
            self._scheduler.loop.call_soon(self._on_loop_run)

    def _is_blocked(self) -> bool:
        since = self._blocked_since
        return since is not None and self._scheduler.loop.time() - since > MAX_BLOCKED_SECONDS

    def _on_loop_run(self) -> None:
        if self._is_blocked() and not self._scheduler.is_closed:
            self._scheduler.spawn(self._pause()).add_done_callback(self._end)
        else:
            self._end()

    async def _pause(self) -> None:
        await asyncio.sleep(TIMER_SECONDS)
        if heartbeats := self._take_heartbeats():
            await asyncio.wait(heartbeats, timeout=MAX_PAUSE_SECONDS)

    def _end(self, *_: object) -> None:
        self._blocked_since = None
        self._ended.notify()

"""Extends the leases of a worker's wakes."""

import asyncio
import math
from collections import deque
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Generic, TypeVar

from .._http.retries import LIVE
from .._session import Session
from .delivery import Delivery
from .pauses import Pauses

Wake = TypeVar("Wake", bound=Delivery)

MIN_LEASE_SECONDS = 1.0
HEARTBEATS_PER_LEASE = 3
# So many wakes fit into the body of a request, unless they have errors.
MAX_REQUEST_WAKES = 200


class Heartbeats(Generic[Wake]):
    """`send` makes one attempt for some wakes, and tells each its result."""

    def __init__(self, session: Session, send: Callable[[list[Wake]], Awaitable[None]]) -> None:
        self._session = session
        self._scheduler = session.scheduler
        self._send = send
        self._context = session.runtime.background_context()
        self._wakes: set[Wake] = set()
        # The requests of the last rounds. Each is a task, so one without a response delays none.
        self._rounds: deque[list[asyncio.Task[None]]] = deque()
        self._timer: asyncio.TimerHandle | None = None
        # The requests of the newest round, until a pause has waited for them.
        self._newest: list[asyncio.Task[None]] = []
        self.pauses = Pauses(session.scheduler, self._take_newest)

    def add(self, wake: Wake) -> None:
        self._wakes.add(wake)
        self._schedule(wake)

    def remove(self, wake: Wake) -> None:
        self._wakes.discard(wake)

    def close(self) -> None:
        self._wakes.clear()
        if self._timer:
            self._timer.cancel()
        self._keep_rounds(0)

    def _schedule(self, wake: Wake) -> None:
        seconds = wake.lease_seconds if wake.lease_seconds < math.inf else MIN_LEASE_SECONDS
        due_at = self._scheduler.loop.time() + seconds / HEARTBEATS_PER_LEASE
        if not self._timer or due_at < self._timer.when():
            if self._timer:
                self._timer.cancel()
            self._timer = self._scheduler.loop.call_at(due_at, self._beat, context=self._context)

    def _beat(self) -> None:
        self._timer = None
        if self._scheduler.is_closed or not (wakes := list(self._wakes)):
            return
        self._schedule(min(wakes, key=lambda wake: wake.lease_seconds))
        for wake in wakes:
            # Most wakes end before they need this timer.
            wake.watch_lease()
        self._keep_rounds(HEARTBEATS_PER_LEASE - 1)
        self._newest = []
        self._rounds.append(tasks := self._newest)
        for start in range(0, len(wakes), MAX_REQUEST_WAKES):
            attempt = partial(self._attempt, wakes[start : start + MAX_REQUEST_WAKES])
            tasks.append(self._scheduler.spawn(self._session.retry(attempt, LIVE)))

    async def _attempt(self, wakes: list[Wake]) -> None:
        held = [it for it in wakes if it in self._wakes and not (it.is_lost or it.has_ended)]
        if held:
            await self._send(held)

    def _take_newest(self) -> list[asyncio.Task[None]]:
        tasks, self._newest = self._newest, []
        return tasks

    def _keep_rounds(self, count: int) -> None:
        while len(self._rounds) > count:
            for task in self._rounds.popleft():
                task.cancel()

"""Limits the open requests of a client whose callers cannot share requests."""

import asyncio
import math
import re
from collections import OrderedDict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from .._errors import incomplete
from .._scheduler import Scheduler, Signal

# For each bucket, and for reads and writes apart, so that stalled requests delay no other kind.
MAX_OPEN_REQUESTS = 32
BUCKET_IN_PATH = re.compile(r"/(?:ds/|-/\w+/)?([^/]*)")


class Slots:
    """The tokens take turns, so that one user's backlog does not delay the other users."""

    def __init__(self, scheduler: Scheduler, count: float) -> None:
        self.holders: set[object] = set()
        self._scheduler = scheduler
        self._count = count
        self._waiting: OrderedDict[str, OrderedDict[object, Signal]] = OrderedDict()
        self._progress_at = -math.inf

    def note_progress(self) -> None:
        self._progress_at = self._scheduler.loop.time()

    @asynccontextmanager
    async def take(self, seconds: float, token: str = "") -> AsyncIterator[bool]:
        """Yields false after `seconds` without a slot and without progress."""
        task = asyncio.current_task()
        signal = self._waiting.setdefault(token, OrderedDict())[task] = Signal()
        try:
            self._admit()
            while task not in self.holders:
                began = self._scheduler.loop.time()
                await self._scheduler.until(signal, lambda: task in self.holders, seconds)
                if self._progress_at < began:
                    break
            self._stop_waiting(token, task)
            yield task in self.holders
        finally:
            self._stop_waiting(token, task)
            self.holders.discard(task)
            self._admit()

    def _stop_waiting(self, token: str, task: object) -> None:
        if tasks := self._waiting.get(token):
            tasks.pop(task, None)
            if not tasks:
                del self._waiting[token]

    def _admit(self) -> None:
        while self._waiting and len(self.holders) + 1 <= self._count:
            token, tasks = self._waiting.popitem(last=False)
            task, signal = tasks.popitem(last=False)
            if tasks:
                self._waiting[token] = tasks
            self.holders.add(task)
            signal.notify()


class RequestSlots:
    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        # Only those that are in use.
        self._slots: dict[tuple[str, bool], Slots] = {}

    @asynccontextmanager
    async def take(self, method: str, path: str, token: str, timeout: float) -> AsyncIterator[None]:
        """A task that has the slot already keeps it."""
        is_read = method in ("GET", "HEAD") or path.startswith("/-/read")
        kind = BUCKET_IN_PATH.findall(path)[0], is_read
        slots = self._slots.setdefault(kind, Slots(self._scheduler, MAX_OPEN_REQUESTS))
        if asyncio.current_task() in slots.holders:
            yield
            return
        try:
            async with slots.take(timeout, token) as has_slot:
                if not has_slot:
                    raise incomplete("the earlier requests have no response")
                yield
                slots.note_progress()
        finally:
            if not slots.holders:
                self._slots.pop(kind, None)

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
    """Tasks get a slot in the order in which they ask."""

    def __init__(self, scheduler: Scheduler, count: float) -> None:
        self.holders: set[object] = set()
        self._scheduler = scheduler
        self._count = count
        self._waiting: OrderedDict[object, Signal] = OrderedDict()
        self._progress_at = -math.inf

    def note_progress(self) -> None:
        self._progress_at = self._scheduler.loop.time()

    @asynccontextmanager
    async def take(self, seconds: float) -> AsyncIterator[bool]:
        """Yields false after `seconds` without a slot and without progress."""
        task = asyncio.current_task()
        signal = self._waiting[task] = Signal()
        try:
            self._admit()
            while task not in self.holders:
                began = self._scheduler.loop.time()
                await self._scheduler.until(signal, lambda: task in self.holders, seconds)
                if self._progress_at < began:
                    break
            self._waiting.pop(task, None)
            yield task in self.holders
        finally:
            self._waiting.pop(task, None)
            self.holders.discard(task)
            self._admit()

    def _admit(self) -> None:
        while self._waiting and len(self.holders) + 1 <= self._count:
            task, signal = self._waiting.popitem(last=False)
            self.holders.add(task)
            signal.notify()


class RequestSlots:
    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        # Only those that are in use.
        self._slots: dict[tuple[str, bool], Slots] = {}

    @asynccontextmanager
    async def take(self, method: str, path: str, timeout: float) -> AsyncIterator[None]:
        """A task that has the slot already keeps it."""
        kind = BUCKET_IN_PATH.findall(path)[0], method in ("GET", "HEAD")
        slots = self._slots.setdefault(kind, Slots(self._scheduler, MAX_OPEN_REQUESTS))
        if asyncio.current_task() in slots.holders:
            yield
            return
        try:
            async with slots.take(timeout) as has_slot:
                if not has_slot:
                    raise incomplete("the earlier requests have no response")
                yield
                slots.note_progress()
        finally:
            if not slots.holders:
                self._slots.pop(kind, None)

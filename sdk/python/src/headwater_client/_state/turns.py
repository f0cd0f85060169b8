"""Lets the updates of a handle run one at a time, in the order of their calls."""

import asyncio
from collections import OrderedDict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from .._scheduler import Signal
from .._session import Session
from .outage import Outage


def nested_update() -> RuntimeError:
    return RuntimeError("an update cannot run inside another one of the same handle")


class Turns:
    """Each event loop has its own turns, so a forked process does not wait for its parent."""

    def __init__(self, session: Session) -> None:
        self._scheduler = session.scheduler
        self._retries = session.single
        # The tasks of each handle that has any. The first one has the turn.
        self._queues: dict[object, tuple[OrderedDict[object, Signal], Outage]] = {}

    @asynccontextmanager
    async def take(self, handle: object) -> AsyncIterator[Outage]:
        task = asyncio.current_task()
        queue, outage = self._queues.setdefault(handle, (OrderedDict(), Outage(self._retries)))
        if task in queue:
            raise nested_update()
        queue[task] = Signal()
        try:
            await self._scheduler.until(queue[task], lambda: next(iter(queue)) is task)
            yield outage
        finally:
            del queue[task]
            if queue:
                next(iter(queue.values())).notify()
            else:
                del self._queues[handle]

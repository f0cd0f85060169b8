"""The background tasks and the waits of a client on one event loop. Closing ends them all."""

import asyncio
import math
from collections.abc import Callable, Coroutine
from contextvars import Context
from typing import Any, TypeVar

from ._errors import ClientClosed

T = TypeVar("T")

# How long a cancelled operation, or a client that closes, waits for its last writes.
GRACE_SECONDS = 2.0


class Signal:
    """Wakes the tasks that wait in `Scheduler.until`, so that they check their condition."""

    __slots__ = ("waiters",)

    def __init__(self) -> None:
        self.waiters: list[asyncio.Future[None]] = []

    def notify(self, *_: object) -> None:
        for waiter in self.waiters:
            _wake(waiter)


class Scheduler:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.is_closed = False
        self._tasks: set[asyncio.Task[Any]] = set()
        self._last_writes: set[asyncio.Task[Any]] = set()
        self._waiters: set[asyncio.Future[None]] = set()

    def spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts a task. Its exception is not logged: the caller handles it."""
        if self.is_closed:
            work.close()
            raise ClientClosed
        task = self.loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._forget)
        return task

    def finish_before_close(self, task: asyncio.Task[Any]) -> None:
        if not task.done():
            self._last_writes.add(task)

    async def until(
        self, signal: Signal, condition: Callable[[], object], seconds: float = math.inf
    ) -> bool:
        """Waits for a condition. Returns false if the time is over first."""
        has_limit = seconds < math.inf
        deadline = self.loop.time() + seconds if has_limit else math.inf
        while not self.is_closed:
            if condition():
                return True
            if has_limit and self.loop.time() >= deadline:
                return False
            waiter = self.loop.create_future()
            timer = self.loop.call_at(deadline, _wake, waiter) if has_limit else None
            signal.waiters.append(waiter)
            self._waiters.add(waiter)
            try:
                await waiter
            finally:
                signal.waiters.remove(waiter)
                self._waiters.remove(waiter)
                if timer:
                    timer.cancel()
        raise ClientClosed

    async def sleep(self, seconds: float) -> None:
        await self.until(Signal(), bool, seconds)

    async def join(self, task: asyncio.Task[Any], seconds: float = math.inf) -> bool:
        """Waits for the end of a task, which goes on if this wait is cancelled."""
        ended = Signal()
        task.add_done_callback(ended.notify)
        try:
            return await self.until(ended, task.done, seconds)
        finally:
            task.remove_done_callback(ended.notify)

    async def run(
        self,
        work: Coroutine[Any, Any, T],
        seconds: float = math.inf,
        context: Context | None = None,
    ) -> T:
        """Awaits work that does not notice by itself when the client is closed."""
        task = self.spawn(work) if context is None else context.run(self.spawn, work)
        try:
            if not await self.join(task, seconds):
                raise TimeoutError(f"no result within {seconds} s")
            return task.result()
        finally:
            task.cancel()

    async def close(self) -> None:
        try:
            if self._last_writes:
                await asyncio.wait(self._last_writes, timeout=GRACE_SECONDS)
        finally:
            self.is_closed = True
            for waiter in self._waiters:
                _wake(waiter)
            tasks = self._tasks - {asyncio.current_task()}
            for task in tasks:
                task.cancel()
        if tasks:
            await asyncio.wait(tasks, timeout=GRACE_SECONDS)

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        self._last_writes.discard(task)
        if not task.cancelled():
            task.exception()


def _wake(waiter: asyncio.Future[None]) -> None:
    if not waiter.done():
        waiter.set_result(None)

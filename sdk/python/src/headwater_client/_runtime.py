"""Where the application's code runs. The blocking client has a subclass of `Runtime`."""

import asyncio
import inspect
import threading
import time
from collections.abc import AsyncIterable, Awaitable, Callable, Collection, Iterable
from contextlib import AbstractContextManager, nullcontext
from contextvars import Context, copy_context
from typing import Any, Protocol, TypeVar
from weakref import WeakSet

T = TypeVar("T")

# The bounds of one pause after a source has blocked the event loop.
MIN_PAUSE_SECONDS = 0.01
MAX_PAUSE_SECONDS = 0.5

# The tasks that have stopped copying a source, and are closing it.
_closing: WeakSet[object] = WeakSet()


def begin_closing() -> None:
    """The current task goes on to close its source, which runs the application's `finally`."""
    _closing.add(asyncio.current_task())


def stop_copying(task: asyncio.Task[None]) -> None:
    """Cancels a task that copies a source, unless that would interrupt such a `finally`."""
    if task not in _closing:
        task.cancel()


class Sink(Protocol):
    def offer(self, data: bytes) -> bool:
        """Queues a message unless the queue is full. Any thread can call it."""

    async def put(self, data: bytes) -> None:
        """Queues a message when there is room."""

    async def flush(self, seconds: float) -> None:
        """Waits at most this long until the queued messages are stored."""


class HandlerStop:
    """Tells the handlers of a wake to stop. Asynchronous ones need only their cancellation."""

    def request(self) -> None:
        """Any thread can call it."""

    def is_requested(self) -> bool:
        """Inside `watch`, whether a handler has to stop, or the worker is about to."""
        return False

    def watch(self) -> AbstractContextManager[Callable[[], bool]]:
        """Surrounds a handler, and yields a function that tells whether it has seen a stop."""
        return nullcontext(bool)


class Runtime:
    """Runs the application's code on the event loop."""

    can_interrupt = True

    def loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()

    async def call(self, function: Callable[..., T | Awaitable[T]], *arguments: object) -> T:
        """Calls a function for the operation that is running."""
        result = function(*arguments)
        return await result if inspect.isawaitable(result) else result

    async def call_concurrently(
        self, function: Callable[..., T | Awaitable[T]], *arguments: object
    ) -> T:
        """Like `call`, for one of several functions that an operation runs at the same time."""
        return await self.call(function, *arguments)

    async def call_shared(self, function: Callable[[], T | Awaitable[T]]) -> T:
        """Calls a function for which several operations wait."""
        return await self.call(function)

    async def copy(
        self, source: AsyncIterable[T] | Iterable[T], encode: Callable[[T], bytes], sink: Sink
    ) -> None:
        """Queues each item of the source. Ends the source, even if it is cancelled."""
        iterator = aiter(source) if isinstance(source, AsyncIterable) else _each(source)
        pauses = _Pauses(sink, may_block=not isinstance(source, AsyncIterable | Collection))
        try:
            async for item in iterator:
                if not sink.offer(data := encode(item)):
                    await sink.put(data)
                await pauses.after_item()
        finally:
            begin_closing()
            await self.end(iterator)
            if iterator is not source:
                await self.end(source)

    async def end(self, source: object) -> None:
        """Closes an iterator, if it can be closed."""
        if close := getattr(source, "aclose", None) or getattr(source, "close", None):
            await self.call(close)

    def empty_context(self) -> Context:
        """A context without the application's variables."""
        return Context()

    def background_context(self) -> Context:
        """The present context, for tasks that must not wait while the operation runs a callback."""
        return copy_context()

    def new_handler_stop(self) -> HandlerStop:
        return HandlerStop()

    def start_writing(self, writer: object, start: Callable[[], None]) -> None:
        """Has `start` called on the event loop. The writer has messages until `end_writing`."""
        asyncio.get_running_loop()
        start()

    def end_writing(self, writer: object) -> None:
        pass

    def is_exiting(self) -> bool:
        return not threading.main_thread().is_alive()


class _Pauses:
    """While a source blocks the event loop, no item is sent and no stop arrives.

    Pauses between its items let both happen, and together take no longer than the blocks.
    """

    def __init__(self, sink: Sink, may_block: bool) -> None:
        self._sink = sink
        # The time of the blocks, less that of the pauses. A block can follow the first item.
        self._blocked_seconds = MAX_PAUSE_SECONDS if may_block else 0.0
        self._has_loop_run = True
        self._begin_step()

    async def after_item(self) -> None:
        now = time.monotonic()
        if not self._has_loop_run:
            blocked_seconds = self._blocked_seconds + now - self._step_began_at
            self._blocked_seconds = min(blocked_seconds, MAX_PAUSE_SECONDS)
        if self._blocked_seconds >= MIN_PAUSE_SECONDS:
            await self._sink.flush(self._blocked_seconds)
            self._blocked_seconds -= time.monotonic() - now
        self._begin_step()

    def _begin_step(self) -> None:
        self._step_began_at = time.monotonic()
        if self._has_loop_run:
            self._has_loop_run = False
            asyncio.get_running_loop().call_soon(self._on_loop_run)

    def _on_loop_run(self) -> None:
        self._has_loop_run = True


async def _each(items: Iterable[Any]) -> Any:
    for item in items:
        yield item

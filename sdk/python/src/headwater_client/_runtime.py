"""Where the application's code runs. The blocking client overrides each method."""

import asyncio
import inspect
import threading
from collections.abc import AsyncIterable, Awaitable, Callable, Iterable
from typing import Any, Protocol, TypeVar

T = TypeVar("T")


class Sink(Protocol):
    def offer(self, data: bytes) -> bool:
        """Queues a message unless the queue is full. Any thread can call it."""

    async def put(self, data: bytes) -> None:
        """Queues a message when there is room."""


class Runtime:
    """Runs the application's code on the event loop."""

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
        """Queues each item of the source. Ends the source, also if it is cancelled."""
        iterator = aiter(source) if isinstance(source, AsyncIterable) else _each(source)
        try:
            async for item in iterator:
                if not sink.offer(data := encode(item)):
                    await sink.put(data)
        finally:
            await self.end(iterator)
            if iterator is not source:
                await self.end(source)

    async def end(self, source: object) -> None:
        """Closes an iterator, if it can be closed."""
        if close := getattr(source, "aclose", None) or getattr(source, "close", None):
            await self.call(close)

    def start_writing(self, writer: object, start: Callable[[], None]) -> None:
        """Has `start` called on the event loop. The writer has messages until `end_writing`."""
        asyncio.get_running_loop()
        start()

    def end_writing(self, writer: object) -> None:
        pass

    def is_exiting(self) -> bool:
        return not threading.main_thread().is_alive()


async def _each(items: Iterable[Any]) -> Any:
    for item in items:
        yield item

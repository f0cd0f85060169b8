"""Runs the code of a blocking application outside the event loop."""

import asyncio
import inspect
from collections.abc import AsyncIterable, Awaitable, Callable, Iterable
from contextlib import suppress
from contextvars import Context
from typing import TypeVar, cast

from .._runtime import HandlerStop, Runtime, Sink
from .._scheduler import GRACE_SECONDS
from .callers import (
    application_pool,
    background_context,
    call_in_caller,
    empty_context,
    start_for_caller,
    working_for,
)
from .calls import SHUTTING_DOWN, refuse, run
from .cancellation import BlockingHandlerStop
from .pools import settle
from .threads import has_stopped, threads

T = TypeVar("T")


class BlockingRuntime(Runtime):
    can_interrupt = False

    def loop(self) -> asyncio.AbstractEventLoop:
        return threads().loop

    async def call(self, function: Callable[..., T | Awaitable[T]], *arguments: object) -> T:
        return _not_awaitable(await call_in_caller(function, *arguments))

    async def call_concurrently(
        self, function: Callable[..., T | Awaitable[T]], *arguments: object
    ) -> T:
        running = asyncio.create_task(application_pool().call(function, *arguments))
        try:
            await asyncio.wait([running])
        except asyncio.CancelledError:
            # A thread cannot be interrupted. A worker keeps its lease until it has ended.
            with suppress(Exception):
                await running
            raise
        return _not_awaitable(running.result())

    async def call_shared(self, function: Callable[[], T | Awaitable[T]]) -> T:
        def call() -> T | Awaitable[T]:
            working_for.set(self)
            return function()

        return _not_awaitable(await application_pool().call(call))

    async def copy(
        self, source: AsyncIterable[T] | Iterable[T], encode: Callable[[T], bytes], sink: Sink
    ) -> None:
        """A thread cannot be interrupted, so a silent generator ends at its next item.

        A cancellation waits for that end, up to a deadline.
        """
        if isinstance(source, AsyncIterable) and not isinstance(source, Iterable):
            raise TypeError("an asynchronous iterator needs AsyncHeadwater")
        is_wanted, has_ended = True, False
        needs_cleanup = False
        cleanup: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        def copy_all() -> None:
            nonlocal has_ended, needs_cleanup
            iterator = iter(source)
            needs_cleanup = hasattr(iterator, "close")
            try:
                for item in iterator:
                    if not is_wanted:
                        return
                    if not sink.offer(data := encode(item)):
                        run(sink.put(data))
            finally:
                has_ended = True
                try:
                    _close(iterator)
                    if iterator is not source:
                        _close(source)
                finally:
                    settle(cleanup, None)

        try:
            await application_pool().call(copy_all)
        finally:
            is_wanted = False
            if not has_ended and not inspect.isgenerator(source):
                # Closing the response of a model ends the read that waits for it.
                with suppress(Exception):
                    await self.end(source)
            if needs_cleanup and not cleanup.done():
                await asyncio.wait([cleanup], timeout=GRACE_SECONDS)

    async def end(self, source: object) -> None:
        await application_pool().call(_close, source)

    def empty_context(self) -> Context:
        return empty_context()

    def background_context(self) -> Context:
        return background_context()

    def new_handler_stop(self) -> HandlerStop:
        return BlockingHandlerStop()

    def start_writing(self, writer: object, start: Callable[[], None]) -> None:
        if has_stopped():
            refuse(SHUTTING_DOWN)
        start_for_caller(start, threads().greenlets_of_this_thread())
        threads().exit_guard.add(writer)

    def end_writing(self, writer: object) -> None:
        threads().exit_guard.remove(writer)

    def is_exiting(self) -> bool:
        return threads().exit_guard.is_exiting or super().is_exiting()


def _close(source: object) -> None:
    if close := getattr(source, "close", None):
        close()


def _not_awaitable(result: T | Awaitable[T]) -> T:
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError("an async function needs AsyncHeadwater")
    return cast(T, result)

"""Runs the operations of the asynchronous client for a caller that blocks."""

import sys
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from contextlib import suppress
from typing import Any, TypeVar

from .._errors import Cancelled
from .callers import Caller, DirectCaller, TaskCaller, cancelled, start_task
from .cancellation import active, note_stop
from .patching import green_library
from .threads import Threads, has_stopped, is_inherited, threads

T = TypeVar("T")

# The garbage collector must not close these, since it runs without the lock of the event loop.
_open_generators: set[object] = set()


def run(work: Coroutine[Any, Any, T], *, as_task: bool = False, is_cancellable: bool = True) -> T:
    """Runs the operation in this thread, or on the event loop.

    An operation has to run `as_task` if it calls functions of asyncio, or if it has something to
    wait for after a cancellation. So do those of greenlets: a handler of the log could switch to
    another greenlet in the middle of a step.
    """
    if has_stopped() or (loop := threads().loop).is_own_thread():
        work.close()
        raise RuntimeError("a blocking client cannot be used in this finalizer")
    if loop.is_inside_step():
        with loop.outside_step():
            return run(work, as_task=as_task, is_cancellable=is_cancellable)
    caller: Caller[T] = (TaskCaller if as_task or green_library() else DirectCaller)(loop, work)
    if not (is_cancellable and (cancellations := active.get())):
        return caller.run()
    try:
        for cancellation in cancellations:
            cancellation._callbacks.add(caller.cancel)
        if any(cancellation._is_cancelled for cancellation in cancellations):
            work.close()
            raise cancelled()
        return caller.run()
    except Cancelled:
        for cancellation in cancellations:
            note_stop(cancellation)
        raise
    finally:
        for cancellation in cancellations:
            cancellation._callbacks.discard(caller.cancel)


def iterate(items: AsyncGenerator[T, None], *, as_task: bool = False) -> Generator[T, None, None]:
    """The items, which must not be None."""
    owner = threads()

    async def next_item() -> T | None:
        return await anext(items, None)

    def close() -> None:
        start_task(_close(items))

    is_finished = False
    try:
        _open_generators.add(items)
        # An event loop of this thread would adopt the generator, and close it at its own end.
        while (item := run(next_item(), as_task=as_task or _has_event_loop())) is not None:
            yield item
            # It changes with a fork.
            owner = threads()
        is_finished = True
    finally:
        if is_finished:
            _open_generators.discard(items)
        else:
            # The garbage collector can get here in any thread, so this must not wait.
            soon(owner, close)


def soon(owner: Threads, function: Callable[[], object]) -> None:
    """Calls a function on the event loop, unless that belongs to the parent process."""
    if not has_stopped() and not is_inherited(owner):
        owner.loop.call_soon_threadsafe(function)


def _has_event_loop() -> bool:
    return sys.get_asyncgen_hooks().firstiter is not None


async def _close(items: AsyncGenerator[Any, None]) -> None:
    _open_generators.discard(items)
    # After a second Ctrl-C, the generator can still be running. Its cancellation ends it.
    with suppress(RuntimeError):
        await items.aclose()

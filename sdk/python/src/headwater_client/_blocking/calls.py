"""Runs the operations of the asynchronous client for a caller that blocks."""

from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, NoReturn, TypeVar

from .._errors import Cancelled, log
from .callers import Caller, cancelled
from .cancellation import active, note_stop
from .logs import keep_handlers_off_loop
from .threads import Threads, has_stopped, is_inherited, is_on_loop, threads

T = TypeVar("T")

SHUTTING_DOWN = "Python is shutting down"

_is_refusing = ContextVar("is_refusing", default=False)

keep_handlers_off_loop()


def run(work: Coroutine[Any, Any, T], *, is_cancellable: bool = True) -> T:
    """Runs an operation as a task on the background loop, and waits for its result."""
    if has_stopped() or is_on_loop():
        work.close()
        refuse(SHUTTING_DOWN if has_stopped() else "a finalizer cannot wait in the client's thread")
    caller = Caller(work)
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


def refuse(reason: str) -> NoReturn:
    """Also logs the error, because Python hides those of some finalizers."""
    error = RuntimeError(f"a blocking call is refused: {reason}")
    # A handler of the log that appends is refused too.
    if not _is_refusing.get():
        token = _is_refusing.set(True)
        try:
            log.error("%s", error, stack_info=True)
        finally:
            _is_refusing.reset(token)
    raise error


def iterate(items: AsyncGenerator[T, None]) -> Generator[T, None, None]:
    """Yields the items, which must not be None."""
    owner = threads()

    async def next_item() -> T | None:
        return await anext(items, None)

    try:
        while (item := run(next_item())) is not None:
            yield item
            # After a fork, the generator continues in the child's threads.
            owner = threads()
    except BaseException:
        # The garbage collector can get here in any thread, so this must not wait.
        soon(owner, lambda: owner.start_task(_close(items)))
        raise


def soon(owner: Threads, function: Callable[[], object]) -> None:
    """Calls a function on the event loop, unless that belongs to the parent process."""
    if not has_stopped() and not is_inherited(owner):
        owner.loop.call_soon_threadsafe(function)


async def _close(items: AsyncGenerator[Any, None]) -> None:
    # After a second Ctrl-C, the generator can still be running. Its cancellation ends it.
    with suppress(RuntimeError):
        await items.aclose()

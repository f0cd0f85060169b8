"""Runs a coroutine on the background loop while the calling thread waits.

The waiting thread also runs the application's functions for that coroutine, so that they see
its thread-local state.
"""

import asyncio
import time
import weakref
from _queue import Empty, SimpleQueue
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from contextlib import suppress
from contextvars import Context, ContextVar
from typing import Any, Generic, TypeVar

from .._errors import Cancelled
from .._scheduler import GRACE_SECONDS
from .cancellation import active, note_stop
from .pools import GREEN_WAIT_SECONDS, GreenletPool, Pool, settle
from .threads import Threads, has_stopped, is_inherited, threads

T = TypeVar("T")

# After Ctrl-C, an operation gets this time to end, which includes the end of an answer.
INTERRUPT_SECONDS = GRACE_SECONDS + 0.5

_caller: ContextVar["_Call[Any] | None"] = ContextVar("caller", default=None)
# Weak, so that it ends with its thread.
_greenlets: ContextVar[weakref.ref[GreenletPool] | None] = ContextVar("greenlets", default=None)
_running: set[asyncio.Task[Any]] = set()


def run(work: Coroutine[Any, Any, T], is_cancellable: bool = True) -> T:
    if has_stopped() or asyncio._get_running_loop() is threads().loop:
        work.close()
        raise RuntimeError("a blocking client cannot be used in this finalizer")
    call, cancellations = _Call(work), active.get() if is_cancellable else ()
    try:
        for cancellation in cancellations:
            cancellation._callbacks.add(call.cancel)
        if any(cancellation._is_cancelled for cancellation in cancellations):
            work.close()
            raise Cancelled("the operation was cancelled")
        return call.run()
    except Cancelled:
        for cancellation in cancellations:
            note_stop(cancellation)
        raise
    finally:
        for cancellation in cancellations:
            cancellation._callbacks.discard(call.cancel)


def iterate(items: AsyncGenerator[T, None]) -> Generator[T, None, None]:
    """The items, which must not be None."""
    owner = threads()

    async def next_item() -> T | None:
        return await anext(items, None)

    try:
        while (item := run(next_item())) is not None:
            yield item
            # It changes with a fork.
            owner = threads()
    finally:
        # The garbage collector can get here in any thread, so this must not wait.
        soon(owner, lambda: _keep(owner.loop.create_task(_close(items))))


def soon(owner: Threads, function: Callable[[], object]) -> None:
    """Calls a function on the event loop, unless that belongs to the parent process."""
    if not has_stopped() and not is_inherited(owner):
        owner.loop.call_soon_threadsafe(function)


def start_for_caller(function: Callable[[], object]) -> None:
    """Calls a function on the event loop. Its tasks get this thread's `application_pool`."""
    greenlets = threads().greenlets_of_this_thread()

    def start() -> None:
        _greenlets.set(weakref.ref(greenlets) if greenlets else None)
        function()

    threads().loop.call_soon_threadsafe(start)


def application_pool() -> Pool:
    """For the application's code. Its patched sockets and locks work only in its own thread."""
    greenlets = _greenlets.get()
    return (greenlets and greenlets()) or threads().pool()


def empty_context() -> Context:
    """A context that keeps only the `application_pool` of the present one."""
    context = Context()
    context.run(_greenlets.set, _greenlets.get())
    return context


async def call_in_caller(function: Callable[..., T], *arguments: object) -> T:
    """Calls a function in the thread that waits for this task, or else in the pool."""
    if not (call := _caller.get()) or call.has_ended:
        return await application_pool().call(function, *arguments)
    job = _Job(function, arguments)
    call.jobs.put(job)
    try:
        await asyncio.shield(job.outcome)
    except asyncio.CancelledError:
        job.is_wanted = False
        if job.has_started:
            # The caller cannot return before. A worker keeps its lease for that time.
            await job.outcome
        raise
    value, error = job.outcome.result()
    if error is not None:
        raise error
    result: T = value
    return result


class _Job:
    def __init__(self, function: Callable[..., Any], arguments: tuple[object, ...]) -> None:
        self.outcome: asyncio.Future[tuple[Any, Exception | None]] = asyncio.Future()
        self.is_wanted = True
        self.has_started = False
        self._function = function
        self._arguments = arguments

    def run(self, cancel_call: Callable[[], None]) -> None:
        result: tuple[Any, Exception | None] = None, Cancelled("the operation was cancelled")
        try:
            self.has_started = True
            if self.is_wanted:
                result = self._function(*self._arguments), None
        except Exception as error:
            result = None, error
        except BaseException:
            cancel_call()
            raise
        finally:
            settle(self.outcome, result)


class _Jobs:
    """The jobs for a waiting caller. A greenlet waits without blocking the others."""

    def __init__(self) -> None:
        self._greenlets = greenlets = threads().greenlets_of_this_thread()
        self._queue: SimpleQueue[_Job | None] = (
            greenlets.new_queue() if greenlets else SimpleQueue()
        )

    def put(self, job: _Job | None) -> None:
        if self._greenlets:
            self._greenlets.start(lambda: self._queue.put(job))
        else:
            self._queue.put(job)

    def get(self, seconds: float | None = None) -> _Job | None:
        while seconds is None:
            with suppress(Empty):
                return self._queue.get(timeout=GREEN_WAIT_SECONDS)
        return self._queue.get(timeout=max(seconds, 0))


class _Call(Generic[T]):
    def __init__(self, work: Coroutine[Any, Any, T]) -> None:
        # None follows the last job.
        self.jobs = _Jobs()
        self.has_ended = False
        self._work = work
        self._loop = threads().loop
        self._task: asyncio.Task[T] | None = None
        self._is_cancelled = False

    def run(self) -> T:
        try:
            start_for_caller(self._start)
            while job := self.jobs.get():
                job.run(self.cancel)
        except BaseException:
            self.cancel()
            self._wait_after_interrupt()
            raise
        # The task's context refers to this call. A cycle would keep the result in memory.
        task, self._task = self._task, None
        if not task or task.cancelled():
            raise Cancelled("the operation was cancelled")
        return task.result()

    def cancel(self) -> None:
        self._loop.call_soon_threadsafe(self._cancel)

    def _wait_after_interrupt(self) -> None:
        deadline = time.monotonic() + INTERRUPT_SECONDS
        with suppress(Empty):
            while not self.has_ended:
                if job := self.jobs.get(deadline - time.monotonic()):
                    job.run(self.cancel)

    def _start(self) -> None:
        _caller.set(self)
        self._task = _keep(self._loop.create_task(self._work))
        self._task.add_done_callback(self._end)
        if self._is_cancelled:
            self._task.cancel()

    def _cancel(self) -> None:
        if (task := self._task) and not self._is_cancelled:
            task.cancel()
        self._is_cancelled = True

    def _end(self, task: asyncio.Task[T]) -> None:
        if not task.cancelled():
            task.exception()
        self.has_ended = True
        self.jobs.put(None)


async def _close(items: AsyncGenerator[Any, None]) -> None:
    # After a second Ctrl-C, the generator can still be running. Its cancellation ends it.
    with suppress(RuntimeError):
        await items.aclose()


def _keep(task: asyncio.Task[T]) -> asyncio.Task[T]:
    """The event loop has only a weak reference to a task."""
    _running.add(task)
    task.add_done_callback(_running.discard)
    return task

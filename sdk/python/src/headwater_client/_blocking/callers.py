"""A thread or greenlet that waits while its call runs as a task on the background loop.

Meanwhile it runs the application's functions for that call, so that they see its thread-local
state.
"""

import asyncio
import time
import weakref
from _queue import Empty, SimpleQueue
from collections.abc import Callable, Coroutine
from contextlib import suppress
from contextvars import Context, ContextVar, copy_context
from functools import partial
from typing import Any, Generic, TypeVar

from .._errors import Cancelled
from .._scheduler import GRACE_SECONDS
from .pools import GreenletPool, JobPool, Outcome, result_of, settle
from .threads import is_inherited, threads

T = TypeVar("T")

# After Ctrl-C, a task gets this time to end, which includes the end of an answer.
INTERRUPT_SECONDS = GRACE_SECONDS + 0.5
# gevent raises `LoopExit` in a greenlet that waits for another thread without a timeout.
GREEN_WAIT_SECONDS = 3600.0

_caller: ContextVar["Caller[Any] | None"] = ContextVar("caller", default=None)
# The reference is weak, so that the pool ends with its thread.
_greenlets: ContextVar[weakref.ref[GreenletPool] | None] = ContextVar("greenlets", default=None)
# The runtime of the client whose requests wait until the present job of the pool has ended.
working_for: ContextVar[object] = ContextVar("working_for", default=None)


def cancelled() -> Cancelled:
    return Cancelled("the operation was cancelled")


class Caller(Generic[T]):
    """Waits for one call. A greenlet waits without blocking the others."""

    def __init__(self, work: Coroutine[Any, Any, T]) -> None:
        self.has_ended = False
        self._work = work
        self._threads = threads()
        self._greenlets = greenlets = self._threads.greenlets_of_this_thread()
        # None follows the last job.
        self._jobs: SimpleQueue[_Job | None] = greenlets.new_queue() if greenlets else SimpleQueue()
        self._task: asyncio.Task[T] | None = None
        self._is_cancelled = False

    def run(self) -> T:
        try:
            start_for_caller(self._start, self._greenlets)
            while job := self._next_job():
                job.run(self.cancel)
                if is_inherited(self._threads):
                    raise RuntimeError("a call cannot continue in the child of a fork")
        except BaseException:
            if not is_inherited(self._threads):
                self.cancel()
                self._wait_after_interrupt()
            raise
        # The task's context refers to this caller. A cycle would keep the result in memory.
        task, self._task = self._task, None
        if not task or task.cancelled():
            raise cancelled()
        return task.result()

    def cancel(self) -> None:
        """Works from any thread or signal handler."""
        self._threads.loop.call_soon_threadsafe(self._cancel)

    def put(self, job: "_Job | None") -> None:
        if self._greenlets:
            self._greenlets.start(lambda: self._jobs.put(job))
        else:
            self._jobs.put(job)

    def _next_job(self) -> "_Job | None":
        while True:
            with suppress(Empty):
                return self._jobs.get(timeout=GREEN_WAIT_SECONDS)

    def _wait_after_interrupt(self) -> None:
        deadline = time.monotonic() + INTERRUPT_SECONDS
        with suppress(Empty):
            while not self.has_ended:
                if job := self._jobs.get(timeout=max(deadline - time.monotonic(), 0)):
                    job.run(self.cancel)

    def _start(self) -> None:
        _caller.set(self)
        self._task = self._threads.start_task(self._work)
        self._task.add_done_callback(self._end)
        if self._is_cancelled:
            self._task.cancel()

    def _cancel(self) -> None:
        if (task := self._task) and not self._is_cancelled:
            task.cancel()
        self._is_cancelled = True

    def _end(self, task: asyncio.Task[T]) -> None:
        if not task.cancelled():
            # After an interrupt, nobody takes the exception, and asyncio would log it.
            task.exception()
        self.has_ended = True
        self.put(None)


class _Job:
    """A function that a task has passed to its caller."""

    def __init__(self, function: Callable[[], object]) -> None:
        self.outcome: asyncio.Future[Outcome] = asyncio.Future()
        self.is_wanted = True
        self.has_started = False
        self._function = function

    def run(self, cancel_call: Callable[[], None]) -> None:
        outcome: Outcome = None, cancelled()
        try:
            self.has_started = True
            if self.is_wanted:
                outcome = self._function(), None
        except Exception as error:
            outcome = None, error
        except BaseException:
            cancel_call()
            raise
        finally:
            settle(self.outcome, outcome)


async def call_in_caller(function: Callable[..., T], *arguments: object) -> T:
    """Calls a function in the thread that waits for this task, or else in the pool."""
    if not (caller := _waiting_caller()):
        return await application_pool().call(function, *arguments)
    job = _Job(partial(function, *arguments))
    caller.put(job)
    try:
        await asyncio.shield(job.outcome)
    except asyncio.CancelledError:
        job.is_wanted = False
        if job.has_started:
            # The caller cannot return before. A worker keeps its lease for that time.
            await job.outcome
        raise
    result: T = result_of(job.outcome.result())
    return result


def start_for_caller(function: Callable[[], object], greenlets: GreenletPool | None) -> None:
    """Calls a function on the event loop. Its tasks have `greenlets` as `application_pool`."""

    def start() -> None:
        _greenlets.set(weakref.ref(greenlets) if greenlets else None)
        function()

    threads().loop.call_soon_threadsafe(start)


def application_pool() -> JobPool:
    """Runs the application's code. Its patched sockets and locks work only in its own thread."""
    greenlets = _greenlets.get()
    return (greenlets and greenlets()) or threads().pool


def empty_context() -> Context:
    """A context that keeps only the `application_pool` of the present one."""
    context = Context()
    context.run(_greenlets.set, _greenlets.get())
    return context


def background_context() -> Context:
    """The present context without its caller, so that the application's code runs in the pool."""
    context = copy_context()
    context.run(_caller.set, None)
    return context


def _waiting_caller() -> Caller[Any] | None:
    caller = _caller.get()
    is_waiting = caller and not caller.has_ended and not is_inherited(caller._threads)
    return caller if is_waiting else None


def pass_to_caller(function: Callable[[], object]) -> bool:
    """Has the caller of the present task call a function. Returns false if none is waiting."""
    if caller := _waiting_caller():
        caller.put(_Job(function))
    return caller is not None

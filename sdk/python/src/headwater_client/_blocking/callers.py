"""A thread or greenlet that is inside an operation of a blocking client.

It runs the application's functions for that operation, so that they see its thread-local state.
"""

import asyncio
import time
import types
import weakref
from _queue import Empty, SimpleQueue
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Generator
from contextlib import suppress
from contextvars import Context, ContextVar, copy_context
from functools import partial
from typing import Any, Generic, TypeVar, cast

from .._errors import Cancelled
from .._scheduler import GRACE_SECONDS
from .loop import SharedLoop
from .pools import GREEN_WAIT_SECONDS, GreenletPool, Outcome, Pool, result_of, settle
from .threads import threads

T = TypeVar("T")
R = TypeVar("R")

# After Ctrl-C, a task gets this time to end, which includes the end of an answer.
INTERRUPT_SECONDS = GRACE_SECONDS + 0.5

_caller: ContextVar["Caller[Any] | None"] = ContextVar("caller", default=None)
# Weak, so that it ends with its thread.
_greenlets: ContextVar[weakref.ref[GreenletPool] | None] = ContextVar("greenlets", default=None)
_running: set[asyncio.Task[Any]] = set()


def cancelled() -> Cancelled:
    return Cancelled("the operation was cancelled")


def direct_caller(loop: SharedLoop) -> "DirectCaller[Any] | None":
    """The caller that takes the present step. None in a task or a callback."""
    return cast("DirectCaller[Any] | None", loop.caller)


def start_for_caller(function: Callable[[], object]) -> None:
    """Calls a function on the event loop. Its tasks get this thread's `application_pool`."""
    greenlets = threads().greenlets_of_this_thread()

    def start() -> None:
        _greenlets.set(weakref.ref(greenlets) if greenlets else None)
        function()

    threads().loop.call_soon_threadsafe(start)


def start_task(work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    """The event loop has only a weak reference to a task."""
    task = asyncio.create_task(work)
    _running.add(task)
    task.add_done_callback(_running.discard)
    return task


def application_pool() -> Pool:
    """For the application's code. Its patched sockets and locks work only in its own thread."""
    greenlets = _greenlets.get()
    return (greenlets and greenlets()) or threads().pool()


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


async def call_in_caller(function: Callable[..., T], *arguments: object) -> T:
    """Calls a function in the thread that waits for this operation, or else in the pool."""
    if direct := direct_caller(threads().loop):
        return await direct.block(partial(function, *arguments))
    if not (caller := _caller.get()) or caller.has_ended:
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


class Caller(ABC, Generic[T]):
    @property
    @abstractmethod
    def has_ended(self) -> bool: ...

    @abstractmethod
    def run(self) -> T:
        """Returns the result of the operation."""

    @abstractmethod
    def cancel(self) -> None:
        """Works from any thread or signal handler."""

    @abstractmethod
    def put(self, job: _Job) -> None: ...


class DirectCaller(Caller[T]):
    """Takes the steps of its operation itself, so that the operation needs no other thread.

    A step ends where the operation yields a function that blocks. The operation is no task, so it
    can wait and start tasks only through its client's `Scheduler`.
    """

    def __init__(self, loop: SharedLoop, work: Coroutine[Any, Any, T]) -> None:
        self._loop = loop
        self._work = work
        # None only ends a pause.
        self._jobs: SimpleQueue[_Job | None] = SimpleQueue()
        self._stop: Callable[[], Cancelled] | None = None
        self._abort: Callable[[], None] | None = None

    @property
    def has_ended(self) -> bool:
        return self._work.cr_frame is None  # type: ignore[attr-defined]

    def run(self) -> T:
        # The caller keeps no reference to it: a cycle would keep the result in memory.
        context = copy_context()
        context.run(_caller.set, self)
        resume: Callable[[Any], Any] = self._work.send
        value: object = None
        try:
            while not self._stop:
                function = self._loop.step(self, context.run, resume, value)
                try:
                    resume, value = self._work.send, None if self._stop else function()
                except Exception as error:
                    resume, value = self._work.throw, error
        except StopIteration as end:
            result: T = end.value
            return result
        finally:
            # Ctrl-C can also arrive between the operation's steps.
            is_abandoned = not self.has_ended
            while not self.has_ended:
                with suppress(asyncio.CancelledError, Exception):
                    self._loop.step(self, context.run, self._work.throw, asyncio.CancelledError())
            # A task that outlives the operation must not wait for its job forever.
            while not self._jobs.empty():
                if job := self._jobs.get():
                    job.is_wanted &= not is_abandoned
                    job.run(self.cancel)
        raise self._stop()

    def cancel(self, error: Callable[[], Cancelled] = cancelled) -> None:
        self._stop = self._stop or error
        self.wake()
        if abort := self._abort:
            abort()

    def put(self, job: _Job) -> None:
        self._jobs.put(job)

    def wake(self) -> None:
        """Ends the present or the next `pause`."""
        self._jobs.put(None)

    @types.coroutine
    def pause(self) -> Generator[Callable[[], None], None, None]:
        """Waits for `wake`, or runs a job. The operation then checks what it waits for."""
        yield self.take_job

    @types.coroutine
    def block(
        self, function: Callable[[], R], abort: Callable[[], None] | None = None
    ) -> Generator[Callable[[], R], R, R]:
        """Calls a function between two steps. A cancellation calls `abort` to end it."""
        self._abort = abort
        try:
            return (yield function)
        finally:
            self._abort = None

    async def call_in(self, pool: Pool, function: Callable[[], R]) -> R:
        """Like `Pool.call`, without the event loop."""
        outcomes: list[Outcome] = []

        def report(outcome: Outcome) -> None:
            outcomes.append(outcome)
            self.wake()

        pool.submit(function, report)
        while not outcomes:
            await self.pause()
        result: R = result_of(outcomes.pop())
        return result

    def take_job(self) -> None:
        """The function of a `pause`."""
        if job := self._jobs.get():
            job.run(self.cancel)


class TaskCaller(Caller[T]):
    """Waits while its operation runs as a task. A greenlet waits without blocking the others."""

    has_ended = False

    def __init__(self, loop: SharedLoop, work: Coroutine[Any, Any, T]) -> None:
        self._loop = loop
        self._work = work
        self._greenlets = greenlets = threads().greenlets_of_this_thread()
        # None follows the last job.
        self._jobs: SimpleQueue[_Job | None] = greenlets.new_queue() if greenlets else SimpleQueue()
        self._task: asyncio.Task[T] | None = None
        self._is_cancelled = False

    def run(self) -> T:
        try:
            start_for_caller(self._start)
            while job := self._next_job():
                job.run(self.cancel)
        except BaseException:
            self.cancel()
            self._wait_after_interrupt()
            raise
        # The task's context refers to this caller. A cycle would keep the result in memory.
        task, self._task = self._task, None
        if not task or task.cancelled():
            raise cancelled()
        return task.result()

    def cancel(self) -> None:
        self._loop.call_soon_threadsafe(self._cancel)

    def put(self, job: _Job | None) -> None:
        if self._greenlets:
            self._greenlets.start(lambda: self._jobs.put(job))
        else:
            self._jobs.put(job)

    def _next_job(self) -> _Job | None:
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
        self._task = start_task(self._work)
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
        self.put(None)

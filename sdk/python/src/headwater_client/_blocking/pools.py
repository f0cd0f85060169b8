"""Runs functions that block, in threads or greenlets, for the event loop."""

import asyncio
import contextvars
import importlib
import os
from _queue import Empty, SimpleQueue
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, TypeVar

from .patching import Library, original, start_native_thread

T = TypeVar("T")
# A job does the work, and returns the function that reports its result.
Job = Callable[[], Callable[[], None]]
# What a function has returned or raised.
Outcome = tuple[Any, BaseException | None]

IDLE_THREAD_SECONDS = 60.0


class JobPool(ABC):
    async def call(self, function: Callable[..., T], *arguments: object) -> T:
        """Calls a function for a task. Cancelling only ends the wait."""
        outcome: asyncio.Future[Outcome] = asyncio.Future()
        context = contextvars.copy_context()

        def job() -> Callable[[], None]:
            try:
                return partial(settle, outcome, (context.run(function, *arguments), None))
            except BaseException as error:
                return partial(settle, outcome, (None, error))

        self._submit(job)
        result: T = result_of(await outcome)
        return result

    def start(self, function: Callable[[], object]) -> None:
        """Calls a function from any thread, and ignores its result and its exceptions."""

        def job() -> Callable[[], None]:
            with suppress(Exception):
                function()
            return lambda: None

        self._submit(job)

    @abstractmethod
    def _submit(self, job: Job) -> None: ...


class ThreadPool(JobPool):
    """Daemon threads: as many as run at once, and at least one."""

    def __init__(self) -> None:
        self._jobs: SimpleQueue[Job] = SimpleQueue()
        # A late patch of eventlet replaces each RLock by one that only works within a thread.
        self._lock = original("_thread", "allocate_lock")()
        # Threads without a job, less the jobs without a thread.
        self._idle = 1
        self._start_thread(stays=True)

    def _submit(self, job: Job) -> None:
        # A finalizer can submit a job too, so nothing under the lock may start the collector.
        with self._lock:
            self._idle -= 1
            needs_thread = self._idle < 0
        if needs_thread:
            # Python starts no thread while it exits. The job then waits for a free one.
            with suppress(RuntimeError):
                self._start_thread(stays=False)
                with self._lock:
                    self._idle += 1
        self._jobs.put(job)

    def _start_thread(self, stays: bool) -> None:
        start_native_thread("headwater-io", partial(self._work, stays))

    def _work(self, stays: bool) -> None:
        while True:
            try:
                job = self._jobs.get(timeout=None if stays else IDLE_THREAD_SECONDS)
            except Empty:
                with self._lock:
                    if self._idle > 0:
                        self._idle -= 1
                        return
                continue
            report = job()
            # The thread counts as idle before its result can cause the next job.
            with self._lock:
                self._idle += 1
            report()
            del job, report


class GreenletPool(JobPool):
    """A greenlet for each job, in the thread that has made the pool. Any thread can submit."""

    def __init__(self, library: Library) -> None:
        self._library = importlib.import_module(library)
        self.new_queue = importlib.import_module(f"{library}.queue").Queue
        if library == "gevent":
            self._call_in_hub = self._library.get_hub().loop.run_callback_threadsafe
        else:
            self._call_in_hub = _EventletCalls(self._library).add

    def _submit(self, job: Job) -> None:
        self._call_in_hub(self._library.spawn, lambda: job()())


class _EventletCalls:
    """Only a file descriptor can wake the hub of eventlet from another thread."""

    def __init__(self, eventlet: Any) -> None:
        self._calls: deque[Callable[[], object]] = deque()
        self._receiver, self._sender = original("socket", "socketpair")()
        self._sender.setblocking(False)
        eventlet.spawn(self._run, eventlet.hubs.trampoline, os.getpid())

    def add(self, function: Callable[..., object], *arguments: object) -> None:
        self._calls.append(partial(function, *arguments))
        with suppress(BlockingIOError):
            self._sender.send(b"\0")

    def _run(self, wait: Callable[..., None], pid: int) -> None:
        while True:
            wait(self._receiver.fileno(), read=True)
            # A greenlet survives a fork. It must not take the bytes that wake the parent.
            if os.getpid() != pid:
                return
            self._receiver.recv(4096)
            while self._calls:
                self._calls.popleft()()


def result_of(outcome: Outcome) -> Any:
    value, error = outcome
    if isinstance(error, Exception):
        raise error
    if error is not None:
        # `SystemExit` would end the event loop of all clients.
        raise RuntimeError(f"the function has raised {error!r}") from error
    return value


def settle(future: asyncio.Future[T], result: T) -> None:
    """Sets the result from any thread, unless the future is cancelled."""

    def set_result() -> None:
        if not future.done():
            future.set_result(result)

    future.get_loop().call_soon_threadsafe(set_result)

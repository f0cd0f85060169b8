"""The threads that all blocking clients of a process share."""

import asyncio
import contextvars
import math
import os
import queue
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, TypeVar

from .._errors import log

T = TypeVar("T")

IDLE_THREAD_SECONDS = 60.0
IDLE_EXIT_GUARD_SECONDS = 10.0
EXIT_CHECK_SECONDS = 0.02
MAX_EXIT_SECONDS = 60.0


class Pool:
    """Daemon threads for calls that block: as many as run at once, and at least one."""

    def __init__(self) -> None:
        self._jobs: queue.SimpleQueue[Callable[[], Callable[[], None]]] = queue.SimpleQueue()
        self._lock = threading.Lock()
        # Threads without a job, less the jobs without a thread.
        self._idle = 1
        self._start(stays=True)

    async def call(self, function: Callable[..., T], *arguments: object) -> T:
        """Calls a function with the caller's context variables. Cancelling only ends the wait."""
        loop = asyncio.get_running_loop()
        outcome: asyncio.Future[tuple[Any, BaseException | None]] = loop.create_future()
        context = contextvars.copy_context()

        def job() -> Callable[[], None]:
            try:
                result: tuple[Any, BaseException | None] = context.run(function, *arguments), None
            except BaseException as error:
                result = None, error
            return lambda: settle(outcome, result)

        self._submit(job)
        value: T
        value, error = await outcome
        if isinstance(error, Exception):
            raise error
        if error is not None:
            # `SystemExit` would end the event loop of all clients.
            raise RuntimeError(f"the function has raised {error!r}") from error
        return value

    def _submit(self, job: Callable[[], Callable[[], None]]) -> None:
        with self._lock:
            if self._idle <= 0:
                # Python starts no thread while it exits. The job then waits for a free one.
                with suppress(RuntimeError):
                    self._start(stays=False)
                    self._idle += 1
            self._idle -= 1
            self._jobs.put(job)

    def _start(self, stays: bool) -> None:
        threading.Thread(target=self._work, args=[stays], name="headwater-io", daemon=True).start()

    def _work(self, stays: bool) -> None:
        while True:
            try:
                job = self._jobs.get(timeout=IDLE_THREAD_SECONDS)
            except queue.Empty:
                with self._lock:
                    if not stays and self._idle > 0:
                        self._idle -= 1
                        return
                continue
            report = job()
            # The thread counts as idle before its result can cause the next job.
            with self._lock:
                self._idle += 1
            report()
            del job, report


class ExitGuard:
    """A thread that is no daemon, and so delays the exit while writers have messages.

    `atexit` would not run in a process of `multiprocessing`.
    """

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._writers: set[object] = set()
        self._used_at = 0.0
        self._is_running = False

    def add(self, writer: object) -> None:
        with self._lock:
            self._writers.add(writer)
            if not self._is_running:
                with suppress(RuntimeError):
                    threading.Thread(target=self._wait, name="headwater-exit", daemon=False).start()
                    self._is_running = True

    def remove(self, writer: object) -> None:
        with self._lock:
            self._writers.discard(writer)
            self._used_at = time.monotonic()

    def _wait(self) -> None:
        main, deadline, has_warned = threading.main_thread(), math.inf, False
        while True:
            if main.is_alive():
                main.join(IDLE_EXIT_GUARD_SECONDS)
            else:
                time.sleep(EXIT_CHECK_SECONDS)
            with self._lock:
                is_idle = time.monotonic() - self._used_at >= IDLE_EXIT_GUARD_SECONDS
                if not self._writers and (is_idle or not main.is_alive()):
                    self._is_running = False
                    return
                if _is_last_thread():
                    deadline = min(deadline, time.monotonic() + MAX_EXIT_SECONDS)
                if not has_warned and deadline - time.monotonic() < MAX_EXIT_SECONDS - 2:
                    log.warning("the program waits up to %d s for its writers", MAX_EXIT_SECONDS)
                    has_warned = True
                if time.monotonic() > deadline:
                    log.error("the program exits, and %d writers have messages", len(self._writers))
                    return


def _is_last_thread() -> bool:
    return sum(each.is_alive() and not each.daemon for each in threading.enumerate()) == 1


class Threads:
    def __init__(self) -> None:
        self.loop = asyncio.SelectorEventLoop()
        self.pool = Pool()
        self.exit_guard = ExitGuard()
        self.loop_thread = threading.Thread(
            target=self.loop.run_forever, name="headwater-loop", daemon=True
        )
        self.loop_thread.start()


_lock = threading.RLock()
_current: Threads | None = None
# After a fork. Closing the parent's event loop would change a selector that both processes share.
_inherited: list[Threads | None] = []


def threads() -> Threads:
    """Starts them at the first call in a process."""
    global _current
    if not _current:
        with _lock:
            _current = _current or Threads()
    return _current


def settle(future: asyncio.Future[T], result: T) -> None:
    """Sets the result from any thread, unless the future is cancelled."""

    def set_result() -> None:
        if not future.done():
            future.set_result(result)

    future.get_loop().call_soon_threadsafe(set_result)


def _forget_threads() -> None:
    global _current, _lock
    _inherited.append(_current)
    _current, _lock = None, threading.RLock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_threads)

"""The threads that all blocking clients of a process share.

They are threads of the operating system even under gevent and eventlet. In a greenlet, the event
loop would be the running loop of the application's thread, and would go on after a fork.
Locks that these threads share with the application come from `_thread`, whose RLock is native.
"""

import asyncio
import atexit
import gc
import sys
from _queue import Empty, SimpleQueue
from _thread import RLock
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any, TypeVar

from .._process import process_id
from .exit_guard import ExitGuard
from .patching import green_library, original, start_native_thread, without_finalizers
from .pools import GreenletPool, ThreadPool

T = TypeVar("T")

STOP_SECONDS = 5.0

_this_thread = original("_thread", "_local")()


class Threads:
    def __init__(self) -> None:
        self.has_stopped = False
        # The running tasks and the open sessions of aiohttp. The loop's thread refers to this
        # object, so their finalizers run neither at the exit nor in a forked child. They would
        # print warnings, and in a child they would end the connections of its parent.
        self.kept: set[object] = set()
        # The writes that no caller waits for.
        self.queued: set[object] = set()
        self.exit_guard = ExitGuard()
        self.pool = ThreadPool()
        self._local = original("_thread", "_local")()
        self._stopped: SimpleQueue[None] = SimpleQueue()
        made: SimpleQueue[asyncio.AbstractEventLoop | Exception] = SimpleQueue()
        start_native_thread("headwater-loop", lambda: self._run_loop(made))
        if isinstance(loop := made.get(), Exception):
            raise loop
        self.loop = loop

    def start_task(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Only the loop's thread can call it."""
        task = self.loop.create_task(work)
        self.kept.add(task)
        task.add_done_callback(self.kept.discard)
        return task

    def greenlets_of_this_thread(self) -> GreenletPool | None:
        if not (library := green_library()):
            return None
        if not hasattr(self._local, "pool"):
            self._local.pool = GreenletPool(library)
        pool: GreenletPool = self._local.pool
        return pool

    def stop(self) -> None:
        """Python crashes if it ends a thread inside a greenlet, so the loop leaves its hub."""
        self.has_stopped = True
        self.loop.call_soon_threadsafe(self.loop.stop)
        with suppress(Empty):
            self._stopped.get(timeout=STOP_SECONDS)

    def _run_loop(self, made: "SimpleQueue[asyncio.AbstractEventLoop | Exception]") -> None:
        """The new thread makes the loop: patched sockets belong to the thread that made them."""
        _this_thread.runs_loop = True
        try:
            loop = asyncio.SelectorEventLoop()
        except Exception as error:
            return made.put(error)
        # The thread is then idle. uWSGI may fork next, and its child must find the GIL free.
        loop.call_soon(made.put, loop)
        while not self.has_stopped:
            # If a task raises one of these, its caller gets it. Other calls must go on.
            with suppress(KeyboardInterrupt, SystemExit):
                loop.run_forever()
        self._stopped.put(None)
        # The end of the thread would clean up its greenlets while Python shuts down.
        SimpleQueue().get()


# Those of parent processes stay. Closing their loop would change a selector that both share.
_by_process: dict[int, Threads] = {}
_start_locks: dict[int, RLock] = {}


def threads() -> Threads:
    """Returns the threads of this process, and starts them at the first call."""
    if started := started_threads():
        return started
    process = process_id()
    with _start_locks.setdefault(process, RLock()), without_finalizers():
        # A signal handler can get here again, and be faster.
        return started_threads() or _by_process.setdefault(process, Threads())


def started_threads() -> Threads | None:
    return _by_process.get(process_id())


def is_on_loop() -> bool:
    return hasattr(_this_thread, "runs_loop")


def has_stopped() -> bool:
    """Whether the program is so near its end that the threads no longer run."""
    return sys.is_finalizing() or bool((started := started_threads()) and started.has_stopped)


def is_inherited(owner: Threads) -> bool:
    return owner is not started_threads()


class _ExitHandler:
    """`atexit` drops its handlers when all have run, so `__del__` follows the application's."""

    _is_exiting = False

    def __call__(self) -> None:
        self._is_exiting = True
        if started := started_threads():
            # Python would finalize this garbage when the threads can no longer send its appends.
            gc.collect()
            started.exit_guard.wait()

    def __del__(self) -> None:
        if self._is_exiting and (started := started_threads()):
            started.exit_guard.wait()
            if green_library():
                started.stop()


atexit.register(_ExitHandler())

"""The threads that all blocking clients of a process share.

They are threads of the operating system even under gevent and eventlet. In a greenlet, the event
loop would be the running loop of the application's thread, and would go on after a fork.
Locks that these threads share with the application come from `_thread`, whose RLock is native.
"""

import asyncio
import atexit
import os
import sys
from _queue import Empty, SimpleQueue
from _thread import RLock
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any, TypeVar

from .exit_guard import ExitGuard
from .patching import green_library, original, start_native_thread
from .pools import GreenletPool, ThreadPool

T = TypeVar("T")

STOP_SECONDS = 5.0


class Threads:
    def __init__(self) -> None:
        self.has_stopped = False
        # The running tasks and the open sessions of aiohttp. The loop's thread refers to this
        # object, so their finalizers run neither at the exit nor in a forked child. They would
        # print warnings, and in a child they would end the connections of its parent.
        self.kept: set[object] = set()
        self.exit_guard = ExitGuard()
        self.pool = ThreadPool()
        self._local = original("_thread", "_local")()
        self._get_thread_id = original("_thread", "get_ident")
        self._loop_thread_id = None
        self._stopped: SimpleQueue[None] = SimpleQueue()
        made: SimpleQueue[asyncio.AbstractEventLoop | Exception] = SimpleQueue()
        start_native_thread("headwater-loop", lambda: self._run_loop(made))
        if isinstance(loop := made.get(), Exception):
            raise loop
        self.loop = loop

    def is_on_loop(self) -> bool:
        return bool(self._get_thread_id() == self._loop_thread_id)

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
        self._loop_thread_id = self._get_thread_id()
        try:
            made.put(loop := asyncio.SelectorEventLoop())
        except Exception as error:
            return made.put(error)
        while not self.has_stopped:
            # If a task raises one of these, its caller gets it. Other calls must go on.
            with suppress(KeyboardInterrupt, SystemExit):
                loop.run_forever()
        self._stopped.put(None)
        # The end of the thread would clean up its greenlets while Python shuts down.
        SimpleQueue().get()


_lock = RLock()
_current: Threads | None = None
# The threads of parent processes. Closing their loop would change a selector that both share.
_inherited: list[Threads | None] = []


def threads() -> Threads:
    """Returns the threads of this process, and starts them at the first call."""
    global _current
    if not _current:
        with _lock:
            _current = _current or Threads()
    return _current


def has_stopped() -> bool:
    """Whether the program is so near its end that the threads no longer run."""
    return sys.is_finalizing() or bool(_current and _current.has_stopped)


def is_inherited(owner: Threads) -> bool:
    return owner is not _current


def _forget_threads() -> None:
    global _current, _lock
    _inherited.append(_current)
    _current, _lock = None, RLock()


class _ExitHandler:
    """`atexit` drops its handlers when all have run, so `__del__` follows the application's."""

    _is_exiting = False

    def __call__(self) -> None:
        self._is_exiting = True
        if _current:
            _current.exit_guard.wait()

    def __del__(self) -> None:
        if self._is_exiting and _current:
            _current.exit_guard.wait()
            if green_library():
                _current.stop()


atexit.register(_ExitHandler())
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_threads)

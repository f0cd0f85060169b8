"""The threads that all blocking clients of a process share.

They are threads of the operating system even under gevent and eventlet. In a greenlet, the event
loop would be the running loop of the application's thread, and would go on after a fork.
Locks that these threads share with the application come from `_thread`, whose RLock is native.
"""

import atexit
import os
import sys
from _queue import Empty, SimpleQueue
from _thread import RLock
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import TypeVar

from .exit_guard import ExitGuard
from .loop import SharedLoop
from .patching import green_library, original, patched_by, start_native_thread
from .pools import GreenletPool, Pool, ThreadPool

Runnable = TypeVar("Runnable", SharedLoop, GreenletPool)

STOP_SECONDS = 5.0


class Threads:
    def __init__(self) -> None:
        self.has_stopped = False
        self._stopped: SimpleQueue[None] = SimpleQueue()
        self.loop = self._run_in_thread("headwater-loop", SharedLoop)
        self.exit_guard = ExitGuard()
        self._local = original("_thread", "_local")()
        self._pool: Pool | None = None
        # A late patch of eventlet replaces each RLock by one that only works within a thread.
        self._pool_lock = original("_thread", "allocate_lock")()
        self.pool()

    def pool(self) -> Pool:
        """For requests. Patched sockets work in only one thread, so they get greenlets there."""
        library = patched_by("socket")
        if library and not isinstance(self._pool, GreenletPool):
            with self._pool_lock:
                if not isinstance(self._pool, GreenletPool):
                    self._pool = self._run_in_thread("headwater-io", partial(GreenletPool, library))
        self._pool = self._pool or ThreadPool()
        return self._pool

    def greenlets_of_this_thread(self) -> GreenletPool | None:
        if not (library := green_library()):
            return None
        if not hasattr(self._local, "pool"):
            self._local.pool = GreenletPool(library)
            # Not left to the event loop, which would block while the pool's thread starts.
            self.pool()
        pool: GreenletPool = self._local.pool
        return pool

    def stop(self) -> None:
        """Python crashes if it ends a thread that is inside a greenlet, so each leaves its hub."""
        self.has_stopped = True
        self.loop.call_soon_threadsafe(self.loop.stop)
        with suppress(Empty):
            self._stopped.get(timeout=STOP_SECONDS)
            if isinstance(self._pool, GreenletPool):
                self._pool.stop()
                self._stopped.get(timeout=STOP_SECONDS)

    def _run_in_thread(self, name: str, make: Callable[[], Runnable]) -> Runnable:
        """The new thread makes the object: patched sockets belong to the thread that made them."""
        made: SimpleQueue[Runnable | Exception] = SimpleQueue()

        def run() -> None:
            try:
                runnable = make()
            except Exception as error:
                return made.put(error)
            made.put(runnable)
            runnable.run_forever()
            self._stopped.put(None)
            # The end of the thread would clean up its greenlets while Python shuts down.
            SimpleQueue().get()

        start_native_thread(name, run)
        if isinstance(result := made.get(), Exception):
            raise result
        return result


_lock = RLock()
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

"""The event loop of the blocking clients, whose objects other threads can use in turn."""

import asyncio
import selectors
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Protocol, TypeVar

from .patching import original

T = TypeVar("T")


class Wakeable(Protocol):
    def wake(self) -> None: ...


class SharedLoop(asyncio.SelectorEventLoop):
    """One lock guards the loop and the state of all clients.

    The loop's thread holds it except while it sleeps, and other threads take it for a `step`. So
    the shared logic runs in one thread at a time, as it does with asyncio. Nothing may block while
    it has the lock. Even a short system call releases the GIL, and can start a lock convoy.
    """

    def __init__(self) -> None:
        # The caller whose operation takes the present step.
        self.caller: Wakeable | None = None
        self._lock = original("_thread", "allocate_lock")()
        self._get_thread: Callable[[], int] = original("_thread", "get_ident")
        self._own_thread: int = self._get_thread()
        self._stepping_thread: int | None = None
        # Whether the loop has got a callback or a timer since it went to sleep.
        self._has_new_work = False
        super().__init__(self._new_selector())
        # The debug mode refuses calls from other threads.
        self.set_debug(False)

    def is_own_thread(self) -> bool:
        return self._get_thread() == self._own_thread

    def is_inside_step(self) -> bool:
        """It can be so in a signal handler, a finalizer or a handler of the log."""
        return self._get_thread() == self._stepping_thread

    def step(self, caller: Wakeable | None, function: Callable[..., T], *arguments: object) -> T:
        """Calls a function in this thread, as if the loop called it."""
        thread = self._get_thread()
        try:
            with self._lock:
                self.caller, self._stepping_thread = caller, thread
                try:
                    return function(*arguments)
                finally:
                    self.caller = self._stepping_thread = None
        finally:
            if self._has_new_work:
                self._wake()

    @contextmanager
    def outside_step(self) -> Iterator[None]:
        """Gives up the lock in the middle of a step, for an operation that has interrupted it."""
        caller, thread = self.caller, self._stepping_thread
        self.caller = self._stepping_thread = None
        try:
            self._lock.release()
            self._wake()
            yield
        finally:
            self._lock.acquire()
            self.caller, self._stepping_thread = caller, thread
            if caller:
                # It may be about to wait for something that has happened meanwhile.
                caller.wake()

    def run_forever(self) -> None:
        with self._lock:
            super().run_forever()

    def call_soon(self, *arguments: Any, **options: Any) -> asyncio.Handle:  # type: ignore[override]
        self._has_new_work = True
        return super().call_soon(*arguments, **options)

    def call_at(self, *arguments: Any, **options: Any) -> asyncio.TimerHandle:  # type: ignore[override]
        self._has_new_work = True
        return super().call_at(*arguments, **options)

    def _read_from_self(self) -> None:
        """asyncio reads the socket that has woken the loop. That too runs without the lock."""
        self._lock.release()
        try:
            super()._read_from_self()  # type: ignore[misc]
        finally:
            self._lock.acquire()

    def _wake(self) -> None:
        self._has_new_work = False
        self.call_soon_threadsafe(bool)

    def _new_selector(self) -> selectors.BaseSelector:
        loop = self

        # gevent and eventlet replace the base class when they patch.
        class Selector(selectors.DefaultSelector):
            def select(self, timeout: float | None = None) -> Any:
                loop._has_new_work = False
                loop._lock.release()
                try:
                    return super().select(timeout)
                finally:
                    loop._lock.acquire()

        return Selector()

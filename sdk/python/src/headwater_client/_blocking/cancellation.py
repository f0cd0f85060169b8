"""Ends blocking operations from another thread."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import NamedTuple

from .._runtime import HandlerStop

active: ContextVar[tuple["Cancellation", ...]] = ContextVar("cancellations", default=())
# The handler that this thread or greenlet runs.
_handler: ContextVar["_RunningHandler | None"] = ContextVar("handler", default=None)


class Cancellation:
    """After `cancel`, blocking operations inside a `with` block of this object raise `Cancelled`.

    Several threads can enter it. `cancel` can be called from any thread or signal handler.
    """

    def __init__(self) -> None:
        self._is_cancelled = False
        self._callbacks: set[Callable[[], None]] = set()
        # Counts the reads of a true `cancelled` outside of handlers.
        self._other_reads = 0

    @property
    def cancelled(self) -> bool:
        """Whether `cancel` was called.

        If this object surrounds `Subscription.work`, it is also `True` inside a handler that has
        lost its lease. A handler that reads `True` can return at once: its batch is not
        acknowledged. The same holds if another thread, which it may have started, reads `True`.
        """
        if (handler := _handler.get()) and self in handler.outer and handler.own._is_cancelled:
            return note_stop(handler.own)
        if self._is_cancelled and not note_stop(self):
            self._other_reads += 1
        return self._is_cancelled

    def cancel(self) -> None:
        """Ends the operations that are running, and refuses later ones."""
        self._is_cancelled = True
        for callback in self._callbacks.copy():
            callback()

    def __enter__(self) -> "Cancellation":
        active.set((*active.get(), self))
        return self

    def __exit__(self, *_: object) -> None:
        entered = list(active.get())
        if self in entered:
            entered.remove(self)
        active.set(tuple(entered))


class _RunningHandler(NamedTuple):
    # Is cancelled when the handler has to stop.
    own: Cancellation
    # The cancellations around the worker, each with its `_other_reads` at the handler's start.
    outer: dict[Cancellation, int]
    # The cancellations whose stop the handler has seen.
    seen: set[Cancellation]

    def has_seen_stop(self) -> bool:
        return self.own in self.seen or any(
            each in self.seen or each._other_reads > reads for each, reads in self.outer.items()
        )


def note_stop(cancellation: Cancellation) -> bool:
    """The running code has looked at this cancellation. Returns whether that code is a handler."""
    if (handler := _handler.get()) and cancellation._is_cancelled:
        handler.seen.add(cancellation)
    return handler is not None


class BlockingHandlerStop(HandlerStop):
    def __init__(self) -> None:
        self._own = Cancellation()

    def request(self) -> None:
        self._own.cancel()

    def is_requested(self) -> bool:
        return any(each._is_cancelled for each in active.get())

    @contextmanager
    def watch(self) -> Iterator[Callable[[], bool]]:
        outer = {each: each._other_reads for each in active.get()}
        token = _handler.set(handler := _RunningHandler(self._own, outer, set()))
        try:
            with self._own:
                yield handler.has_seen_stop
        finally:
            _handler.reset(token)

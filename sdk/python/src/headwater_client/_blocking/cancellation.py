"""Ends blocking operations from another thread."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

active: ContextVar[tuple["Cancellation", ...]] = ContextVar("cancellations", default=())
# The cancellations whose stop the handler of this thread or greenlet has seen.
_seen: ContextVar[set["Cancellation"] | None] = ContextVar("seen", default=None)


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

        A handler of `Subscription.work` that reads `True` can return at once: its batch is not
        acknowledged. The same holds if another thread, which it may have started, reads `True`.
        """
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


def note_stop(cancellation: Cancellation) -> bool:
    """The running code has looked at this cancellation. Returns whether that code is a handler."""
    if (seen := _seen.get()) is not None and cancellation._is_cancelled:
        seen.add(cancellation)
    return seen is not None


@contextmanager
def watch_stop() -> Iterator[Callable[[], bool]]:
    """Yields a function that tells whether the block's code has seen that its operation stops."""
    seen: set[Cancellation] = set()
    reads = {each: each._other_reads for each in active.get()}
    token = _seen.set(seen)
    try:
        yield lambda: any(each in seen or each._other_reads > reads[each] for each in reads)
    finally:
        _seen.reset(token)

"""Ends blocking operations from another thread."""

from collections.abc import Callable
from contextvars import ContextVar

active: ContextVar[tuple["Cancellation", ...]] = ContextVar("cancellations", default=())


class Cancellation:
    """After `cancel`, blocking operations inside a `with` block of this object raise `Cancelled`.

    Several threads can enter it. `cancel` can be called from any thread or signal handler.
    """

    def __init__(self) -> None:
        self._is_cancelled = False
        self._callbacks: set[Callable[[], None]] = set()

    @property
    def cancelled(self) -> bool:
        """Whether `cancel` was called."""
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

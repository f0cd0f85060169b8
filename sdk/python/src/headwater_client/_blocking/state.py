"""The blocking operations on the state of a stream."""

from collections.abc import Callable, Generator, Sequence
from contextvars import ContextVar
from typing import Generic

from .._state.definition import Loaded, State, Updated
from .._state.handle import AsyncStateHandle
from .._state.turns import nested_update
from .calls import iterate, run

# The handles whose updates this thread or greenlet is in.
_updating: ContextVar[tuple[object, ...]] = ContextVar("updating", default=())


class StateHandle(Generic[State]):
    """The state of a stream, from `Stream.state`. It remembers the newest that it has seen.

    Threads and greenlets can share it.
    """

    def __init__(self, handle: AsyncStateHandle[State]) -> None:
        self._handle = handle

    def load(self) -> Loaded[State]:
        """The current state. Raises `OFFSET_TRIMMED` if events are missing from it."""
        return run(self._handle.load())

    def update(
        self, decide: Callable[[State], Sequence[object]], *, key: str | None = None
    ) -> Updated[State]:
        """Appends the events that `decide` returns for the state. It refuses by `[]` or by raising.

        Decides again if another writer came first. Concurrent updates take turns.
        A later update with the same idempotency `key` stores nothing, and is never refused.
        """
        if self in _updating.get():
            raise nested_update()
        token = _updating.set((*_updating.get(), self))
        try:
            return run(self._handle.update(decide, key=key))
        finally:
            _updating.reset(token)

    def follow(self, *, retry_for: float | None = None) -> Generator[Loaded[State], None, None]:
        """The current state, and the state after each batch of events, until the stream is closed.

        Raises `STREAM_REPLACED` if the stream is created again meanwhile.
        `retry_for` limits the seconds of retries after a failure.
        """
        return iterate(self._handle.follow(retry_for=retry_for))

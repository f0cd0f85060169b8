"""The blocking operations on the state of a stream."""

from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Generic

from .._state.definition import Loaded, State, Updated
from .._state.handle import AsyncStateHandle
from .._state.turns import nested_update
from .calls import iterate, run

# The handles whose updates this thread or greenlet is in.
_updating: ContextVar[tuple[object, ...]] = ContextVar("updating", default=())


@contextmanager
def updating(handles: Sequence["StateHandle[Any]"]) -> Iterator[None]:
    """Refuses an update that would wait for the one whose `decide` has called it."""
    outer = _updating.get()
    owners = [handle._handle._owner for handle in handles]
    if any(owner in outer for owner in owners):
        raise nested_update()
    token = _updating.set((*outer, *owners))
    try:
        yield
    finally:
        _updating.reset(token)


class StateHandle(Generic[State]):
    """The state of a stream, from `Stream.state`. It remembers the newest that it has seen.

    Threads and greenlets can share it.
    """

    def __init__(self, handle: AsyncStateHandle[State]) -> None:
        """@private"""
        self._handle = handle

    def with_lease(self, lease: str | None) -> "StateHandle[State]":
        """A handle whose updates raise `FENCED` once the lease has ended.

        Both handles share the remembered state, so a worker does not load it again at each turn.

        Args:
            lease: The `lease` of the batch that a pool's handler has got.

        Raises:
            TypeError: The lease is missing, as in a batch of another type of subscription.
        """
        return StateHandle(self._handle.with_lease(lease))

    def load(self) -> Loaded[State]:
        """Returns the current state. A handle that remembers a state reads only the later events.

        Raises:
            HeadwaterError: `STREAM_NOT_FOUND`, or `OFFSET_TRIMMED` if events are discarded and no
                usable snapshot covers them.
            Exception: What `fold` raises, with a note that names the stream and the offset.
        """
        return run(self._handle.load())

    def update(
        self, decide: Callable[[State], Sequence[object]], *, key: str | None = None
    ) -> Updated[State]:
        """Appends the events that `decide` returns for the current state.

        Updates through one handle run one at a time. A handle that updates in a tight loop can
        starve other writers, so let an import return many events at once.

        ```python
        count = StateDefinition(name="count", version=1, initial=0, fold=lambda n, _: n + 1)
        handle = stream.state(count)
        updated = handle.update(lambda n: [{"amount": 5}] if n < 10 else [], key="item-2")
        print(updated.state, updated.events)  # 2 [{'amount': 5}]
        ```

        Args:
            decide: Returns a list of JSON values, Pydantic models or dataclasses. It refuses the
                command by returning `[]` or by raising. It runs again if another writer came first.
                With asyncio, it can be `async`.
            key: An idempotency key. If it is stored already, the result is a `duplicate`, whatever
                `decide` says now.

        Raises:
            Conflict: Other writers came first 1,000 times.
            Exception: What `decide`, `fold` or `attrs` raises. The events are then not stored.
        """
        with updating([self]):
            return run(self._handle.update(decide, key=key))

    def follow(self, *, retry_for: float | None = None) -> Generator[Loaded[State], None, None]:
        """Yields the current state and each new one, until the stream is closed.

        After a redaction, it yields the state of the redacted events.

        ```python
        count = StateDefinition(name="count", version=1, initial=0, fold=lambda n, _: n + 1)
        for loaded in stream.state(count).follow():
            print(loaded.state)  # 1
            break
        ```

        Args:
            retry_for: Limits the seconds of retries after a failure.

        Raises:
            HeadwaterError: `STREAM_REPLACED` if the stream is created again meanwhile.
        """
        return iterate(self._handle.follow(retry_for=retry_for))

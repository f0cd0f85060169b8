"""What an application says about its state, and what it gets from a handle."""

import inspect
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Generic, TypeVar

State = TypeVar("State")
Results_co = TypeVar("Results_co", bound="tuple[Updated[Any], ...]", covariant=True)


def _unchanged(value: Any) -> Any:
    return value


@dataclass(frozen=True, kw_only=True)
class StateDefinition(Generic[State]):
    """How the events of a stream become a state.

    ```python
    def add(amounts, event):
        amounts.append(event["amount"])
        return amounts

    amounts = StateDefinition(name="amounts", version=1, initial=list, fold=add)
    print(stream.state(amounts).load().state)  # [30]
    ```
    """

    name: str
    """Tells this state's snapshots from those of another state of the same stream."""
    version: int
    """A number from 1. Raise it when `fold` or the shape of the state changes."""
    initial: Any
    """The state of an empty stream, or a function without arguments that returns it.

    Pass a function, such as `dict` or a dataclass, if `fold` changes the state in place. Call it in
    `fold` for a reset, so that one stream's data cannot appear in another's state.
    """
    fold: Callable[[State, Any], State]
    """Returns the state after one more event, and may change its argument.

    It gets the event as a JSON value, even if you have stored a model. It must return the state
    even for an unknown event: if it turns a state into `None`, the call raises `TypeError`.
    """
    immutable: bool = False
    """Promises that your code changes no state in place, so that the handle copies nothing.

    By default, you get copies made by `pickle` or else `deepcopy`, and each call takes time in
    proportion to the size of the state.
    """
    migrate: Mapping[int, Callable[[Any], State]] = field(default_factory=dict)
    """For each other version, a function that makes a state from its snapshot's JSON value.

    It must not return `None`. Without a function, the handle folds all events again. A snapshot
    from `publish_snapshot` has the version 0, and its function gets `bytes` unless they are JSON.
    """
    encode: Callable[[State], Any] = _unchanged
    """Converts a state to a JSON value. Sets, tuples, classes and integer keys need it."""
    decode: Callable[[Any], State] = _unchanged
    """Converts the result of `encode` back to an equal state."""
    attrs: Callable[[State], Mapping[str, object]] | None = None
    """Returns a summary of the new state, which each update stores in one step with its events.

    It sets the attributes that it names, `None` removes one, and others stay. `Bucket.list` and
    `Bucket.changes` show them. They are exact if each writer uses this definition. The credential
    needs the action `create`. If the function raises, the update stores nothing.
    """

    if TYPE_CHECKING:
        # With this union as the type of the field, code could not use `initial` as a state.
        def __init__(
            self,
            *,
            name: str,
            version: int,
            initial: Callable[[], State] | State,
            fold: Callable[[State, Any], State],
            immutable: bool = False,
            migrate: Mapping[int, Callable[[Any], State]] = ...,
            encode: Callable[[State], Any] = ...,
            decode: Callable[[Any], State] = ...,
            attrs: Callable[[State], Mapping[str, object]] | None = None,
        ) -> None: ...

    def __post_init__(self) -> None:
        if not (isinstance(self.name, str) and self.name):
            raise TypeError('a state needs a name, as in StateDefinition(name="balance", ...)')
        if type(self.version) is not int or self.version < 1:
            raise ValueError("the version of a state is an integer from 1")
        if not isinstance(self.migrate, Mapping) or set(map(type, self.migrate)) - {int}:
            raise TypeError("migrate maps versions to functions, as in {1: convert}")
        attrs = _unchanged if self.attrs is None else self.attrs
        for function in (self.fold, self.encode, self.decode, attrs, *self.migrate.values()):
            if not callable(function) or inspect.iscoroutinefunction(function):
                raise TypeError(
                    "fold, migrate, encode, decode and attrs take functions without async"
                )


def has_own_encode(definition: StateDefinition[State]) -> bool:
    return definition.encode is not _unchanged


@dataclass(frozen=True)
class Loaded(Generic[State]):
    """The state of a stream at an offset."""

    state: State
    """A copy that you may change, unless the definition is `immutable`."""
    offset: str
    """The offset after the last event that the state includes."""
    incarnation: str | None = field(compare=False)
    """Tells the stream from others of its name, for `Stream.with_incarnation`. `==` ignores it."""


@dataclass(frozen=True)
class Updated(Loaded[State]):
    """The state after an update, and what the update has stored."""

    events: list[Any]
    """The stored events, as a reader gets them. It is empty if `decide` has returned none.

    For a `duplicate`, they are those of the first time, unless they are discarded or the server
    cannot name them.
    """
    duplicate: bool
    """Whether the idempotency key was stored before."""


@dataclass(frozen=True)
class UpdatedAll(Generic[Results_co]):
    """The result of `update_all`."""

    results: Results_co
    """A tuple that has, for each handle, what its `update` would return.

    A refused command has no `events`, and a duplicate has them only for the first handle.
    """
    duplicate: bool
    """Whether the idempotency key was stored before."""

"""What an application says about its state, and what it gets from a handle."""

import inspect
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Generic, TypeVar

State = TypeVar("State")


def _unchanged(value: Any) -> Any:
    return value


@dataclass(frozen=True, kw_only=True)
class StateDefinition(Generic[State]):
    """How events become a state. `fold` returns the next state, and may change its argument.

    Raise the `version` when `fold` or the shape of the state changes. `migrate[version]` converts
    the JSON value of a snapshot of another version. Without it, all events are folded again.
    `encode` and `decode` convert between a state and the JSON value of its snapshot.
    """

    name: str | None = None
    version: int
    initial: Any
    fold: Callable[[State, Any], State]
    immutable: bool = False
    migrate: Mapping[int, Callable[[Any], State]] = field(default_factory=dict)
    encode: Callable[[State], Any] = _unchanged
    decode: Callable[[Any], State] = _unchanged

    if TYPE_CHECKING:
        # With this union as the type of the field, code could not use `initial` as a state.
        def __init__(
            self,
            *,
            name: str | None = None,
            version: int,
            initial: Callable[[], State] | State,
            fold: Callable[[State, Any], State],
            immutable: bool = False,
            migrate: Mapping[int, Callable[[Any], State]] = ...,
            encode: Callable[[State], Any] = ...,
            decode: Callable[[Any], State] = ...,
        ) -> None: ...

    def __post_init__(self) -> None:
        if type(self.version) is not int or self.version < 1:
            raise ValueError("the version of a state is an integer from 1")
        if not isinstance(self.migrate, Mapping) or set(map(type, self.migrate)) - {int}:
            raise TypeError("migrate maps versions to functions, as in {1: convert}")
        for function in (self.fold, self.encode, self.decode, *self.migrate.values()):
            if not callable(function) or inspect.iscoroutinefunction(function):
                raise TypeError("fold, migrate, encode and decode take functions without async")


def has_own_encode(definition: StateDefinition[State]) -> bool:
    return definition.encode is not _unchanged


@dataclass(frozen=True)
class Loaded(Generic[State]):
    """The state after all events before `offset`. It is a copy, which the caller may change."""

    state: State
    offset: str
    incarnation: str | None = field(compare=False)


@dataclass(frozen=True)
class Updated(Loaded[State]):
    """The state after an update, and the `events` that it has stored.

    For a `duplicate`, the key was stored before, and `events` are those of that time.
    They are empty if they are discarded, or if the server cannot name them.
    """

    events: list[Any]
    duplicate: bool

"""Calls the `initial` and the `fold` of a definition."""

from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from dataclasses import dataclass
from inspect import iscoroutinefunction
from types import CoroutineType
from typing import Any, Generic

from .._messages import content_to_json, from_json
from .definition import State, StateDefinition
from .initial import detaching, is_factory
from .values import Copies, copy_of

NO_RESULT = "fold has returned nothing: return the state for each event"


@dataclass(slots=True)
class Folded(Generic[State]):
    state: State
    # Since the state was loaded from a snapshot or from `initial`.
    event_count: int = 0
    # Once the handle keeps a mutable state, the application gets only these.
    copies: Copies[State] | None = None

    def for_application(self) -> State:
        return self.copies.new() if self.copies else self.state


class NoResult(TypeError):
    """A function of a definition has turned a state into `None`, as a missing `return` does."""


class FoldFailure(Exception):
    """Carries the error of `fold` to the code that knows where the event is."""

    def __init__(self, error: Exception, index: int) -> None:
        self.error = error
        self.index = index


class Reducer(Generic[State]):
    """Belongs to one handle. Its methods run where the application's code runs."""

    def __init__(self, definition: StateDefinition[State]) -> None:
        self.definition = definition
        self.is_immutable = definition.immutable is True
        self._has_factory = is_factory(definition.initial)
        if self._has_factory and iscoroutinefunction(definition.initial):
            raise TypeError("initial takes a function without async")
        self._fold = definition.fold
        if not (self.is_immutable or self._has_factory):
            self._fold = detaching(definition.fold, definition.initial)

    def initial(self) -> Folded[State]:
        # A function can return a constant too.
        state = self._initial_value()
        return Folded(state if self.is_immutable else copy_of(state))

    def after(self, before: Folded[State], events: list[Any]) -> Folded[State]:
        state = before.for_application()
        for index, event in enumerate(events):
            had_state = state is not None
            try:
                state = self._fold(state, event)
                if isinstance(state, CoroutineType):
                    raise _asynchronous(state, "fold")
            except Exception as error:
                raise FoldFailure(error, index) from None
            if state is None and had_state:
                raise FoldFailure(NoResult(NO_RESULT), index)
        return Folded(state, before.event_count + len(events))

    def summary(self, folded: Folded[State]) -> bytes:
        """The result of the definition's `attrs`, as JSON."""
        assert self.definition.attrs
        attrs = self.definition.attrs(folded.for_application())
        if isinstance(attrs, CoroutineType):
            raise _asynchronous(attrs, "attrs")
        if not isinstance(attrs, Mapping):
            raise TypeError(f"attrs must return a dict, not {type(attrs).__name__}")
        return content_to_json(dict(attrs))

    def restored(self, convert: Callable[[Any], State], snapshot: object) -> Folded[State]:
        """`convert` is `decode`, or a function of `migrate`."""
        state = convert(snapshot)
        if isinstance(state, CoroutineType):
            raise _asynchronous(state, "decode or migrate")
        if state is None and snapshot is not None and not self._decodes_none(convert, snapshot):
            raise NoResult("decode or migrate has returned nothing: return the snapshot's state")
        return Folded(state)

    def _decodes_none(self, convert: Callable[[Any], State], snapshot: object) -> bool:
        """Whether the snapshot is what `encode` makes of an initial state of `None`."""
        if convert is not self.definition.decode or (initial := self._initial_value()) is not None:
            return False
        with suppress(Exception):
            return bool(from_json(content_to_json(self.definition.encode(initial))) == snapshot)
        return False

    def _initial_value(self) -> State:
        initial = self.definition.initial
        state: State = initial() if self._has_factory else initial
        return state


def _asynchronous(result: Coroutine[Any, Any, Any], source: str) -> TypeError:
    result.close()
    return TypeError(f"{source} has returned a coroutine: it cannot be asynchronous")

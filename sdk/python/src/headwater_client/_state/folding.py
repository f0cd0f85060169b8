"""Calls the `initial` and the `fold` of a definition."""

from dataclasses import dataclass
from inspect import iscoroutinefunction
from typing import Any, Generic

from .._errors import log
from .definition import State, StateDefinition
from .initial import detaching, is_factory
from .values import Copies, copy_of

NO_RESULT = (
    "fold has returned None for an event of %s, so the state may be wrong, and is not published "
    "as a snapshot. Let fold return the unchanged state for an event that it does not know"
)
BACK_TO_NONE = (
    "fold has returned None for an event of %s, which resets the state. If that is not intended, "
    "let fold return the unchanged state for an event that it does not know"
)

# By their code, because a program can create its definition anew for each request.
_reported_folds: set[object] = set()


@dataclass(slots=True)
class Folded(Generic[State]):
    state: State
    # Since the state was loaded from a snapshot or from `initial`.
    event_count: int = 0
    descends_from_none: bool = False
    # Once the handle keeps a mutable state, the application gets only these.
    copies: Copies[State] | None = None

    def for_application(self) -> State:
        return self.copies.new() if self.copies else self.state


class FoldFailure(Exception):
    """Carries the error of `fold` to the code that knows where the event is."""

    def __init__(self, error: Exception, index: int) -> None:
        self.error = error
        self.index = index


class Reducer(Generic[State]):
    """Belongs to one handle. Its methods run where the application's code runs."""

    def __init__(self, definition: StateDefinition[State], path: str) -> None:
        self.definition = definition
        self.is_immutable = definition.immutable is True
        self._path = path
        self._has_factory = is_factory(definition.initial)
        if self._has_factory and iscoroutinefunction(definition.initial):
            raise TypeError("initial takes a function without async")
        self._has_warned = False
        self._fold = definition.fold
        if not (self.is_immutable or self._has_factory):
            self._fold = detaching(definition.fold, definition.initial)

    def initial(self) -> Folded[State]:
        # A function can return a constant too.
        state = self._initial_value()
        return Folded(state if self.is_immutable else copy_of(state))

    def after(self, before: Folded[State], events: list[Any]) -> Folded[State]:
        state, has_returned_none = before.for_application(), False
        for index, event in enumerate(events):
            had_state = state is not None
            try:
                state = self._fold(state, event)
            except Exception as error:
                raise FoldFailure(error, index) from None
            if state is None and not has_returned_none:
                has_returned_none = self._warn_of_none(had_state)
        count = before.event_count + len(events)
        return Folded(state, count, before.descends_from_none or has_returned_none)

    def _initial_value(self) -> State:
        initial = self.definition.initial
        state: State = initial() if self._has_factory else initial
        return state

    def _warn_of_none(self, had_state: bool) -> bool:
        """False if None can be intended: the state begins as None, or has no name as in 0.7.0."""
        if self._has_warned:
            return True
        if self.definition.name and self._initial_value() is not None:
            self._has_warned = True
            log.warning(NO_RESULT, self._path)
        elif had_state:
            _warn_of_reset(self.definition.fold, self._path)
        return self._has_warned


def _warn_of_reset(fold: object, path: str) -> None:
    code = getattr(fold, "__code__", type(fold))
    if code not in _reported_folds:
        _reported_folds.add(code)
        log.warning(BACK_TO_NONE, path)

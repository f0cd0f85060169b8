"""Keeps the states of different streams from sharing parts of `initial`."""

import inspect
from collections.abc import Callable, Iterable
from dataclasses import fields, is_dataclass
from functools import partial
from typing import Any

from .definition import State
from .values import SCALARS, copy_of

# A shallow copy shows in these first members, so a large `initial` does not slow each event.
MAX_CHECKED_MEMBERS = 32


def is_factory(initial: Any) -> bool:
    """The state of a state machine can itself be a function of an event, or a bare class."""
    if isinstance(initial, type):
        if not any({"__init__", "__new__"} & vars(base).keys() for base in initial.__mro__[:-1]):
            return False
    elif not (inspect.isroutine(initial) or isinstance(initial, partial)):
        return False
    try:
        inspect.signature(initial).bind()
    except TypeError:
        return False
    except ValueError:  # `dict` has no signature.
        pass
    return True


def detaching(fold: Callable[[State, Any], State], initial: State) -> Callable[[State, Any], State]:
    """Gives `fold` copies in place of `initial` and its members.

    A fold can return `initial` or a shallow copy for one event, and change it for the next.
    """
    members = [(key, value) for key, value in _members_of(initial) if type(value) not in SCALARS]
    # Each copy shares some values, such as those of an enum.
    checked = [
        (key, value) for key, value in members[:MAX_CHECKED_MEMBERS] if copy_of(value) is not value
    ]

    def fold_detached(state: State, event: Any) -> State:
        if state is initial:
            return fold(copy_of(state), event)
        for key, value in checked:
            if _member(state, key) is value:
                return fold(_detach(state, members), event)
        return fold(state, event)

    return fold_detached


def _members_of(state: Any) -> Iterable[tuple[Any, object]]:
    if isinstance(state, dict):
        return state.items()
    if isinstance(state, list | tuple):
        return enumerate(state)
    if is_dataclass(state):
        return [(field.name, _member(state, field.name)) for field in fields(state)]
    return dict(getattr(state, "__dict__", {})).items()


def _member(state: object, key: Any) -> object:
    if isinstance(state, dict):
        return state.get(key)
    if isinstance(state, list | tuple):
        return state[key] if key in range(len(state)) else None
    return getattr(state, str(key), None)


def _detach(state: Any, members: list[tuple[Any, object]]) -> Any:
    if type(state) is not dict:
        return copy_of(state)
    state.update({key: copy_of(value) for key, value in members if state.get(key) is value})
    return state

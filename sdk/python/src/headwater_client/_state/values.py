"""Copies and compares the states of an application."""

import pickle
from collections import deque
from collections.abc import Mapping
from copy import deepcopy
from dataclasses import fields, is_dataclass
from inspect import getattr_static
from typing import Any, Generic, cast

from .definition import State

NUMBERS = (int, float)
SCALARS = (*NUMBERS, str, bool, type(None))


class Copies(Generic[State]):
    """Copies a state that no longer changes, and pickles it only once."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._pickled = b""

    def new(self) -> State:
        """`pickle` is several times as fast as `deepcopy`, but refuses local classes."""
        if type(self._state) in SCALARS:
            return self._state
        try:
            self._pickled = self._pickled or pickle.dumps(self._state)
            return cast(State, pickle.loads(self._pickled))
        except Exception:
            return deepcopy(self._state)


def copy_of(state: State) -> State:
    return Copies(state).new()


def is_same(one: Any, other: Any) -> bool:
    """Stricter than `==`, for which a `Counter` equals a `dict`, and an `IntEnum` its number."""
    kind = type(one)
    if one is other:
        return True
    if kind is not type(other):
        return kind in NUMBERS and type(other) in NUMBERS and bool(one == other)
    if kind in SCALARS:
        return bool(one == other)
    if isinstance(one, set | frozenset):
        return _typed(one) == _typed(other)
    if isinstance(one, Mapping):
        return _typed(one) == _typed(other) and all(is_same(one[key], other[key]) for key in one)
    if isinstance(one, list | tuple | deque):
        return len(one) == len(other) and all(map(is_same, one, other))
    if is_dataclass(one) or getattr_static(kind, "__eq__") is object.__eq__:
        return is_same(_attributes(one), _attributes(other))
    return bool(one == other)


def _typed(keys: Any) -> set[tuple[type, object]]:
    return {(type(key), key) for key in keys}


def _attributes(instance: Any) -> object:
    if is_dataclass(instance):
        return [getattr(instance, field.name) for field in fields(instance)]
    # The arguments and attributes of a copy, including those in slots.
    return instance.__reduce_ex__(pickle.DEFAULT_PROTOCOL)[1:3]

"""What `decide` may return, and how often it is asked."""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import is_dataclass
from itertools import islice
from typing import Any

from .._http.retries import backoff
from .._runtime import Runtime
from .definition import State

Decide = Callable[[State], Sequence[object] | Awaitable[Sequence[object]]]

MAX_ATTEMPTS = 100
FIRST_DELAY_SECONDS = 0.02


def conflict_delays() -> Iterator[float]:
    return islice(backoff(FIRST_DELAY_SECONDS), MAX_ATTEMPTS - 1)


async def decided_events(runtime: Runtime, decide: Decide[State], state: State) -> list[object]:
    decision: Any = await runtime.call(decide, state) or []
    if _is_one_event(decision):
        raise TypeError(f"decide returns a list of events, not one {type(decision).__name__}")
    # A generator is code of the application.
    return decision if isinstance(decision, list) else await runtime.call(list, decision)


def _is_one_event(decision: object) -> bool:
    """Whether iterating would take an event apart: into keys, letters or a model's fields."""
    if isinstance(decision, str):
        return len(decision) > 1
    if not isinstance(decision, Iterable) and not hasattr(decision, "__getitem__"):
        return is_dataclass(decision)
    module = getattr(getattr(decision, "__iter__", None), "__module__", None) or ""
    return isinstance(decision, Mapping | bytes | bytearray) or module.startswith("pydantic.")

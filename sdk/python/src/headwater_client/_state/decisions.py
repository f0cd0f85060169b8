"""What `decide` may return."""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import is_dataclass
from typing import Any, TypeVar

from .._endpoint import Endpoint
from .._runtime import Runtime
from .definition import State
from .folding import Folded

Decide = Callable[[State], Sequence[object] | Awaitable[Sequence[object]]]
# A tuple with the state of each handle.
States = TypeVar("States")
EventsForAll = Sequence[Sequence[object]]
DecideAll = Callable[[States], EventsForAll | Awaitable[EventsForAll]]
BlockingDecideAll = Callable[[States], EventsForAll]


async def decided_events(runtime: Runtime, decide: Decide[State], state: State) -> list[object]:
    decision: Any = await runtime.call(decide, state) or []
    if _is_one_event(decision):
        raise TypeError(f"decide returns a list of events, not one {type(decision).__name__}")
    # A generator is code of the application.
    return decision if isinstance(decision, list) else await runtime.call(list, decision)


async def decided_for_all(
    endpoints: list[Endpoint], decide: DecideAll[Any], states: list[Folded[Any]]
) -> list[list[object]]:
    """Events for each stream, or no list at all. The server checks only streams that get one."""
    call = endpoints[0].session.runtime.call
    lists: Any = await call(lambda: decide(tuple(map(Folded.for_application, states)))) or []
    are_lists = _is_list(lists) and all(map(_is_list, lists))
    if not are_lists or len(lists) not in (0, len(endpoints)):
        raise TypeError(f"decide returns a list of events for each of {len(endpoints)} handles")
    if not any(lists):
        return []
    for endpoint, events in zip(endpoints, lists, strict=True):
        if not events:
            rule = "return events for each stream or for none"
            raise ValueError(f"decide has returned no event for {endpoint.address.path}: {rule}")
    return list(map(list, lists))


def _is_list(value: object) -> bool:
    return isinstance(value, list | tuple)


def _is_one_event(decision: object) -> bool:
    """Whether iterating would take an event apart: into keys, letters or a model's fields."""
    if isinstance(decision, str):
        return len(decision) > 1
    if not isinstance(decision, Iterable) and not hasattr(decision, "__getitem__"):
        return is_dataclass(decision)
    module = getattr(getattr(decision, "__iter__", None), "__module__", None) or ""
    return isinstance(decision, Mapping | bytes | bytearray) or module.startswith("pydantic.")

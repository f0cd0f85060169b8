"""The loader of a state handle: it continues from a kept state, and reads versioned snapshots."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from functools import reduce
from typing import TYPE_CHECKING, Any, Generic

from .._errors import HeadwaterError
from .._http.retries import Retries
from .._read.bootstrap import OpenBootstrap
from .definition import State, StateDefinition
from .initial import detaching
from .loader import Loader
from .snapshots import SNAPSHOT_TYPE, Publisher, snapshot_of
from .values import copy_of

if TYPE_CHECKING:
    from .._stream import AsyncStream


@dataclass(frozen=True)
class Kept(Generic[State]):
    """Operations and threads share it, so the application gets only copies of the state."""

    state: State
    offset: str
    incarnation: str | None
    publisher: Publisher[State]


class VersionedLoader(Loader[State]):
    def __init__(
        self,
        stream: "AsyncStream",
        definition: StateDefinition[State],
        kept: Kept[State] | None,
        retries: Retries,
        remember: Callable[[Kept[State]], None],
    ) -> None:
        if kept:
            stream = stream.with_incarnation(kept.incarnation)
        super().__init__(stream, detaching(definition.fold, definition.initial), retries)
        self._definition = definition
        self._remember = remember
        self.kept = kept
        if kept:
            self.state = kept.state
            self.offset = kept.offset
            self._publisher = kept.publisher

    def keep(self) -> Kept[State]:
        """Gives the handle the present state. Further events are folded into a copy."""
        incarnation = self.stream._operation_pin().incarnation
        self.kept = Kept(self.state, self.offset, incarnation, self._publisher)
        self._remember(self.kept)
        return self.kept

    async def catch_up(self) -> None:
        await (super().catch_up() if self.kept else self.load())

    def state_after(self, events: list[Any]) -> State:
        if self.kept and self.state is self.kept.state:
            return reduce(self._fold, events, copy_of(self.state))
        return super().state_after(events)

    def _initial_state(self) -> State:
        return copy_of(self._definition.initial)

    async def _begin(self, start: OpenBootstrap) -> bool:
        visible = await snapshot_of(self.stream, start)
        rule = start.headers.get("Stream-Retention")
        self._publisher = Publisher(self.stream, self._definition, visible, rule)
        if start.snapshot is None:
            self.state = await self.call(self._initial_state)
        elif convert := self._conversion_of(visible.version):
            self.state = await self.call(convert, _parse(start.snapshot))
        elif "Stream-Retained-Offset" in start.headers:
            # Also at offset 0: a snapshot from `/ds` can hold a template that no event has.
            raise _unusable(visible.version, self._definition.version)
        else:
            return False
        return True

    def _conversion_of(self, version: int | None) -> Callable[[Any], State] | None:
        if version == self._definition.version:
            return self._definition.decode
        return None if version is None else self._definition.migrate.get(version)


def _parse(snapshot: bytes) -> Any:
    try:
        return json.loads(snapshot)
    except ValueError as error:
        advice = "raise the version of the state, without an entry in migrate, to replace it"
        raise ValueError(f"the snapshot is not JSON: {advice}") from error


def _unusable(found: int | None, wanted: int) -> HeadwaterError:
    advice = f"add migrate={{{found}: convert}} to the definition, or run code of version {found}"
    if found is None:
        advice = f"let the proxy pass on {SNAPSHOT_TYPE}"
    version = "an unknown version" if found is None else f"version {found}"
    cause = f"its snapshot has {version}, and the events before it are discarded"
    detail = f"version {wanted} of the state cannot be loaded: {cause}; {advice}"
    return HeadwaterError(detail, 410, "OFFSET_TRIMMED")

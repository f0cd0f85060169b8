"""The loader of a state handle: it continues from a kept state, and reads versioned snapshots."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Generic

from .._endpoint import Endpoint
from .._errors import HeadwaterError
from .._http.retries import Retries
from .._read.bootstrap import OpenBootstrap
from .definition import State
from .fold_errors import with_position
from .folding import Folded, FoldFailure, Reducer
from .labels import Label, describe_foreign, label_of
from .loader import BEGINNING, Loader
from .snapshots import SNAPSHOT_TYPE, Publisher, conversion_of, snapshot_of
from .values import Copies


@dataclass(frozen=True)
class Kept(Generic[State]):
    """Operations and threads share it."""

    folded: Folded[State]
    offset: str
    incarnation: str | None
    publisher: Publisher[State]


class VersionedLoader(Loader, Generic[State]):
    folded: Folded[State]

    def __init__(
        self,
        endpoint: Endpoint,
        reducer: Reducer[State],
        kept: Kept[State] | None,
        retries: Retries,
        remember: Callable[[Kept[State]], None],
    ) -> None:
        super().__init__(endpoint.pinned(kept.incarnation) if kept else endpoint, retries)
        self._reducer = reducer
        self._definition = reducer.definition
        self._remember = remember
        self.has_snapshot = False
        self._publisher = kept.publisher if kept else None
        if kept:
            self.folded = kept.folded
            self.offset = kept.offset

    @property
    def must_load(self) -> bool:
        return not self._publisher or self._publisher.is_superseded

    def keep(self) -> Kept[State]:
        """Gives the handle the present state."""
        assert self._publisher
        self._guard_state()
        kept = Kept(self.folded, self.offset, self.endpoint.incarnation, self._publisher)
        self._remember(kept)
        return kept

    async def catch_up(self) -> None:
        await (self.load() if self.must_load else super().catch_up())

    async def reset(self) -> None:
        self.folded = await self.call(self._reducer.initial)

    async def assume_empty(self) -> None:
        """Sets the state of a stream that does not exist yet."""
        await self.reset()
        self._guard_state()
        self.offset = BEGINNING

    async def after_new(self, events: list[Any]) -> Folded[State]:
        """The state after events that are not stored yet."""
        try:
            return await self.call(self._reducer.after, self.folded, events)
        except FoldFailure as failure:
            error = failure.error
        raise error

    def _guard_state(self) -> None:
        if not self._reducer.is_immutable:
            self.folded.copies = self.folded.copies or Copies(self.folded.state)

    async def _fold_stored(self, events: list[Any]) -> None:
        try:
            self.folded = await self.call(self._reducer.after, self.folded, events)
            return
        except FoldFailure as failure:
            # pytest also matches notes, which the tests of a definition of 0.7.0 do not expect.
            has_name = bool(self._definition.name)
            error = await with_position(failure, self.endpoint, self.offset, adds_note=has_name)
        raise error

    async def _begin(self, start: OpenBootstrap) -> bool:
        visible = await snapshot_of(self.endpoint, start)
        rule = start.headers.get("Stream-Retention")
        self._publisher = Publisher(self.endpoint, self._definition, visible, rule)
        self.has_snapshot = start.snapshot is not None
        # Even at offset 0: a snapshot from `/ds` can hold a template that no event has.
        has_history = "Stream-Retained-Offset" not in start.headers
        if start.snapshot is None:
            await self.reset()
        elif convert := self._conversion_of(visible.label, has_history):
            self.folded = Folded(await self.call(convert, _parse(start.snapshot)))
        elif has_history:
            return False
        else:
            raise _unusable(visible.label, label_of(self._definition))
        return True

    def _conversion_of(
        self, found: Label | None, has_history: bool
    ) -> Callable[[Any], State] | None:
        """If only one of the two has a name, the snapshot may be another state's."""
        own = label_of(self._definition)
        if not found or found.is_foreign_to(own) or (found.name != own.name and has_history):
            return None
        return conversion_of(self._definition, found)


def _parse(snapshot: bytes) -> Any:
    try:
        return json.loads(snapshot)
    except ValueError as error:
        advice = "raise the version of the state, without an entry in migrate, to replace it"
        raise ValueError(f"the snapshot is not JSON: {advice}") from error


def _unusable(found: Label | None, own: Label) -> HeadwaterError:
    if found is None:
        cause = "its snapshot has an unknown version"
        advice = f"let the proxy pass on {SNAPSHOT_TYPE}"
    elif found.is_foreign_to(own):
        cause = describe_foreign(found, own)
        advice = "a second state of a stream needs all its events"
    else:
        version = found.version
        cause = f"its snapshot has version {version}"
        advice = f"add migrate={{{version}: convert}} to the definition, "
        advice += f"or run code of version {version}"
    cause += ", and the events before it are discarded"
    detail = f"version {own.version} of the state cannot be loaded: {cause}; {advice}"
    return HeadwaterError(detail, 410, "OFFSET_TRIMMED")

"""Folds one incarnation of a stream into a state, from a kept state or from a snapshot."""

import json
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from typing import Any, Generic

from .._address import BEGINNING
from .._endpoint import Endpoint
from .._errors import HeadwaterError, history_lost, ignoring, naming_stream
from .._http.retries import Retries
from .._read.bootstrap import OpenBootstrap
from .._read.reader import Reader
from .._results import Batch
from .definition import State
from .fold_errors import with_position
from .folding import Folded, FoldFailure, Reducer
from .labels import Label, describe_foreign, label_of
from .snapshots import SNAPSHOT_TYPE, Publisher, conversion_of, snapshot_of
from .values import Copies


@dataclass(frozen=True)
class Kept(Generic[State]):
    """Operations and threads share it."""

    folded: Folded[State]
    offset: str
    incarnation: str | None
    publisher: Publisher[State]


class Loader(Generic[State]):
    """Belongs to one operation."""

    folded: Folded[State]

    def __init__(
        self,
        endpoint: Endpoint,
        reducer: Reducer[State],
        kept: Kept[State] | None,
        retries: Retries,
        remember: Callable[[Kept[State]], None],
    ) -> None:
        self._has_given_pin = endpoint.pin is not None
        self.endpoint = endpoint.pinned(kept.incarnation if kept else None)
        self.retries = retries
        self.offset = kept.offset if kept else "-1"
        self.has_snapshot = False
        self._call = endpoint.session.runtime.call
        self._reducer = reducer
        self._definition = reducer.definition
        self._remember = remember
        self._publisher = kept.publisher if kept else None
        if kept:
            self.folded = kept.folded

    @property
    def has_state(self) -> bool:
        return self._publisher is not None

    @property
    def must_load(self) -> bool:
        return not self._publisher or self._publisher.is_superseded

    def can_restart_after(self, error: HeadwaterError) -> bool:
        """Whether the stream is only redacted, and the application has set no incarnation."""
        return bool(error._redacted_incarnation) and not self._has_given_pin

    def after_redaction(self, error: HeadwaterError) -> "Loader[State]":
        """A loader without a state, for the stream as it is now."""
        unpinned = self.endpoint._replace(pin=None)
        loader = Loader(unpinned, self._reducer, None, self.retries, self._remember)
        loader.endpoint = unpinned.pinned(error._redacted_incarnation)
        return loader

    def keep(self) -> Kept[State]:
        """Gives the handle the present state."""
        assert self._publisher
        self._guard(self.folded)
        kept = Kept(self.folded, self.offset, self.endpoint.incarnation, self._publisher)
        self._remember(kept)
        return kept

    async def load(self) -> None:
        retry = self.endpoint.session.retry_read
        if await retry(self._bootstrap, self.retries):
            return
        try:
            await self._reset()
            await self._read()
        except HeadwaterError as error:
            # The trim may have followed a new snapshot that can be restored.
            if error.code != "OFFSET_TRIMMED" or not await retry(self._bootstrap, self.retries):
                raise

    async def catch_up(self) -> None:
        if not self.must_load:
            with ignoring("OFFSET_TRIMMED"):
                return await self._read()
        await self.load()

    def reader(self) -> Reader:
        return self.endpoint.gapless_reader({"offset": self.offset}, self.retries)

    async def apply(self, batch: Batch) -> None:
        if batch.messages:
            await self._fold_stored(batch.messages)
        self.offset = batch.offset

    async def assume_empty(self) -> None:
        """Sets the state of a stream that does not exist yet."""
        await self._reset()
        self._guard(self.folded)

    async def after_new(self, events: list[Any]) -> Folded[State]:
        """The state after events that are not stored yet."""
        try:
            return await self._call(self._reducer.after, self.folded, events)
        except FoldFailure as failure:
            error = failure.error
        raise error

    async def summary_of(self, folded: Folded[State]) -> bytes:
        """The attributes for a state, as JSON. It is empty if the definition has no `attrs`."""
        if self._definition.attrs is None:
            return b""
        self._guard(folded)
        return await self._call(self._reducer.summary, folded)

    async def _reset(self) -> None:
        self.folded = await self._call(self._reducer.initial)
        self.offset = BEGINNING

    def _guard(self, folded: Folded[State]) -> None:
        if not self._reducer.is_immutable:
            folded.copies = folded.copies or Copies(folded.state)

    async def _fold_stored(self, events: list[Any]) -> None:
        """Folds the events that begin at `offset`."""
        try:
            self.folded = await self._call(self._reducer.after, self.folded, events)
            return
        except FoldFailure as failure:
            error = await with_position(failure, self.endpoint, self.offset)
        raise error

    async def _read(self) -> None:
        with closing(self.reader()) as reader:
            while True:
                await self.apply(batch := await reader.next_batch())
                if batch.up_to_date or batch.closed:
                    return

    async def _bootstrap(self, retried_until: float) -> bool:
        """One attempt. False if the snapshot is declined."""
        source = self.endpoint.session, self.endpoint.address, self.endpoint.operation_pin()
        opening = OpenBootstrap.open(*source, skip_gaps=True, retried_until=retried_until)
        with closing(await opening) as start:
            if start.gap:
                raise history_lost(
                    self.endpoint.address.full_name, start.gap.to_offset, may_skip=False
                )
            if not await self._begin(start):
                return False
            self.offset = start.position
            # A cut begins a new bootstrap, since a newer snapshot may have replaced the rest.
            while events := await start.next_in_response():
                await self._fold_stored(events)
                self.offset = start.position
            self.offset = start.offset
            return True

    async def _begin(self, start: OpenBootstrap) -> bool:
        """Sets the state before the bootstrap's events. False if it declines the snapshot."""
        visible = await snapshot_of(self.endpoint, start)
        rule = start.headers.get("Stream-Retention")
        self._publisher = Publisher(self.endpoint, self._definition, visible, rule)
        self.has_snapshot = start.snapshot is not None
        # Even at offset 0: a snapshot from `/ds` can hold a template that no event has.
        has_history = "Stream-Retained-Offset" not in start.headers
        found = visible.label
        if start.snapshot is None:
            await self._reset()
        elif found and (convert := self._conversion_of(found, has_history)):
            value = _parse(start.snapshot, found)
            self.folded = await self._call(self._reducer.restored, convert, value)
        elif has_history:
            return False
        else:
            error = _unusable(found, label_of(self._definition))
            raise naming_stream(error, self.endpoint.address.full_name)
        return True

    def _conversion_of(self, found: Label, has_history: bool) -> Callable[[Any], State] | None:
        """A handle's snapshot without a name may be another state's, so the events come first.

        One of version 0 is the application's own, and can be a seed or a repair.
        """
        is_doubtful = has_history and not found.name and found.version != 0
        if is_doubtful or found.is_foreign_to(label_of(self._definition)):
            return None
        return conversion_of(self._definition, found)


def _parse(snapshot: bytes, label: Label) -> Any:
    try:
        # For bytes, `json` would also take binary data for UTF-16 or UTF-32.
        return json.loads(snapshot.decode("utf-8-sig"))
    except ValueError as error:
        if label.version == 0:
            return snapshot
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

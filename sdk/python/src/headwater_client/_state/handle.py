"""The state of a stream: load, update and follow."""

from collections.abc import AsyncGenerator, Callable
from contextlib import closing
from typing import TYPE_CHECKING, Generic

from .._errors import HeadwaterError, ignoring, log
from .._http.retries import Retries
from .command import Command
from .decisions import Decide
from .definition import Loaded, State, StateDefinition, Updated
from .turns import Turns
from .values import copy_of
from .versioned_loader import Kept, VersionedLoader

if TYPE_CHECKING:
    from .._stream import AsyncStream


class AsyncStateHandle(Generic[State]):
    """The state of a stream, from `AsyncStream.state`. It remembers the newest that it has seen."""

    def __init__(
        self,
        stream: "AsyncStream",
        definition: StateDefinition[State],
        snapshots: bool,
        on_error: Callable[[Exception], object] | None,
    ) -> None:
        if not isinstance(definition, StateDefinition):
            raise TypeError("state takes a StateDefinition(version=..., initial=..., fold=...)")
        self._stream = stream
        self._session = stream._session
        self._definition = definition
        self._snapshots = snapshots
        self._on_error = on_error
        self._kept: Kept[State] | None = None

    async def load(self) -> Loaded[State]:
        """The current state. Raises `OFFSET_TRIMMED` if events are missing from it."""
        loader = await self._catch_up(self._session.single)
        return await self._result(loader.keep())

    async def update(self, decide: Decide[State], *, key: str | None = None) -> Updated[State]:
        """Appends the events that `decide` returns for the state. It refuses by `[]` or by raising.

        Decides again if another writer came first. Concurrent updates take turns.
        A later update with the same idempotency `key` stores nothing, and is never refused.
        """
        async with self._session.part(Turns).take(self):
            command = self._command(self._kept, decide, key)
            try:
                outcome = await command.run()
            except HeadwaterError as error:
                if command.may_be_stored or not self._can_start_anew(error):
                    raise
                command = self._command(None, decide, key)
                outcome = await command.run()
            kept = command.loader.keep()
        loaded = await self._result(kept)
        return Updated(loaded.state, loaded.offset, loaded.incarnation, *outcome)

    async def follow(
        self, *, retry_for: float | None = None
    ) -> AsyncGenerator[Loaded[State], None]:
        """The current state, and the state after each batch of events, until the stream is closed.

        Raises `STREAM_REPLACED` if the stream is created again meanwhile.
        `retry_for` limits the seconds of retries after a failure.
        """
        retries = self._session.following(retry_for)
        loader = await self._catch_up(retries)
        while True:
            yield await self._result(loader.keep())
            with closing(loader.reader()) as reader, ignoring("OFFSET_TRIMMED"):
                while True:
                    await loader.apply(batch := await reader.next_batch())
                    if batch.messages:
                        yield await self._result(loader.keep(), batch.up_to_date)
                    if batch.closed:
                        return
            await loader.load()

    def _command(
        self, kept: Kept[State] | None, decide: Decide[State], key: str | None
    ) -> Command[State]:
        loader = self._loader(kept, self._session.single)
        return Command(loader, decide, key, self._protect_from_rule)

    def _loader(self, kept: Kept[State] | None, retries: Retries) -> VersionedLoader[State]:
        return VersionedLoader(self._stream, self._definition, kept, retries, self._remember)

    async def _catch_up(self, retries: Retries) -> VersionedLoader[State]:
        loader = self._loader(self._kept, retries)
        try:
            await loader.catch_up()
        except HeadwaterError as error:
            if not self._can_start_anew(error):
                raise
            loader = self._loader(None, retries)
            await loader.load()
        return loader

    def _can_start_anew(self, error: HeadwaterError) -> bool:
        return error.code == "STREAM_REPLACED" and not self._stream._pin

    def _remember(self, new: Kept[State]) -> None:
        """Keeps a state, unless another operation has come further."""
        old = self._kept
        if not old or old.incarnation != new.incarnation or int(new.offset) >= int(old.offset):
            self._kept = new

    async def _result(self, kept: Kept[State], is_up_to_date: bool = True) -> Loaded[State]:
        if self._snapshots and is_up_to_date:
            await self._protect_from_rule(kept)
            try:
                await kept.publisher.publish_if_due(kept.state, kept.offset)
            except Exception as error:
                await self._report(error)
        state = await self._session.runtime.call(copy_of, kept.state)
        return Loaded(state, kept.offset, kept.incarnation)

    async def _protect_from_rule(self, kept: Kept[State]) -> None:
        if self._snapshots:
            try:
                await kept.publisher.protect_from_rule()
            except Exception as error:
                await self._report(error)

    async def _report(self, error: Exception) -> None:
        path = self._stream._address.path
        if not self._on_error:
            log.warning("the snapshot of %s is not published: %s", path, error)
            return
        try:
            await self._session.runtime.call(self._on_error, error)
        except Exception:
            log.exception("on_error has failed for the snapshot of %s", path)

"""The state of a stream: load, update and follow."""

import time
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, aclosing, closing
from copy import copy
from functools import partial
from typing import Any, Generic

from .._endpoint import Endpoint
from .._errors import HeadwaterError, ignoring, log
from .._http.retries import Retries, is_temporary
from .._leases import checked_lease
from .._pin import repeat_if_redacted
from .command import Command, Decision
from .decisions import Decide, decided_events
from .definition import Loaded, State, StateDefinition, Updated
from .folding import Folded, Reducer
from .labels import describe_foreign, label_of
from .loader import Kept, Loader
from .options import Options
from .participant import Participant
from .turns import Turns


class AsyncStateHandle(Generic[State]):
    """The state of a stream, from `AsyncStream.state`. It remembers the newest that it has seen."""

    def __init__(
        self, endpoint: Endpoint, definition: StateDefinition[State], options: Options
    ) -> None:
        """@private"""
        if not isinstance(definition, StateDefinition):
            raise TypeError("state takes a StateDefinition(name=, version=, initial=, fold=)")
        self._endpoint = endpoint
        self._session = endpoint.session
        self._reducer = Reducer(definition)
        self._options = options
        self._has_reported_foreign = False
        self._kept: Kept[State] | None = None
        self._original: AsyncStateHandle[State] | None = None

    def with_lease(self, lease: str | None) -> "AsyncStateHandle[State]":
        """A handle whose updates raise `FENCED` once the lease has ended.

        `StateHandle.with_lease` describes the arguments and errors.
        """
        address = self._endpoint.address._replace(lease=checked_lease(lease))
        leased = copy(self)
        leased._endpoint = self._endpoint._replace(address=address)
        leased._original, leased._kept = self._owner, None
        return leased

    @property
    def _owner(self) -> "AsyncStateHandle[State]":
        """The handle that remembers the state, and publishes its snapshots."""
        return self._original or self

    async def load(self) -> Loaded[State]:
        """Returns the current state. A handle that remembers a state reads only the later events.

        Raises:
            HeadwaterError: `STREAM_NOT_FOUND`, or `OFFSET_TRIMMED` if events are discarded and no
                usable snapshot covers them.
            Exception: What `fold` raises, with a note that names the stream and the offset.
        """
        loader = await self._catch_up(self._session.single)
        return await self._result(loader.keep())

    async def update(self, decide: Decide[State], *, key: str | None = None) -> Updated[State]:
        """Appends the events that `decide` returns for the current state.

        Updates through one handle run one at a time, on each event loop. A handle that updates in a
        tight loop can starve other writers, so let an import return many events at once.

        ```python
        count = StateDefinition(name="count", version=1, initial=0, fold=lambda n, _: n + 1)
        handle = stream.state(count)
        updated = await handle.update(lambda n: [{"amount": 5}] if n < 10 else [], key="item-2")
        print(updated.state, updated.events)  # 2 [{'amount': 5}]
        ```

        `StateHandle.update` describes the arguments and errors.
        """

        async def decision(states: list[Folded[State]]) -> list[list[object]]:
            events = await decided_events(
                self._session.runtime, lambda kept: decide(kept.for_application()), states[0]
            )
            return [events] if events else []

        return (await run_command([self], decision, key))[0]

    async def follow(
        self, *, retry_for: float | None = None
    ) -> AsyncGenerator[Loaded[State], None]:
        """Yields the current state and each new one, until the stream is closed.

        ```python
        count = StateDefinition(name="count", version=1, initial=0, fold=lambda n, _: n + 1)
        async for loaded in stream.state(count).follow():
            print(loaded.state)  # 1
            break
        ```

        `StateHandle.follow` describes the arguments and errors.
        """
        retries = self._session.following(retry_for)
        loader = await self._catch_up(retries)
        while True:
            try:
                async with aclosing(self._states_from(loader)) as states:
                    async for loaded in states:
                        yield loaded
                return
            except HeadwaterError as error:
                if not loader.can_restart_after(error):
                    raise
                loader = loader.after_redaction(error)

    async def _states_from(self, loader: Loader[State]) -> AsyncGenerator[Loaded[State], None]:
        if not loader.has_state:
            await loader.load()
        yield await self._result(loader.keep())
        while True:
            with closing(loader.reader()) as reader, ignoring("OFFSET_TRIMMED"):
                while not loader.must_load:
                    await loader.apply(batch := await reader.next_batch())
                    if batch.messages:
                        yield await self._result(loader.keep(), batch.up_to_date)
                    if batch.closed:
                        return
            yielded_at = loader.offset
            await loader.load()
            if loader.offset != yielded_at:
                yield await self._result(loader.keep())

    def _participant(self, retries: Retries) -> Participant[State]:
        new_loader = partial(self._loader, retries=retries)
        return Participant(self._endpoint, self._owner._kept, new_loader, self._options)

    async def _loaded_after(self, participant: Participant[State]) -> Loaded[State]:
        loader = participant.loader
        if participant.is_missing:
            return Loaded(loader.folded.state, loader.offset, None)
        return await self._result(loader.keep())

    def _loader(self, kept: Kept[State] | None, retries: Retries) -> Loader[State]:
        owner = self._owner
        return Loader(owner._endpoint, self._reducer, kept, retries, owner._remember)

    async def _catch_up(self, retries: Retries) -> Loader[State]:
        loader = self._loader(self._owner._kept, retries)
        try:
            await loader.catch_up()
        except HeadwaterError as error:
            if not self._can_start_anew(error):
                raise
            return await repeat_if_redacted(partial(self._load_anew, retries))
        return loader

    async def _load_anew(self, retries: Retries) -> Loader[State]:
        loader = self._loader(None, retries)
        await loader.load()
        return loader

    def _can_start_anew(self, error: HeadwaterError) -> bool:
        return error.code == "STREAM_REPLACED" and not self._endpoint.pin

    def _remember(self, new: Kept[State]) -> None:
        """Keeps a state, unless another operation has come further."""
        old = self._kept
        if not old or old.incarnation != new.incarnation or int(new.offset) >= int(old.offset):
            self._kept = new

    async def _result(self, kept: Kept[State], is_up_to_date: bool = True) -> Loaded[State]:
        if self._options.snapshots and is_up_to_date:
            try:
                await kept.publisher.try_to_protect()
            except Exception as error:
                await self._report(error)
            try:
                await kept.publisher.publish_if_due(
                    kept.folded, kept.offset, self._options.snapshot_every
                )
            except Exception as error:
                await self._report(error)
            await self._owner._report_foreign_snapshot(kept)
        state = await self._session.runtime.call(kept.folded.for_application)
        return Loaded(state, kept.offset, kept.incarnation)

    async def _report_foreign_snapshot(self, kept: Kept[State]) -> None:
        if (found := kept.publisher.foreign_label) and not self._has_reported_foreign:
            self._has_reported_foreign = True
            cause = describe_foreign(found, label_of(self._reducer.definition))
            await self._report(ValueError(f"{cause}: only one state of a stream can publish"))

    async def _report(self, error: Exception) -> None:
        path = self._endpoint.address.path
        if not self._options.on_error:
            log.warning("the snapshot of %s is not published: %s", path, error)
            return
        try:
            await self._session.runtime.call(self._options.on_error, error)
        except Exception:
            log.exception("on_error has failed for the snapshot of %s", path)


async def run_command(
    handles: list[AsyncStateHandle[Any]], decide: Decision, key: str | None
) -> list[Updated[Any]]:
    """Runs a command when it has the turn of each handle. The handles are those of one client."""
    called_at = time.monotonic()
    turns = handles[0]._session.part(Turns)
    async with AsyncExitStack() as taken:
        # All commands take their turns in one order, so that none waits in a circle.
        ordered = sorted((handle._owner for handle in handles), key=id)
        outages = [await taken.enter_async_context(turns.take(handle)) for handle in ordered]
        retries = min(outage.retries_for(called_at) for outage in outages)
        participants = [handle._participant(retries) for handle in handles]
        command = Command(participants, decide, key)
        try:
            outcome = await command.run()
        except HeadwaterError as error:
            if is_temporary(error) and error is not command.refusal:
                for outage in outages:
                    outage.note(error)
            raise
        if any(outcome.events) and not outcome.duplicate:
            for outage in outages:
                outage.end()
    results = []
    for handle, participant, events in zip(handles, participants, outcome.events, strict=True):
        loaded = await handle._loaded_after(participant)
        results.append(
            Updated(loaded.state, loaded.offset, loaded.incarnation, events, outcome.duplicate)
        )
    return results

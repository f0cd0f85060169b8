"""One update of a state handle on one incarnation."""

from collections.abc import Awaitable, Callable
from typing import Any, Generic, NamedTuple

from .._errors import Conflict, HeadwaterError
from .._messages import JSON, decode, media_type
from .._results import Appended
from .._write.append import Append
from .._write.create import CreateOptions, create_if_missing
from .._write.producers import named_producer
from .._write.shared_appends import store
from .decisions import Decide, conflict_delays, decided_events
from .definition import State
from .folding import Folded
from .loader import BEGINNING
from .stored_keys import KeyLookup, Records, events_of
from .versioned_loader import Kept, VersionedLoader


class Outcome(NamedTuple):
    events: list[Any]
    duplicate: bool = False
    has_stream: bool = True


class Command(Generic[State]):
    """Leaves the state after its events in the loader. A step returns None to decide again."""

    def __init__(
        self,
        loader: VersionedLoader[State],
        decide: Decide[State],
        key: str | None,
        before_append: Callable[[Kept[State]], Awaitable[None]],
    ) -> None:
        self.may_be_stored = False
        # What `decide` or `fold` has raised. It can be the error of a request for another stream.
        self.refusal: Exception | None = None
        self.loader = loader
        self._endpoint = loader.endpoint
        self._session = loader.endpoint.session
        self._is_json = media_type(loader.endpoint.content_type) == JSON
        self._decide = decide
        self._key = key
        self._producer = None if key is None else named_producer(key)
        self._before_append = before_append
        self._delays = conflict_delays()
        # Whether the state was read after the update began.
        self._is_current = False

    async def run(self) -> Outcome:
        # The read shows that this caller may see the state.
        if self.loader.must_load or self._session.credential_varies:
            await self._catch_up()
        return await self._attempt_until_settled()

    async def run_on_missing_stream(self, options: CreateOptions) -> Outcome:
        """Creates the stream only if there are events to store."""
        await self.loader.assume_empty()
        try:
            decision = await self._decision()
        except Exception as error:
            self.refusal = error
            raise
        if not decision:
            return Outcome([], has_stream=False)
        await create_if_missing(self._endpoint, options, self.loader.retries)
        # Another writer may have come first, and the bucket may have given the stream a rule.
        await self._catch_up()
        is_empty = self.loader.offset == BEGINNING and not self.loader.has_snapshot
        if is_empty and (outcome := await self._store(*decision)):
            return outcome
        return await self._attempt_until_settled()

    async def _attempt_until_settled(self) -> Outcome:
        while (outcome := await self._attempt()) is None:
            pass
        return outcome

    async def _attempt(self) -> Outcome | None:
        try:
            decision = await self._decision()
        except Exception as error:
            self.refusal = error
            return await self._refuse(error)
        return await (self._store(*decision) if decision else self._refuse(None))

    async def _decision(self) -> tuple[Append, Folded[State]] | None:
        """The events are folded first: one that `fold` refuses would stop every reader."""
        events = await decided_events(
            self._session.runtime,
            lambda kept: self._decide(kept.for_application()),
            self.loader.folded,
        )
        if not events:
            return None
        append = self._endpoint.new_append(events)
        append.expect_offset = self.loader.offset
        append.producer = self._producer
        return append, await self.loader.after_new(self._events_in(append))

    async def _store(self, append: Append, next_state: Folded[State]) -> Outcome | None:
        await self._before_append(self.loader.keep())
        try:
            appended = await store(self._session, append, self.loader.retries)
        except Conflict:
            if (delay := next(self._delays, None)) is None:
                raise
            # A kept state that is out of date is no sign of a race.
            await self._session.scheduler.sleep(delay if self._is_current else 0)
            await self._catch_up()
            return None
        except HeadwaterError as error:
            self.may_be_stored = append.attempts > 1
            # A closed stream also refuses a stored key.
            if error.code == "STREAM_CLOSED":
                return await self._refuse(error)
            raise
        self.may_be_stored = True
        return await self._advance(append, appended, next_state)

    async def _advance(
        self, append: Append, appended: Appended, next_state: Folded[State]
    ) -> Outcome:
        if appended.duplicate and self._key is not None:
            return await self._repeat(Records(append.first_record, append.next_record))
        end = int(self.loader.offset) + append.size + self._is_json * len(append.messages)
        if int(appended.offset) == end:
            self.loader.folded = next_state
            self.loader.offset = appended.offset
        else:
            # The answer to a retry has the tail, which can be behind the events of others.
            await self._catch_up()
        return Outcome(self._events_in(append))

    async def _refuse(self, error: Exception | None) -> Outcome | None:
        if not self._is_current and not self.may_be_stored:
            decided_at = self.loader.offset
            await self._catch_up()
            if self.loader.offset != decided_at:
                return None
        if self._key is not None and (records := await KeyLookup(self.loader, self._key).find()):
            return await self._repeat(records)
        if error is not None:
            raise error
        return Outcome([])

    async def _repeat(self, records: Records) -> Outcome:
        self.may_be_stored = True
        await self._catch_up()
        return Outcome(await events_of(self._endpoint, records), duplicate=True)

    async def _catch_up(self) -> None:
        await self.loader.catch_up()
        self.loader.keep()
        self._is_current = True

    def _events_in(self, append: Append) -> list[Any]:
        """New objects, as a reader gets them."""
        return decode(append.messages, self._is_json)

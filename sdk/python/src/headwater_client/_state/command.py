"""One update of a state handle on one incarnation."""

from collections.abc import Awaitable, Callable
from typing import Any, Generic, NamedTuple

from .._errors import Conflict, HeadwaterError
from .._messages import JSON, decode, media_type
from .._results import Appended
from .._write.append import Append
from .._write.producers import named_producer
from .._write.shared_appends import store
from .decisions import Decide, conflict_delays, decided_events
from .definition import State
from .stored_keys import Records, events_of, find_key
from .values import copy_of
from .versioned_loader import Kept, VersionedLoader


class Outcome(NamedTuple):
    events: list[Any]
    duplicate: bool = False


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
        self.loader = loader
        self._stream = loader.stream
        self._session = loader.stream._session
        self._is_json = media_type(loader.stream._content_type) == JSON
        self._decide = decide
        self._key = key
        self._before_append = before_append
        self._delays = conflict_delays()
        # Whether the state was read after the update began.
        self._is_current = False

    async def run(self) -> Outcome:
        if not self.loader.kept:
            await self._catch_up()
        while (outcome := await self._attempt()) is None:
            pass
        return outcome

    async def _attempt(self) -> Outcome | None:
        try:
            decision = await self._decision()
        except Exception as error:
            return await self._refuse(error)
        return await (self._store(*decision) if decision else self._refuse(None))

    async def _decision(self) -> tuple[Append, State] | None:
        """The events are folded first: one that `fold` refuses would stop every reader."""
        events = await decided_events(
            self._session.runtime, lambda state: self._decide(copy_of(state)), self.loader.state
        )
        if not events:
            return None
        append = self._stream._new_append(events)
        append.expect_offset = self.loader.offset
        append.producer = None if self._key is None else named_producer(self._key)
        return append, await self.loader.call(self.loader.state_after, self._events_in(append))

    async def _store(self, append: Append, next_state: State) -> Outcome | None:
        await self._before_append(self.loader.keep())
        try:
            appended = await store(self._session, append)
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

    async def _advance(self, append: Append, appended: Appended, next_state: State) -> Outcome:
        if appended.duplicate and self._key is not None:
            return await self._repeat(Records(append.first_record, append.next_record))
        end = int(self.loader.offset) + append.size + self._is_json * len(append.messages)
        if int(appended.offset) == end:
            self.loader.state = next_state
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
        if records := await find_key(self.loader, self._key):
            return await self._repeat(records)
        if error is not None:
            raise error
        return Outcome([])

    async def _repeat(self, records: Records) -> Outcome:
        self.may_be_stored = True
        await self._catch_up()
        return Outcome(await events_of(self._stream, records), duplicate=True)

    async def _catch_up(self) -> None:
        await self.loader.catch_up()
        self.loader.keep()
        self._is_current = True

    def _events_in(self, append: Append) -> list[Any]:
        """New objects, as a reader gets them."""
        return decode(append.messages, self._is_json)

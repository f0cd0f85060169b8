"""One update of one or several streams: decide, append on a condition, repeat after a conflict."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from typing import Any, NamedTuple, TypeVar

from .._errors import STREAM_ENDED, Conflict, HeadwaterError
from .._http.retries import is_temporary
from .._write.atomic import store_atomically
from .._write.producers import named_producer
from .folding import Folded
from .participant import Participant, Proposal
from .stored_keys import KeyLookup, Records, events_of

T = TypeVar("T")
# Returns events for each stream, or no list at all.
Decision = Callable[[list[Folded[Any]]], Awaitable[list[list[object]]]]

MAX_ATTEMPTS = 1000
# It divides `MAX_ATTEMPTS`, so that a stored key never ends in a `Conflict`.
CONFLICTS_PER_LOOKUP = 10
# The last of so many refusals holds, although the streams keep changing.
MAX_REFUSALS = 3


class Outcome(NamedTuple):
    # A list for each stream.
    events: list[list[Any]]
    duplicate: bool = False


class Command:
    """The first participant keeps the key. A step returns None to decide again."""

    def __init__(
        self, participants: list[Participant[Any]], decide: Decision, key: str | None
    ) -> None:
        # What `decide` or `fold` has raised. It can be the error of a request for another stream.
        self.refusal: Exception | None = None
        self._participants = participants
        self._first = participants[0]
        self._is_atomic = len(participants) > 1
        self._decide = decide
        self._key = key
        self._producer = None if key is None else named_producer(key)
        self._conflicts = 0
        self._refusals = 0

    async def run(self) -> Outcome:
        await _all_in_order(each.begin() for each in self._participants)
        while (outcome := await self._attempt()) is None:
            pass
        return outcome

    async def _attempt(self) -> Outcome | None:
        try:
            proposals = await self._propose()
        except Exception as error:
            self.refusal = error
            return None if await self._is_refusal_outdated() else await self._refuse(error)
        if not proposals:
            return None if await self._is_refusal_outdated() else await self._refuse(None)
        if any(
            await _all_in_order(each.create() for each in self._participants if each.is_missing)
        ):
            return None
        return await self._store(proposals)

    async def _propose(self) -> list[Proposal]:
        lists = await self._decide([each.loader.folded for each in self._participants])
        pairs = zip(self._participants, lists, strict=False)
        return [await participant.propose(events) for participant, events in pairs]

    async def _is_refusal_outdated(self) -> bool:
        """A kept state can be old, and the states of several streams are from several moments."""
        if self._first.is_current and not self._is_atomic:
            return False
        self._refusals += 1
        return self._refusals < MAX_REFUSALS and await self._reload()

    async def _is_replaced(self) -> bool:
        """With `--conceal`, a missing permission looks like a missing stream."""
        self._conflicts += 1
        return self._conflicts < MAX_ATTEMPTS and await self._reload()

    async def _reload(self) -> bool:
        """Returns whether a state has changed."""
        return any(await _all_in_order(each.reload() for each in self._participants))

    async def _store(self, proposals: list[Proposal]) -> Outcome | None:
        try:
            await _all_in_order(each.protect_from_rule() for each in self._participants)
        except HeadwaterError as error:
            if is_temporary(error):
                raise
            is_outdated = error.code in STREAM_ENDED and await self._is_replaced()
            return None if is_outdated else await self._refuse(error)
        appends = [proposal.append for proposal in proposals]
        first = appends[0]
        first.producer = self._producer
        loader = self._first.loader
        try:
            results = await store_atomically(loader.endpoint.session, appends, loader.retries)
        except HeadwaterError as error:
            return await self._after_failure(error, was_retried=first.attempts > 1)
        if results[0].duplicate and self._key is not None:
            return await self._repeat(Records(first.first_record, first.next_record))
        await _all_in_order(
            participant.advance(proposal, result.offset)
            for participant, proposal, result in zip(
                self._participants, proposals, results, strict=True
            )
        )
        return Outcome(list(map(Participant.events_in, self._participants, appends)))

    async def _after_failure(self, error: HeadwaterError, was_retried: bool) -> Outcome | None:
        if error.code == "ATOMIC_REPETITION":
            return await self._repeat(await self._find_key() or Records(None, None))
        # A closed stream also refuses a stored key.
        if error.code == "STREAM_CLOSED":
            is_outdated = not was_retried and await self._is_refusal_outdated()
            return None if is_outdated else await self._refuse(error)
        is_conflict = isinstance(error, Conflict)
        has_ended = any(each.can_start_anew_after(error) for each in self._participants)
        # After a retry, the stream that has ended may have stored the events. A single stream that
        # is only redacted would have reported the repetition.
        may_be_stored = was_retried and (self._is_atomic or not error._redacted_incarnation)
        if not is_conflict and (may_be_stored or not has_ended):
            raise error
        self._conflicts += 1
        # The server reports the conflict of a later stream before the repetition of the key.
        is_lookup_due = was_retried or self._conflicts % CONFLICTS_PER_LOOKUP == 0
        if is_conflict and self._is_atomic and is_lookup_due and (found := await self._find_key()):
            return await self._repeat(found)
        if self._conflicts >= MAX_ATTEMPTS:
            raise error
        await self._reload()
        return None

    async def _refuse(self, error: Exception | None) -> Outcome:
        if records := await self._find_key(must_know=True):
            return await self._repeat(records)
        if error is not None:
            raise error
        return Outcome([[] for _ in self._participants])

    async def _find_key(self, must_know: bool = False) -> Records | None:
        if self._key is None or self._first.is_missing:
            return None
        return await KeyLookup(self._first.loader, self._key).find(must_know)

    async def _repeat(self, records: Records) -> Outcome:
        """Only the stream with the key knows where the events of the first time are."""
        await _all_in_order(each.catch_up() for each in self._participants)
        events = await events_of(self._first.loader.endpoint, records)
        return Outcome([events, *([] for _ in self._participants[1:])], duplicate=True)


async def _all_in_order(steps: Iterable[Coroutine[Any, Any, T]]) -> list[T]:
    """Runs the steps side by side to their ends. Raises the error of the first in the list."""
    coroutines = list(steps)
    if len(coroutines) <= 1:
        return [await coroutine for coroutine in coroutines]
    tasks = list(map(asyncio.create_task, coroutines))
    await asyncio.gather(*tasks, return_exceptions=True)
    return [task.result() for task in tasks]

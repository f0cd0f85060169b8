"""One stream of a command: the state that `decide` sees, and the state after the events."""

from collections.abc import Callable
from typing import Any, Generic, NamedTuple

from .._address import BEGINNING
from .._endpoint import Endpoint
from .._errors import HeadwaterError, history_lost
from .._messages import JSON, decode, media_type, size_of
from .._write.append import Append
from .._write.create import create_if_missing
from .definition import State
from .folding import Folded
from .loader import Kept, Loader
from .options import Options


class Proposal(NamedTuple):
    """Events that are folded, but not stored yet."""

    append: Append
    next_state: Folded[Any]


class Participant(Generic[State]):
    """Leaves each newer state in its loader."""

    def __init__(
        self,
        endpoint: Endpoint,
        kept: Kept[State] | None,
        new_loader: Callable[[Kept[State] | None], Loader[State]],
        options: Options,
    ) -> None:
        self.loader = new_loader(kept)
        # Whether the state was read after the command began.
        self.is_current = False
        # Whether the state is the initial one of a stream that the command may create.
        self.is_missing = False
        self._endpoint = endpoint
        self._is_json = media_type(endpoint.content_type) == JSON
        self._new_loader = new_loader
        self._creation = options.create
        self._has_snapshots = options.snapshots

    async def begin(self) -> None:
        # The read shows that this caller may see the state.
        if self.loader.must_load or self._endpoint.session.credential_varies:
            await self.reload()

    async def reload(self) -> bool:
        """Loads the stream that has the name now, and returns whether the state has changed."""
        before = self._position()
        try:
            await self._read_to_tail()
        except HeadwaterError as error:
            if not self.can_start_anew_after(error):
                raise
            await self._start_anew(error)
        return self._position() != before

    async def catch_up(self) -> None:
        """Reads to the tail of the same stream."""
        while not self.is_missing:
            try:
                return await self._read_to_tail()
            except HeadwaterError as error:
                if not self.loader.can_restart_after(error):
                    raise
                self.loader = self.loader.after_redaction(error)

    def can_start_anew_after(self, error: HeadwaterError) -> bool:
        if error.code == "STREAM_NOT_FOUND":
            return self._creation is not None and not self._endpoint.incarnation
        return error.code == "STREAM_REPLACED" and not self._endpoint.pin

    async def create(self) -> bool:
        """Creates a missing stream, and returns whether another writer has come first."""
        await create_if_missing(self._for_writes(), self._creation or {}, self.loader.retries)
        # The bucket may have given the stream a rule.
        await self._read_to_tail()
        return self.loader.offset != BEGINNING or self.loader.has_snapshot

    async def propose(self, events: list[object]) -> Proposal:
        """The events are folded first: one that `fold` refuses would stop every reader."""
        append = self._for_writes().new_append(events)
        append.expect_offset = self.loader.offset
        next_state = await self.loader.after_new(self.events_in(append))
        append.attrs = await self.loader.summary_of(next_state)
        return Proposal(append, next_state)

    async def protect_from_rule(self) -> None:
        """Raises if a retention rule could discard the events that the command appends."""
        publisher = self.loader.keep().publisher
        await publisher.protect_from_rule(self.loader.retries)
        # A handle with snapshots makes the stream loadable again.
        if not self._has_snapshots and (offset := publisher.discarded_offset):
            raise history_lost(self.loader.endpoint.address.full_name, offset, may_skip=False)

    async def advance(self, proposal: Proposal, offset: str) -> None:
        """Goes on behind stored events. `offset` is that of the response."""
        append = proposal.append
        end = int(self.loader.offset) + size_of(append.messages, self._is_json)
        if int(offset) == end:
            self.loader.folded = proposal.next_state
            self.loader.offset = offset
            self.loader.keep()
        else:
            # The answer to a retry has the tail, which can be behind the events of others.
            await self.catch_up()

    def events_in(self, append: Append) -> list[Any]:
        """New objects, as a reader gets them."""
        return decode(append.messages, self._is_json)

    def _for_writes(self) -> Endpoint:
        """The loader's stream, with the lease of the handle."""
        return self.loader.endpoint._replace(address=self._endpoint.address)

    def _position(self) -> tuple[str, str | None]:
        return self.loader.offset, self.loader.endpoint.incarnation

    async def _read_to_tail(self) -> None:
        await self.loader.catch_up()
        self.loader.keep()
        self.is_current = True
        self.is_missing = False

    async def _start_anew(self, error: HeadwaterError) -> None:
        self.loader = self._new_loader(None)
        if error.code == "STREAM_REPLACED":
            return await self._read_to_tail()
        await self.loader.assume_empty()
        self.is_current = True
        self.is_missing = True

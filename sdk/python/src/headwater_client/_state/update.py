"""`Stream.update`: reads a state, decides, and appends if the stream is unchanged."""

from collections.abc import Callable
from copy import deepcopy
from typing import Any, Generic

from .._endpoint import Endpoint
from .._errors import Conflict, HeadwaterError, log
from .._read.bootstrap import OpenBootstrap
from .._write.producers import named_producer
from .._write.shared_appends import store
from .decisions import Decide, conflict_delays, decided_events
from .definition import State
from .loader import Loader
from .stored_keys import LookupBesideReads

# An error would break the programs whose state is None.
NONE_AS_STATE = (
    "None is taken as the state of %s: restore has returned it, and the events before the snapshot "
    "are discarded. If the snapshot is outdated, let restore convert it or raise"
)
NO_RESULTS = (
    "restore and fold have returned only None for %s, so both run again. If they fill an object of "
    "their own, restore has to reset it, or events count twice. Let them return the state"
)


class Update(Loader, Generic[State]):
    state: State

    def __init__(
        self,
        endpoint: Endpoint,
        initial: State,
        fold: Callable[[State, Any], State],
        restore: Callable[[bytes], State | None] | None,
    ) -> None:
        super().__init__(endpoint, endpoint.session.single)
        self._session = endpoint.session
        self._fold = fold
        self._initial = initial
        self._restore: Callable[[bytes], Any] | None = restore
        self._has_history = False
        self._has_fold_result = False

    async def run(self, decide: Decide[State], key: str | None) -> State:
        await self.load()
        delays = conflict_delays()
        while True:
            try:
                events = await decided_events(self._session.runtime, decide, self.state)
            except Exception as error:
                return await self._refuse(key, error)
            if not events:
                return await self._refuse(key, None)
            try:
                return await self._append(events, key)
            except Conflict:
                if (delay := next(delays, None)) is None:
                    raise
            await self._session.scheduler.sleep(delay)
            await self.catch_up()

    async def load(self) -> None:
        if not self._restore:
            return await self._fold_history("-1")
        await super().load()
        if self._is_always_none():
            log.warning(NO_RESULTS, self.endpoint.address.path)
            await super().load()

    async def reset(self) -> None:
        self.state = await self.call(deepcopy, self._initial)

    async def _fold_stored(self, events: list[Any]) -> None:
        self.state = await self.call(self._state_after, events)

    def _state_after(self, events: list[Any]) -> State:
        state = self.state
        for event in events:
            state = self._fold(state, event)
            self._has_fold_result |= state is not None
        return state

    async def _fold_history(self, beginning: str) -> None:
        await super()._fold_history(beginning)
        self._has_history = True

    def _is_always_none(self) -> bool:
        """Whether the history has shown that `restore` did not mean to decline."""
        return self._has_history and not self._has_fold_result and self.state is None

    async def _append(self, events: list[object], key: str | None) -> State:
        append = self.endpoint.new_append(events)
        append.expect_offset = self.offset
        append.producer = None if key is None else named_producer(key)
        try:
            await store(self._session, append)
        except HeadwaterError as error:
            # A closed stream also refuses a stored key.
            if error.code == "STREAM_CLOSED":
                return await self._refuse(key, error)
            raise
        # With a repeated key, the stream has other events than these.
        await self.catch_up()
        return self.state

    async def _refuse(self, key: str | None, error: Exception | None) -> State:
        if key is not None and await LookupBesideReads(self, key).find():
            await self.catch_up()
        elif error is not None:
            raise error
        return self.state

    async def _begin(self, start: OpenBootstrap) -> bool:
        """None from `restore` declines the snapshot, or is the state. The history settles both."""
        if start.snapshot is None or not self._restore:
            await self.reset()
            return True
        is_always_none = self._is_always_none()
        self.state = await self.call(self._restore, start.snapshot)
        if self.state is not None or is_always_none or start.snapshot.strip() in (b"", b"null"):
            return True
        if not start.is_trimmed:
            return False
        log.warning(NONE_AS_STATE, self.endpoint.address.path)
        return True

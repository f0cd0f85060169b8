"""`Stream.update`: reads a state, decides, and appends if the stream is unchanged."""

from collections.abc import Callable
from copy import deepcopy
from typing import TYPE_CHECKING, Any

from .._errors import Conflict, HeadwaterError, log
from .._read.bootstrap import OpenBootstrap
from .decisions import Decide, conflict_delays, decided_events
from .definition import State
from .loader import Loader
from .stored_keys import find_key

if TYPE_CHECKING:
    from .._stream import AsyncStream

# An error would break the programs whose state is None.
NONE_AS_STATE = (
    "None is taken as the state of %s: restore has returned it, and the events before the snapshot "
    "are discarded. If the snapshot is outdated, let restore convert it or raise"
)
NO_RESULTS = (
    "restore and fold have returned only None for %s, so both run again. If they fill an object of "
    "their own, restore has to reset it, or events count twice. Let them return the state"
)


class Update(Loader[State]):
    def __init__(
        self,
        stream: "AsyncStream",
        initial: State,
        fold: Callable[[State, Any], State],
        restore: Callable[[bytes], State | None] | None,
    ) -> None:
        super().__init__(stream, fold, stream._session.single)
        self._session = stream._session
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
            log.warning(NO_RESULTS, self.stream._address.path)
            await super().load()

    def state_after(self, events: list[Any]) -> State:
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
        try:
            await self.stream.append(*events, expect_offset=self.offset, key=key)
        except HeadwaterError as error:
            # A closed stream also refuses a stored key.
            if error.code == "STREAM_CLOSED":
                return await self._refuse(key, error)
            raise
        # With a repeated key, the stream has other events than these.
        await self.catch_up()
        return self.state

    async def _refuse(self, key: str | None, error: Exception | None) -> State:
        if await find_key(self, key):
            await self.catch_up()
        elif error is not None:
            raise error
        return self.state

    def _initial_state(self) -> State:
        return deepcopy(self._initial)

    async def _begin(self, start: OpenBootstrap) -> bool:
        """None from `restore` declines the snapshot, or is the state. The history settles both."""
        if start.snapshot is None or not self._restore:
            self.state = await self.call(self._initial_state)
            return True
        is_always_none = self._is_always_none()
        self.state = await self.call(self._restore, start.snapshot)
        if self.state is not None or is_always_none or start.snapshot.strip() in (b"", b"null"):
            return True
        if not start.is_trimmed:
            return False
        log.warning(NONE_AS_STATE, self.stream._address.path)
        return True

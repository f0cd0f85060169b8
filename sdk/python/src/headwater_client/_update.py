"""Reads a state, decides, and appends on the condition that the stream is unchanged."""

from collections.abc import Awaitable, Callable, Sequence
from copy import deepcopy
from functools import reduce
from itertools import islice
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from ._errors import Conflict, ignoring
from ._retries import backoff

if TYPE_CHECKING:
    from ._stream import AsyncStream

State = TypeVar("State")
Decide = Callable[[State], Sequence[object] | Awaitable[Sequence[object]]]

MAX_ATTEMPTS = 100
FIRST_DELAY_SECONDS = 0.02


class Update(Generic[State]):
    def __init__(
        self,
        stream: "AsyncStream",
        initial: State,
        fold: Callable[[State, Any], State],
        restore: Callable[[bytes], State] | None,
    ) -> None:
        self._stream = stream.with_incarnation()
        self._session = stream._session
        self._call = stream._session.runtime.call
        self._initial = initial
        self._fold = fold
        self._restore = restore

    async def run(self, decide: Decide[State], key: str | None) -> State:
        state, offset = await self._load()
        delays = islice(backoff(FIRST_DELAY_SECONDS), MAX_ATTEMPTS - 1)
        while messages := await self._call(decide, state):
            try:
                await self._stream.append(*messages, expect_offset=offset, key=key)
                # With a repeated key, the stream has other messages than these.
                return (await self._catch_up(state, offset))[0]
            except Conflict:
                if (delay := next(delays, None)) is None:
                    raise
            await self._session.scheduler.sleep(delay)
            state, offset = await self._catch_up(state, offset)
        return state

    async def _load(self) -> tuple[State, str]:
        if not (restore := self._restore):
            return await self._read(await self._call(deepcopy, self._initial), "-1")
        return await self._session.retry(lambda: self._bootstrap(restore))

    async def _catch_up(self, state: State, offset: str) -> tuple[State, str]:
        with ignoring("OFFSET_TRIMMED"):
            return await self._read(state, offset)
        return await self._load()

    async def _read(self, state: State, offset: str) -> tuple[State, str]:
        async for batch in self._stream.read(offset):
            state = await self._call(reduce, self._fold, batch.messages, state)
            offset = batch.offset
        return state, offset

    async def _bootstrap(self, restore: Callable[[bytes], State]) -> tuple[State, str]:
        start = await self._stream._open_bootstrap(skip_gaps=False)
        try:
            if start.snapshot is None:
                state = await self._call(deepcopy, self._initial)
            else:
                state = await self._call(restore, start.snapshot)
            # A cut begins a new bootstrap, since a newer snapshot may have replaced the rest.
            while messages := await start.next_in_response():
                state = await self._call(reduce, self._fold, messages, state)
            return state, start.offset
        finally:
            start.close()

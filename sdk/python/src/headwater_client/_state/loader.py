"""Folds one incarnation of a stream into a state."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import closing
from functools import reduce
from typing import TYPE_CHECKING, Any, Generic

from .._errors import HeadwaterError, ignoring
from .._http.retries import Retries
from .._read.bootstrap import OpenBootstrap
from .._read.bootstrap_reader import BootstrapReader
from .._read.reader import Reader
from .._results import Batch
from .definition import State

if TYPE_CHECKING:
    from .._stream import AsyncStream

# Unlike `-1`, it can also be read below a snapshot at offset 0 that was published on `/ds`.
BEGINNING = f"{0:020}"


class Loader(ABC, Generic[State]):
    """Belongs to one operation. A subclass says what a snapshot means."""

    state: State

    def __init__(
        self, stream: "AsyncStream", fold: Callable[[State, Any], State], retries: Retries
    ) -> None:
        self.stream = stream.with_incarnation()
        self.offset = "-1"
        self.call = stream._session.runtime.call
        self._fold = fold
        self._retries = retries

    async def load(self) -> None:
        retry = self.stream._session.retry
        if await retry(self._bootstrap, self._retries):
            return
        try:
            await self._fold_history(BEGINNING)
        except HeadwaterError as error:
            # The trim may have followed a new snapshot that can be restored.
            if error.code != "OFFSET_TRIMMED" or not await retry(self._bootstrap, self._retries):
                raise

    async def catch_up(self) -> None:
        with ignoring("OFFSET_TRIMMED"):
            return await self._read()
        await self.load()

    def reader(self) -> Reader | BootstrapReader:
        return self.stream._reader({"offset": self.offset}, self._retries, skip_gaps=False)

    async def apply(self, batch: Batch) -> None:
        if batch.messages:
            self.state = await self.call(self.state_after, batch.messages)
        self.offset = batch.offset

    def state_after(self, events: list[Any]) -> State:
        return reduce(self._fold, events, self.state)

    @abstractmethod
    def _initial_state(self) -> State: ...

    @abstractmethod
    async def _begin(self, start: OpenBootstrap) -> bool:
        """Sets the state before the bootstrap's events. False if it declines the snapshot."""

    async def _bootstrap(self) -> bool:
        """One attempt. False if the snapshot is declined."""
        with closing(await self.stream._open_bootstrap(skip_gaps=False)) as start:
            if not await self._begin(start):
                return False
            # A cut begins a new bootstrap, since a newer snapshot may have replaced the rest.
            while events := await start.next_in_response():
                self.state = await self.call(self.state_after, events)
            self.offset = start.offset
            return True

    async def _fold_history(self, beginning: str) -> None:
        self.state = await self.call(self._initial_state)
        self.offset = beginning
        await self._read()

    async def _read(self) -> None:
        with closing(self.reader()) as reader:
            while True:
                await self.apply(batch := await reader.next_batch())
                if batch.up_to_date or batch.closed:
                    return

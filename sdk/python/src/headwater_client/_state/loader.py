"""Folds one incarnation of a stream into a state."""

from abc import ABC, abstractmethod
from contextlib import closing
from typing import Any

from .._endpoint import Endpoint
from .._errors import HeadwaterError, ignoring
from .._http.retries import Retries
from .._read.bootstrap import OpenBootstrap
from .._read.reader import Reader
from .._results import Batch

# Unlike `-1`, it can also be read below a snapshot at offset 0 that was published on `/ds`.
BEGINNING = f"{0:020}"


class Loader(ABC):
    """Belongs to one operation. A subclass has the state, and says what a snapshot means."""

    def __init__(self, endpoint: Endpoint, retries: Retries) -> None:
        self.endpoint = endpoint.pinned()
        self.retries = retries
        self.offset = "-1"
        self.call = endpoint.session.runtime.call

    async def load(self) -> None:
        retry = self.endpoint.session.retry
        if await retry(self._bootstrap, self.retries):
            return
        try:
            await self._fold_history(BEGINNING)
        except HeadwaterError as error:
            # The trim may have followed a new snapshot that can be restored.
            if error.code != "OFFSET_TRIMMED" or not await retry(self._bootstrap, self.retries):
                raise

    async def catch_up(self) -> None:
        with ignoring("OFFSET_TRIMMED"):
            return await self._read()
        await self.load()

    def reader(self) -> Reader:
        return self.endpoint.gapless_reader({"offset": self.offset}, self.retries)

    async def apply(self, batch: Batch) -> None:
        if batch.messages:
            await self._fold_stored(batch.messages)
        self.offset = batch.offset

    @abstractmethod
    async def reset(self) -> None:
        """Sets the initial state."""

    @abstractmethod
    async def _fold_stored(self, events: list[Any]) -> None:
        """Folds the events that begin at `offset`."""

    @abstractmethod
    async def _begin(self, start: OpenBootstrap) -> bool:
        """Sets the state before the bootstrap's events. False if it declines the snapshot."""

    async def _bootstrap(self) -> bool:
        """One attempt. False if the snapshot is declined."""
        source = self.endpoint.session, self.endpoint.address, self.endpoint.operation_pin()
        with closing(await OpenBootstrap.open(*source, skip_gaps=False)) as start:
            if not await self._begin(start):
                return False
            self.offset = start.position
            # A cut begins a new bootstrap, since a newer snapshot may have replaced the rest.
            while events := await start.next_in_response():
                await self._fold_stored(events)
                self.offset = start.position
            self.offset = start.offset
            return True

    async def _fold_history(self, beginning: str) -> None:
        await self.reset()
        self.offset = beginning
        await self._read()

    async def _read(self) -> None:
        with closing(self.reader()) as reader:
            while True:
                await self.apply(batch := await reader.next_batch())
                if batch.up_to_date or batch.closed:
                    return

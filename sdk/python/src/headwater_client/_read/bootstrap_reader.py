"""Reads a stream from its snapshot: at the start, and whenever the position was discarded."""

from contextlib import suppress
from dataclasses import replace
from typing import Any

from .._address import Address
from .._errors import HeadwaterError, history_lost, ignoring
from .._http import OpenResponse
from .._http.retries import Retries, is_temporary
from .._pin import Pin
from .._results import Batch, Gap
from .._scheduler import Scheduler
from .._session import Session
from .bootstrap import OpenBootstrap
from .reader import OLDEST, Reader, skips_gaps


class BootstrapReader:
    """Yields the batches of a bootstrap as they arrive, and then those of a `Reader`."""

    def __init__(
        self,
        session: Session,
        address: Address,
        pin: Pin,
        start: dict[str, str],
        retries: Retries,
        *,
        skip_gaps: bool | None,
        opened: OpenResponse | None = None,
    ) -> None:
        """`opened` is the response to a bootstrap, which takes the place of the first request."""
        self._session = session
        self._address = address
        self._pin = pin
        self._retries = retries
        self._skip_gaps = skips_gaps(start, skip_gaps)
        self._offset = start.get("offset", "-1")
        self._bootstrap: OpenBootstrap | None = None
        self._scheduler: Scheduler | None = None
        self._opened = opened
        needs_snapshot = opened or start.get("offset") in ("-1", OLDEST)
        self._reader = None if needs_snapshot else self._reader_at(start)

    async def next_batch(self) -> Batch:
        batch = await self._from_bootstrap() or await self._from_reader() or await self._begin()
        self._offset = batch.offset
        return batch

    def close(self) -> None:
        if self._bootstrap:
            self._bootstrap.close()
        if self._reader:
            self._reader.close()
        self._bootstrap = self._reader = None

    async def _begin(self) -> Batch:
        """The batch with the snapshot."""
        bootstrap = await self._session.retry_read(self._open, self._retries)
        self._bootstrap, self._scheduler = bootstrap, self._session.scheduler
        gap = self._missed_part_of(bootstrap.gap)
        if gap and not self._skip_gaps:
            raise history_lost(self._address.full_name, gap.to_offset)
        batch = self._batch_of(bootstrap, bootstrap.take_received())
        return replace(batch, snapshot=bootstrap.snapshot, gap=gap)

    async def _open(self, retried_until: float) -> OpenBootstrap:
        source = self._session, self._address, self._pin
        if opened := self._opened:
            self._opened = None
            with suppress(HeadwaterError):
                return await OpenBootstrap.of_response(*source, skip_gaps=True, response=opened)
        return await OpenBootstrap.open(*source, skip_gaps=True, retried_until=retried_until)

    async def _from_bootstrap(self) -> Batch | None:
        """None once the response has ended or was cut. A `Reader` then continues."""
        if not (bootstrap := self._bootstrap):
            return None
        # After a fork, the response is the parent's.
        if self._scheduler is self._session.scheduler:
            try:
                if messages := await bootstrap.next_in_response():
                    return self._batch_of(bootstrap, messages)
            except HeadwaterError as error:
                if not is_temporary(error):
                    raise
            bootstrap.close()
        self._bootstrap = None
        self._reader = self._reader_at({"offset": self._offset})
        return None

    async def _from_reader(self) -> Batch | None:
        """None if a bootstrap has to begin."""
        if not self._reader:
            return None
        with ignoring("OFFSET_TRIMMED"):
            return await self._reader.next_batch()
        self.close()
        return None

    def _reader_at(self, start: dict[str, str]) -> Reader:
        return Reader(
            self._session, self._address, self._pin, start, self._retries, skip_gaps=False
        )

    def _missed_part_of(self, gap: Gap | None) -> Gap | None:
        if gap and self._offset.isdecimal():
            return replace(gap, from_offset=f"{int(self._offset):020}")
        return gap

    @staticmethod
    def _batch_of(bootstrap: OpenBootstrap, messages: list[Any]) -> Batch:
        up_to_date = bootstrap.position == bootstrap.offset
        closed = up_to_date and bootstrap.closed
        return Batch(messages, bootstrap.position, up_to_date, closed, bootstrap.incarnation)

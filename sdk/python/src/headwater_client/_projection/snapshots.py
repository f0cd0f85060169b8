"""Requests the snapshots of several streams at once, since no shared request has them."""

import asyncio
import math
from collections import deque
from collections.abc import Callable
from contextlib import suppress

from .._errors import HeadwaterError
from .._http import OpenResponse
from .._read.bootstrap import bootstrap_request
from .._results import Batch
from .._session import Session
from .._stream import AsyncStream
from .group import Unread

MAX_SNAPSHOTS = 16
# The responses share these bytes. Fewer are requested if the last snapshots suggest more.
MAX_BYTES_AHEAD = 16 << 20
# A loop without a batch for so long may need the connections of the responses that wait.
MAX_STALL_SECONDS = 20.0


class SnapshotReads:
    def __init__(self, session: Session, stream_of: Callable[[Unread], AsyncStream]) -> None:
        self._session = session
        self._stream_of = stream_of
        # The largest snapshot since the last requests. The first one is read alone.
        self._largest_bytes = MAX_BYTES_AHEAD
        has_few_connections = (session.own_pool_size or math.inf) < 2 * MAX_SNAPSHOTS
        self._stall_seconds = 0.0 if has_few_connections else MAX_STALL_SECONDS
        self._ahead: dict[str, ReadAhead] = {}

    async def request(self, streams: list[Unread]) -> None:
        """Opens the bootstraps of the first stream, and of the next ones with a snapshot."""
        count = min(MAX_BYTES_AHEAD // self._largest_bytes, MAX_SNAPSHOTS) or 1
        self._largest_bytes = 1
        wanted = [stream for stream in streams if stream.needs_snapshot][:count]
        if len(wanted) == 1:
            return
        scheduler = self._session.scheduler
        tasks = [scheduler.spawn(self._open(each, MAX_BYTES_AHEAD // count)) for each in wanted]
        try:
            for task in tasks:
                await scheduler.join(task)
                task.result()
        finally:
            for task in tasks:
                task.cancel()

    def take(self, stream: Unread) -> OpenResponse | None:
        """The response from its first byte, unless it has failed. The caller closes it."""
        ahead = self._ahead.pop(stream.entry["stream_id"], None)
        # After a fork, the response is the parent's.
        if not ahead or ahead.loop is not asyncio.get_running_loop():
            return None
        ahead.resume()
        return ahead

    def on_batch(self, batch: Batch) -> None:
        self._largest_bytes = max(self._largest_bytes, len(batch.snapshot or b""))
        for ahead in self._ahead.values():
            ahead.renew_deadline()

    def close(self) -> None:
        while self._ahead:
            self._ahead.popitem()[1].close()

    async def _open(self, unread: Unread, max_bytes: int) -> None:
        unread.needs_snapshot = False
        stream = self._stream_of(unread)
        # The stream's own request retries or fails, after the batches of the streams before it.
        with suppress(HeadwaterError):
            response = await self._session.open(bootstrap_request(stream._address), stream._pin)
            ahead = self._ahead[unread.entry["stream_id"]] = ReadAhead(
                response, self._stall_seconds
            )
            await ahead.receive(max_bytes)


class ReadAhead(OpenResponse):
    """A response whose beginning is received before its stream's turn."""

    def __init__(self, response: OpenResponse, stall_seconds: float) -> None:
        self.status = response.status
        self.headers = response.headers
        self.loop = asyncio.get_running_loop()
        self._response = response
        self._stall_seconds = stall_seconds
        self._received: deque[bytes] = deque()
        self._is_closed = False
        self._deadline: asyncio.TimerHandle | None = None

    async def receive(self, max_bytes: int) -> None:
        """A longer response is closed at a deadline, unless `resume` comes first."""
        received_bytes = 0
        try:
            while chunk := await self._response.read():
                self._received.append(chunk)
                received_bytes += len(chunk)
                if received_bytes >= max_bytes:
                    self._deadline = self.loop.call_later(self._stall_seconds, self.close)
                    return
        finally:
            if not self._deadline:
                self.close()

    def renew_deadline(self) -> None:
        if self._deadline:
            self._deadline.cancel()
            self._deadline = self.loop.call_later(self._stall_seconds, self.close)

    def resume(self) -> None:
        if self._deadline:
            self._deadline.cancel()
            self._deadline = None

    async def read(self) -> bytes:
        """The reader of a bootstrap notices by itself if that ends early."""
        if self._received:
            return self._received.popleft()
        return b"" if self._is_closed else await self._response.read()

    def close(self) -> None:
        self.resume()
        if not self._is_closed:
            self._is_closed = True
            self._response.close()

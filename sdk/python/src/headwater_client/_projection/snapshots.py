"""Reads the snapshots of several streams at the same time, since no shared request has them."""

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress

from .._errors import HeadwaterError
from .._results import Batch
from .._session import Session
from .group import Unread

MAX_SNAPSHOTS = 16
# Fewer are read at once if the largest of the last ones suggests more than this in all.
MAX_SNAPSHOTS_BYTES = 16 << 20

# Its second argument is `retry_for`.
Follow = Callable[[Unread, float], AsyncGenerator[Batch, None]]


class SnapshotReads:
    def __init__(self, session: Session, follow: Follow) -> None:
        self._session = session
        self._follow = follow
        self._count = 1

    async def read(self, streams: list[Unread]) -> None:
        """Fills `batch` of the next streams that begin with a snapshot."""
        wanted = [stream for stream in streams if stream.needs_snapshot][: self._count]
        scheduler = self._session.scheduler
        tasks = [scheduler.spawn(self._read_first_batch(stream)) for stream in wanted]
        try:
            for task in tasks:
                await scheduler.join(task)
        finally:
            for task in tasks:
                task.cancel()
        largest = max(task.result() for task in tasks) or 1
        self._count = min(MAX_SNAPSHOTS_BYTES // largest, MAX_SNAPSHOTS) or 1

    async def _read_first_batch(self, stream: Unread) -> int:
        """Returns the size of the snapshot."""
        stream.needs_snapshot = False
        # The stream's own request retries or fails, after the batches of the streams before it.
        with suppress(HeadwaterError):
            async with aclosing(self._follow(stream, 0)) as batches:
                async for batch in batches:
                    stream.batch = stream.to_bucket_batch(batch)
                    return len(batch.snapshot or b"")
        return 0

"""Compares the feed with the positions, and yields what the application lacks."""

from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing
from dataclasses import dataclass

from .._errors import STREAM_ENDED, ignoring
from .._results import BucketBatch, Gap
from .._session import Session
from .._stream import AsyncStream
from .feed import Entry, feed_pages
from .group import GroupReads, Unread, groups
from .positions import Positions

# Lists, because the blocking client changes the thread for each item.
Batches = AsyncGenerator[list[BucketBatch], None]


@dataclass
class BucketFollower:
    session: Session
    bucket: str
    prefix: str
    positions: Positions
    deletions: bool
    bootstrap: bool
    skip_gaps: bool | None
    retry_for: float | None

    async def batches(self) -> Batches:
        retries = self.session.following(self.retry_for)
        unlisted: set[str] = set()
        async with aclosing(feed_pages(self.session, self.bucket, self.prefix, retries)) as pages:
            async for streams, begins_listing, ends_listing in pages:
                if begins_listing:
                    unlisted = self.positions.ids()
                for entry in streams:
                    unlisted.discard(entry["stream_id"])
                    if entry["status"] == "Deleted":
                        yield self._delete(entry["stream_id"])
                while ends_listing and unlisted:
                    yield self._delete(unlisted.pop())
                async with aclosing(self._catch_up(streams)) as lists:
                    async for batches in lists:
                        yield batches

    async def _catch_up(self, entries: list[Entry]) -> Batches:
        for group in groups(self._unread(entries)):
            await self.session.part(GroupReads).read(self.bucket, group)
            ready: list[BucketBatch] = []
            for stream in group:
                if stream.batch:
                    ready.append(self._advance(stream, stream.batch))
                    if stream.batch.up_to_date:
                        continue
                if ready:
                    yield ready
                    ready = []
                async with aclosing(self._read_alone(stream)) as lists:
                    async for batches in lists:
                        yield batches
            yield ready

    def _unread(self, entries: list[Entry]) -> Iterator[Unread]:
        for entry in entries:
            if entry["status"] == "Deleted":
                continue
            tail, incarnation = entry["tail_offset"], entry.get("incarnation")
            offset, replaced = self.positions.resume(entry["stream_id"], tail, incarnation)
            if not (offset == "-1" or offset.isdecimal()):
                yield Unread(entry, offset, replaced)
            elif replaced or max(int(offset), 0) != tail:
                yield Unread(entry, offset, replaced, *self._shared_start(entry, offset))

    def _shared_start(self, entry: Entry, offset: str) -> tuple[str | None, Gap | None]:
        """A shared request has no snapshots."""
        if self.bootstrap and offset == "-1" and entry.get("snapshot_offset") is not None:
            return None, None
        position, retained = max(int(offset), 0), entry.get("retained_offset", 0)
        if position >= retained:
            return offset, None
        gap = Gap(f"{position:020}", f"{retained:020}")
        return (gap.to_offset, gap) if self.skip_gaps and not self.bootstrap else (None, None)

    async def _read_alone(self, unread: Unread) -> Batches:
        entry, stream_id = unread.entry, unread.entry["stream_id"]
        stream = AsyncStream(self.session, f"{self.bucket}/{stream_id}", entry["content_type"])
        batches = stream.with_incarnation(entry.get("incarnation")).follow(
            unread.offset,
            skip_gaps=self.skip_gaps,
            bootstrap=self.bootstrap,
            retry_for=self.retry_for,
        )
        with ignoring(*STREAM_ENDED):
            async with aclosing(batches):
                async for batch in batches:
                    own = BucketBatch(**vars(batch), stream_id=stream_id, replaced=unread.replaced)
                    yield [self._advance(unread, own)]
                    if batch.up_to_date:
                        break
            return
        # The next changes have the new stream, if there is one.
        yield self._delete(stream_id)

    def _advance(self, stream: Unread, batch: BucketBatch) -> BucketBatch:
        self.positions.advance(batch.stream_id, (batch.offset, batch.incarnation))
        stream.offset, stream.replaced = batch.offset, False
        return batch

    def _delete(self, stream_id: str) -> list[BucketBatch]:
        if not (self.positions.delete(stream_id) and self.deletions):
            return []
        return [BucketBatch([], "-1", True, False, stream_id=stream_id, deleted=True)]

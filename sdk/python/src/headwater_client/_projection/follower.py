"""Compares the feed with the positions, and yields what the application lacks."""

from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import aclosing, closing
from dataclasses import dataclass

from .._address import BEGINNING
from .._errors import STREAM_ENDED, HeadwaterError, with_remark
from .._messages import is_json_type
from .._read.reader import OLDEST
from .._results import Batch, BucketBatch, Gap
from .._session import Session
from .._stream import AsyncStream
from .feed import Entry, FeedPage, feed_pages
from .group import GroupReads, Unread, groups
from .positions import Positions
from .snapshots import SnapshotReads

# Lists, because the blocking client changes the thread for each item.
Batches = AsyncGenerator[list[BucketBatch], None]

# After so many failed requests, the rest of a group is read stream by stream.
MAX_GROUP_FAILURES = 4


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
    on_caught_up: Callable[[], object] | None
    times: bool
    skip_inherited: bool

    def __post_init__(self) -> None:
        if not (self.on_caught_up is None or callable(self.on_caught_up)):
            raise TypeError("on_caught_up takes a function")
        if self.bootstrap and (self.times or self.skip_inherited):
            raise ValueError("a bootstrap has no times and no skip_inherited")
        # Streams that have a position, and that the current listing has not named yet.
        self._unlisted: set[str] = set()
        self._snapshots = SnapshotReads(self.session, self._stream_of)
        # The error of a message that Python cannot hold. It waits for the other streams' batches.
        self._unreadable: ValueError | None = None
        # A redaction has ended the read of a stream, which the next changes name again.
        self._awaits_redacted = False

    async def batches(self) -> Batches:
        retries = self.session.following(self.retry_for)
        reads = GroupReads(self.session, self.bucket, self.times)
        is_listing, has_news = False, True
        async with aclosing(feed_pages(self.session, self.bucket, self.prefix, retries)) as pages:
            async for page in pages:
                self._awaits_redacted &= is_listing
                async with aclosing(self._process(page, reads)) as lists:
                    async for batches in lists:
                        has_news |= bool(batches)
                        yield batches
                is_listing = (is_listing or page.begins_listing) and not page.ends_listing
                if self._unreadable and not is_listing:
                    raise self._unreadable
                if self.on_caught_up and has_news and not (is_listing or self._awaits_redacted):
                    has_news = False
                    await self.session.runtime.call(self.on_caught_up)

    async def _process(self, page: FeedPage, reads: GroupReads) -> Batches:
        if page.begins_listing:
            self._unlisted = self.positions.ids()
        for entry in page.streams:
            self._unlisted.discard(entry["stream_id"])
            if entry["status"] == "Deleted":
                yield self._delete(entry["stream_id"])
        while page.ends_listing and self._unlisted:
            yield self._delete(self._unlisted.pop())
        for group in groups(self._unread(page.streams)):
            with closing(self._snapshots):
                async with aclosing(self._read_group(group, reads)) as lists:
                    async for batches in lists:
                        yield batches

    async def _read_group(self, group: list[Unread], reads: GroupReads) -> Batches:
        is_read, attempts = await reads.read(group), 1
        ready: list[BucketBatch] = []
        for index, stream in enumerate(group):
            if batch := stream.batch:
                ready.append(self._advance(stream, batch))
                if batch.up_to_date:
                    continue
            if ready:
                yield ready
                ready = []
            if stream.needs_snapshot:
                await self._snapshots.request(group[index:])
            try:
                async with aclosing(self._read_alone(stream)) as lists:
                    async for batches in lists:
                        yield batches
            except ValueError as error:
                self._unreadable = self._unreadable or with_remark(error, self._place_of(stream))
            except HeadwaterError as error:
                with_remark(error, self._place_of(stream))
                raise
            # The retries of that stream have outlasted an outage.
            if not is_read and attempts < MAX_GROUP_FAILURES:
                is_read, attempts = await reads.read(group[index + 1 :]), attempts + 1
        yield ready

    def _unread(self, entries: list[Entry]) -> Iterator[Unread]:
        for entry in entries:
            if entry["status"] == "Deleted":
                continue
            offset, replaced = self.positions.resume(entry)
            if self.skip_inherited:
                offset = _after_inherited(entry, offset)
            if not (offset == "-1" or offset.isdecimal()):
                yield Unread(entry, offset, replaced)
                continue
            stream = self._with_beginning(Unread(entry, offset, replaced))
            # A stream without messages can have a snapshot.
            if replaced or stream.needs_snapshot or max(int(offset), 0) != entry["tail_offset"]:
                yield stream

    def _with_beginning(self, stream: Unread) -> Unread:
        """A shared request has no snapshots."""
        position, retained = max(int(stream.offset), 0), stream.entry.get("retained_offset", 0)
        lacks_history = stream.offset == "-1" or position < retained
        has_snapshot = stream.entry.get("snapshot_offset") is not None
        # A re-created stream that is still empty can get its snapshot before it is read.
        may_have_snapshot = has_snapshot or (stream.replaced and stream.entry["tail_offset"] == 0)
        if self.bootstrap and lacks_history and may_have_snapshot:
            stream.needs_snapshot = True
        elif position >= retained:
            stream.start = stream.offset
        elif self.skip_gaps and not self.bootstrap:
            stream.gap = Gap(f"{position:020}", f"{retained:020}")
            stream.start = stream.gap.to_offset
        return stream

    def _place_of(self, unread: Unread) -> str:
        offset = BEGINNING if unread.offset == "-1" else unread.offset
        return f"while reading {self.bucket}/{unread.entry['stream_id']} from offset {offset}"

    def _stream_of(self, unread: Unread) -> AsyncStream:
        entry, stream_id = unread.entry, unread.entry["stream_id"]
        stream = AsyncStream(self.session, f"{self.bucket}/{stream_id}", entry["content_type"])
        return stream.with_incarnation(entry.get("incarnation"))

    async def _read_alone(self, unread: Unread) -> Batches:
        reader = self._stream_of(unread)._reader(
            {"offset": unread.offset},
            self.session.following(self.retry_for),
            self.skip_gaps,
            times=self.times and is_json_type(unread.entry["content_type"]),
            bootstrap=self.bootstrap,
            opened=self._snapshots.take(unread),
        )
        try:
            while True:
                batch = await reader.next_batch()
                self._snapshots.on_batch(batch)
                if _has_only_empty_snapshot(unread, batch):
                    return
                yield [self._advance(unread, unread.to_bucket_batch(batch))]
                if batch.up_to_date or batch.closed:
                    return
        except HeadwaterError as error:
            if error.code not in STREAM_ENDED:
                raise
            is_redacted = bool(error._redacted_incarnation)
        finally:
            reader.close()
        # The next changes have the redacted stream, or the new one if there is one.
        if is_redacted:
            self._awaits_redacted = True
        else:
            yield self._delete(unread.entry["stream_id"])

    def _advance(self, stream: Unread, batch: BucketBatch) -> BucketBatch:
        # A position of 0 would skip a snapshot that is published there later.
        is_unread = self.bootstrap and batch.replaced and _is_of_empty_stream(batch)
        offset = "-1" if is_unread else batch.offset
        self.positions.advance(batch.stream_id, (offset, batch.incarnation))
        stream.offset, stream.replaced = batch.offset, False
        return batch

    def _delete(self, stream_id: str) -> list[BucketBatch]:
        if not (self.positions.delete(stream_id) and self.deletions):
            return []
        return [BucketBatch([], "-1", True, False, stream_id=stream_id, deleted=True)]


def _after_inherited(entry: Entry, offset: str) -> str:
    """Raises an offset to the beginning of a fork's own messages."""
    if offset == OLDEST:
        position = entry.get("retained_offset", 0)
    elif offset == "-1" or offset.isdecimal():
        position = max(int(offset), 0)
    else:
        return offset
    return f"{entry['fork_offset']:020}" if position < (entry["fork_offset"] or 0) else offset


def _has_only_empty_snapshot(stream: Unread, batch: Batch) -> bool:
    """Such a snapshot only makes a retention rule wait, so the application lacks nothing."""
    return stream.offset == "-1" and not stream.replaced and _is_of_empty_stream(batch)


def _is_of_empty_stream(batch: Batch) -> bool:
    return batch.up_to_date and not batch.snapshot and not batch.offset.strip("0")

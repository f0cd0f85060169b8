"""Buckets, their listings and their change feeds."""

import builtins
import re
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing
from copy import copy
from typing import TYPE_CHECKING, Any

from ._address import BUCKET_ID, checked_text, path_in
from ._errors import ignoring
from ._http import Request
from ._http.listing import entries, pages
from ._leases import checked_lease
from ._messages import JSON
from ._projection.positions import Position, Positions
from ._read.changes import ChangeFeed, is_listed
from ._results import BucketBatch, Changes, StreamEntry, SubscriptionInfo
from ._session import Session
from ._state.definition import State, StateDefinition
from ._state.handles import MAX_HANDLES, kept_handles
from ._stream import AsyncStream
from ._subscriptions.subscription import AsyncSubscription, list_subscriptions
from ._unset import UNSET
from ._write.create import CreateOptions

if TYPE_CHECKING:
    from ._state.handle import AsyncStateHandle


class AsyncBucket:
    """A named group of streams, from `AsyncHeadwater.bucket`."""

    def __init__(self, session: Session, bucket_id: str) -> None:
        """@private"""
        if not re.fullmatch(BUCKET_ID, checked_text("the id of a bucket", bucket_id)):
            raise ValueError(f"a bucket id has 4 to 64 of a-z 0-9 _ -, unlike {bucket_id!r}")
        self._session = session
        self._id = bucket_id
        self._lease = ""
        self.id = bucket_id
        """The name of the bucket."""

    def with_lease(self, lease: str | None) -> "AsyncBucket":
        """A handle whose writes to streams raise `FENCED` once the lease has ended.

        `Bucket.with_lease` describes the arguments and errors.
        """
        leased = copy(self)
        leased._lease = checked_lease(lease)
        return leased

    async def create(self) -> None:
        """Creates the bucket, unless it exists."""
        with ignoring("BUCKET_EXISTS"):
            await self._session.request(Request("PUT", f"/{self._id}"))

    async def delete(self) -> None:
        """Deletes the bucket, if it exists. It must be empty."""
        with ignoring("BUCKET_NOT_FOUND"):
            await self._session.request(Request("DELETE", f"/{self._id}"))

    def stream(self, stream_id: str, content_type: str = JSON) -> AsyncStream:
        """Returns a handle of a stream of this bucket, and sends no request.

        `Bucket.stream` describes the arguments.
        """
        return AsyncStream(self._session, path_in(self._id, stream_id), content_type, self._lease)

    def states(
        self,
        definition: StateDefinition[State],
        *,
        snapshots: bool = UNSET,
        snapshot_every: int | None = None,
        create: bool | CreateOptions = False,
        on_error: Callable[[Exception], object] | None = None,
        max_handles: int = MAX_HANDLES,
    ) -> Callable[[str], "AsyncStateHandle[State]"]:
        """Returns a function that gives the state handle of a stream by its id. Sends no request.

        It keeps the handles that were used last, so a backend does not load a state again for each
        request.

        ```python
        count = StateDefinition(name="count", version=1, initial=0, fold=lambda n, _: n + 1)
        order = bucket.states(count)
        loaded = await order("order-1").load()
        print(loaded.state)  # 1
        ```

        `Bucket.states` describes the arguments.
        """

        def new_handle(stream_id: str) -> "AsyncStateHandle[State]":
            return self.stream(stream_id).state(
                definition,
                snapshots=snapshots,
                snapshot_every=snapshot_every,
                create=create,
                on_error=on_error,
            )

        return kept_handles(new_handle, max_handles)

    def list(
        self,
        *,
        prefix: str = "",
        attrs: bool = False,
        attr: str | None = None,
        newest_first: bool = False,
    ) -> AsyncGenerator[StreamEntry, None]:
        """Yields the streams of the bucket, and fetches them as they are needed.

        ```python
        async for entry in bucket.list(prefix="order-"):
            print(entry.stream_id)  # order-1
        ```

        `Bucket.list` describes the arguments.
        """
        return entries(self._pages(prefix, attrs, attr, newest_first))

    async def changes(
        self,
        after: str | None = None,
        *,
        prefix: str = "",
        attrs: bool = False,
        attr: str | None = None,
        retry_for: float | None = None,
    ) -> AsyncGenerator[Changes, None]:
        """Yields which streams have changed, and then waits for further changes.

        `Bucket.changes` describes the arguments.
        """
        feed = ChangeFeed(self._session, self._id, prefix, after, attrs=attrs, attr=attr)
        try:
            while True:
                page = await self._session.retry(feed.next_page, self._session.following(retry_for))
                changed = page["streams"]
                yield Changes(
                    streams=[_entry(each) for each in changed if is_listed(each)],
                    deleted=_ids(changed, "Deleted"),
                    unmatched=_ids(changed, "Unmatched"),
                    next=page["next"],
                    complete=page["complete"],
                )
        finally:
            feed.close()

    async def follow(
        self,
        *,
        prefix: str = "",
        positions: Mapping[str, Position | str] | None = None,
        deletions: bool = False,
        bootstrap: bool = False,
        skip_gaps: bool | None = None,
        times: bool = False,
        skip_inherited: bool = False,
        retry_for: float | None = None,
        on_caught_up: Callable[[], object] | None = None,
    ) -> AsyncGenerator[BucketBatch, None]:
        """Yields the new messages of many streams for a projection, in no order between streams.

        ```python
        positions = {}
        async for batch in bucket.follow(prefix="order-", positions=positions):
            print(batch.stream_id, batch.messages)  # order-1 [{'amount': 30}]
            positions[batch.stream_id] = batch.offset, batch.incarnation
            break
        ```

        `Bucket.follow` describes the arguments.
        """
        # A program without projections starts faster.
        from ._projection.follower import BucketFollower

        saved = Positions(positions or {}, prefix)
        follower = BucketFollower(
            self._session,
            self._id,
            prefix,
            saved,
            deletions,
            bootstrap,
            skip_gaps,
            retry_for,
            on_caught_up,
            times,
            skip_inherited,
        )
        async with aclosing(follower.batches()) as lists:
            async for batches in lists:
                for batch in batches:
                    yield batch

    def subscription(self, subscription_id: str) -> AsyncSubscription:
        """A handle of a subscription to streams of this bucket. Sends no request."""
        return AsyncSubscription(self._session, self._id, subscription_id)

    def subscriptions(self) -> AsyncGenerator[SubscriptionInfo, None]:
        """The subscriptions of this bucket, without their streams."""
        return list_subscriptions(self._session, self._id)

    def _pages(
        self, prefix: str, attrs: bool, attr: str | None, newest_first: bool
    ) -> AsyncGenerator[builtins.list[StreamEntry], None]:
        query = {"prefix": checked_text("a prefix", prefix)}
        if attrs:
            query["attrs"] = "true"
        if attr is not None:
            query["attr"] = checked_text("attr", attr)
        if newest_first:
            query["order"] = "last_write"
        return pages(self._session, f"/{self._id}/streams", query, "streams", _entry)


def _ids(changed: list[dict[str, Any]], status: str) -> list[str]:
    return [entry["stream_id"] for entry in changed if entry["status"] == status]


def _entry(entry: dict[str, Any]) -> StreamEntry:
    return StreamEntry(
        stream_id=entry["stream_id"],
        content_type=entry["content_type"],
        offset=f"{entry['tail_offset']:020}",
        closed=entry["status"] == "Closed",
        created_at_ms=entry["created_at_ms"],
        last_write_at_ms=entry["last_write_at_ms"],
        attrs=entry.get("attrs"),
        incarnation=entry.get("incarnation"),
    )

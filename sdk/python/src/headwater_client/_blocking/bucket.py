"""The blocking operations on a bucket."""

from collections.abc import Callable, Generator, Mapping
from typing import TYPE_CHECKING

from .._bucket import AsyncBucket
from .._messages import JSON
from .._projection.positions import Position, Positions
from .._results import BucketBatch, Changes, StreamEntry, SubscriptionInfo
from .._state.definition import State, StateDefinition
from .._state.handles import MAX_HANDLES, kept_handles
from .._unset import UNSET
from .._write.create import CreateOptions
from .calls import iterate, run
from .stream import Stream
from .subscription import Subscription

if TYPE_CHECKING:
    from .state import StateHandle


class Bucket:
    """A named group of streams, from `Headwater.bucket`."""

    def __init__(self, bucket: AsyncBucket) -> None:
        """@private"""
        self.id = bucket.id
        """The name of the bucket."""
        self._bucket = bucket

    def with_lease(self, lease: str | None) -> "Bucket":
        """A handle whose writes to streams raise `FENCED` once the lease has ended.

        It sends no request, and shares the client's connections. The lease covers its streams,
        writers and state handles, including their snapshots. A worker flushes these writers before
        it acknowledges a batch, and cancels the handler when such a write is refused.

        Args:
            lease: The `lease` of the batch that a pool's handler has got.

        Raises:
            TypeError: The lease is missing, as in a batch of another type of subscription.
        """
        return Bucket(self._bucket.with_lease(lease))

    def create(self) -> None:
        """Creates the bucket, unless it exists."""
        run(self._bucket.create())

    def delete(self) -> None:
        """Deletes the bucket, if it exists. It must be empty."""
        run(self._bucket.delete())

    def stream(self, stream_id: str, content_type: str = JSON) -> Stream:
        """Returns a handle of a stream of this bucket, and sends no request.

        Args:
            stream_id: The name of the stream, without its bucket.
            content_type: As in `Headwater.stream`.
        """
        return Stream(self._bucket.stream(stream_id, content_type))

    def states(
        self,
        definition: StateDefinition[State],
        *,
        snapshots: bool = UNSET,
        snapshot_every: int | None = None,
        create: bool | CreateOptions = False,
        on_error: Callable[[Exception], object] | None = None,
        max_handles: int = MAX_HANDLES,
    ) -> Callable[[str], "StateHandle[State]"]:
        """Returns a function that gives the state handle of a stream by its id. Sends no request.

        It keeps the handles that were used last, so a backend does not load a state again for each
        request.

        ```python
        count = StateDefinition(name="count", version=1, initial=0, fold=lambda n, _: n + 1)
        order = bucket.states(count)
        print(order("order-1").load().state)  # 1
        ```

        Args:
            definition: As in `Stream.state`.
            snapshots: As in `Stream.state`.
            snapshot_every: As in `Stream.state`.
            create: As in `Stream.state`.
            on_error: As in `Stream.state`.
            max_handles: How many handles are kept, each with its state in memory.
        """

        def new_handle(stream_id: str) -> "StateHandle[State]":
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
    ) -> Generator[StreamEntry, None, None]:
        """Yields the streams of the bucket, and fetches them as they are needed.

        ```python
        for entry in bucket.list(prefix="order-"):
            print(entry.stream_id)  # order-1
        ```

        Args:
            prefix: Selects the streams whose ids begin with it.
            attrs: Includes the attributes of each stream.
            attr: Selects the streams that have an attribute with this value, as in `status=failed`.
            newest_first: Sorts by the last write instead of the id.
        """
        for page in iterate(self._bucket._pages(prefix, attrs, attr, newest_first)):
            yield from page

    def changes(
        self,
        after: str | None = None,
        *,
        prefix: str = "",
        attrs: bool = False,
        attr: str | None = None,
        retry_for: float | None = None,
    ) -> Generator[Changes, None, None]:
        """Yields which streams have changed, and then waits for further changes.

        Args:
            after: The `next` of an earlier result with the same `prefix` and `attr`. Without it,
                the first result has all streams.
            prefix: Selects the streams whose ids begin with it.
            attrs: Includes the attributes of each stream, for a live list.
            attr: Selects the streams that have an attribute with this value, as in `status=failed`.
            retry_for: Limits the seconds of retries after a failure.
        """
        return iterate(
            self._bucket.changes(after, prefix=prefix, attrs=attrs, attr=attr, retry_for=retry_for)
        )

    def follow(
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
    ) -> Generator[BucketBatch, None, None]:
        """Yields the new messages of many streams for a projection, in no order between streams.

        ```python
        positions = {}
        for batch in bucket.follow(prefix="order-", positions=positions):
            print(batch.stream_id, batch.messages)  # order-1 [{'amount': 30}]
            positions[batch.stream_id] = batch.offset, batch.incarnation
            break
        ```

        Args:
            prefix: Selects the streams whose ids begin with it.
            positions: The `(offset, incarnation)` of each stream's last processed batch.
            deletions: A stream that has a position and is gone yields a batch with `deleted`.
            bootstrap: As in `Stream.read`.
            skip_gaps: As in `Stream.read`.
            times: Gives the batches of JSON streams the `times` of their messages. Not with
                `bootstrap`.
            skip_inherited: Leaves out the messages that a fork has from its source. You then get
                them from nobody if the source is deleted, trimmed or outside the `prefix`. Not with
                `bootstrap`.
            retry_for: Limits the seconds of retries after a failure.
            on_caught_up: Is called once your loop has processed all that the bucket had at the
                start, and again whenever it has processed all known changes. Its exception ends the
                loop. With asyncio, it can be `async`.
        """
        # A program without projections starts faster.
        from .._projection.follower import BucketFollower

        bucket, saved = self._bucket, Positions(positions or {}, prefix)
        follower = BucketFollower(
            bucket._session,
            bucket._id,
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
        for batches in iterate(follower.batches()):
            yield from batches

    def subscription(self, subscription_id: str) -> Subscription:
        """A handle of a subscription to streams of this bucket. Sends no request."""
        return Subscription(self._bucket.subscription(subscription_id))

    def subscriptions(self) -> Generator[SubscriptionInfo, None, None]:
        """The subscriptions of this bucket, without their streams."""
        return iterate(self._bucket.subscriptions())

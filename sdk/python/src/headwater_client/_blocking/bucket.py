"""The blocking operations on a bucket."""

from collections.abc import Callable, Generator, Mapping

from .._bucket import AsyncBucket
from .._messages import JSON
from .._projection.follower import BucketFollower
from .._projection.positions import Position, Positions
from .._results import BucketBatch, Changes, StreamEntry, SubscriptionInfo
from .calls import iterate, run
from .stream import Stream
from .subscription import Subscription


class Bucket:
    """A named group of streams, from `Headwater.bucket`."""

    def __init__(self, bucket: AsyncBucket) -> None:
        self.id = bucket.id
        self._bucket = bucket

    def create(self) -> None:
        """Creates the bucket, unless it exists."""
        run(self._bucket.create())

    def delete(self) -> None:
        """Deletes the bucket, if it exists. It must be empty."""
        run(self._bucket.delete())

    def stream(self, stream_id: str, content_type: str = JSON) -> Stream:
        """A handle of a stream. Sends no request."""
        return Stream(self._bucket.stream(stream_id, content_type))

    def list(
        self, *, prefix: str = "", attrs: bool = False, newest_first: bool = False
    ) -> Generator[StreamEntry, None, None]:
        """The streams by name or by last write. Fetches pages as they are needed."""
        for page in iterate(self._bucket._pages(prefix, attrs, newest_first)):
            yield from page

    def changes(
        self, after: str | None = None, *, prefix: str = "", retry_for: float | None = None
    ) -> Generator[Changes, None, None]:
        """The changes since a token at once, or all streams without one. Then waits for more.

        `retry_for` limits the seconds of retries after a failure.
        """
        return iterate(self._bucket.changes(after, prefix=prefix, retry_for=retry_for))

    def follow(
        self,
        *,
        prefix: str = "",
        positions: Mapping[str, Position | str] | None = None,
        deletions: bool = False,
        bootstrap: bool = False,
        skip_gaps: bool | None = None,
        retry_for: float | None = None,
        on_caught_up: Callable[[], object] | None = None,
    ) -> Generator[BucketBatch, None, None]:
        """The new messages of many streams, with no order between streams. For projections.

        `positions` has the `(offset, incarnation)` of each stream's last processed batch.
        With `deletions`, a stream that has a position and is gone yields a batch with `deleted`.
        The other arguments are those of a stream's `follow`.
        """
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
        )
        for batches in iterate(follower.batches()):
            yield from batches

    def subscription(self, subscription_id: str) -> Subscription:
        """A handle of a subscription to streams of this bucket. Sends no request."""
        return Subscription(self._bucket.subscription(subscription_id))

    def subscriptions(self) -> Generator[SubscriptionInfo, None, None]:
        """The subscriptions of this bucket, without their streams."""
        return iterate(self._bucket.subscriptions())

"""The blocking operations on a bucket."""

from collections.abc import Generator

from .._bucket import AsyncBucket
from .._messages import JSON
from .._results import Changes, StreamEntry, SubscriptionInfo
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

    def subscription(self, subscription_id: str) -> Subscription:
        """A handle of a subscription to streams of this bucket. Sends no request."""
        return Subscription(self._bucket.subscription(subscription_id))

    def subscriptions(self) -> Generator[SubscriptionInfo, None, None]:
        """The subscriptions of this bucket, without their streams."""
        return iterate(self._bucket.subscriptions())

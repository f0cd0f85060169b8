"""The blocking operations on a subscription, and on the pools that have one name."""

from collections.abc import Mapping, Sequence
from typing import Literal, NoReturn

from .._results import SubscriptionInfo, Wake
from .._subscriptions.common import DEFAULT_MAX_BATCH, ErrorHandler, Handler
from .._subscriptions.pools import AsyncPools
from .._subscriptions.subscription import AsyncSubscription
from .calls import run


class Subscription:
    """Durable cursors on streams, from `Bucket.subscription` or `Headwater.subscription`.

    Streams are named without their bucket, or without `v1/stream/`.
    """

    def __init__(self, subscription: AsyncSubscription) -> None:
        """@private"""
        self._subscription = subscription

    def create(
        self,
        *,
        pattern: str | None = None,
        streams: Sequence[str] = (),
        pool: bool = False,
        wake_stream: str | None = None,
        webhook_url: str | None = None,
        lease_ms: int | None = None,
        description: str | None = None,
        start: Literal["now"] | None = None,
    ) -> None:
        """Creates the subscription, unless it exists with this configuration.

        A pool compares only the arguments that this call names.
        It needs a `pattern` or `streams`, and one of `pool`, `wake_stream` and `webhook_url`.

        ```python
        bucket.subscription("billing").create(pattern="order-*", pool=True)
        ```

        Args:
            pattern: Selects streams by a glob.
            streams: Selects streams by name.
            pool: Many workers share the streams, and each stream has one of them at a time.
                Existing streams start at their oldest message, in other types at their end.
            wake_stream: Instead, one worker at a time has all streams, and the server wakes it
                through this stream. You create it.
            webhook_url: Where the server sends its wakes instead.
            lease_ms: After this time without a sign of life from a worker, another can take over.
            description: A text that `info` shows.
            start: With `"now"`, a new pool leaves out the messages that its streams already have.
                If the pool exists, it has no effect.
        """
        run(
            self._subscription.create(
                pattern=pattern,
                streams=streams,
                pool=pool,
                wake_stream=wake_stream,
                webhook_url=webhook_url,
                lease_ms=lease_ms,
                description=description,
                start=start,
            )
        )

    def info(self) -> SubscriptionInfo:
        """The state of the subscription, with the cursors of all its streams."""
        return run(self._subscription.info())

    def pause(self) -> None:
        """Stops new wakes. The cursors stay."""
        run(self._subscription.pause())

    def resume(self) -> None:
        """Ends a pause."""
        run(self._subscription.resume())

    def seek(self, offsets: Mapping[str, str]) -> None:
        """Sets the cursor of each named stream to an offset, `-1`, `oldest` or `now`."""
        run(self._subscription.seek(offsets))

    def link(self, *streams: str) -> None:
        """Adds streams. Those that exist start at their end, but in a pool at their beginning."""
        run(self._subscription.link(*streams))

    def unlink(self, stream: str) -> None:
        """Removes a stream that was added by name."""
        run(self._subscription.unlink(stream))

    def delete(self) -> None:
        """Deletes the subscription, if it exists."""
        run(self._subscription.delete())

    def work(
        self,
        handler: Handler,
        *,
        on_error: ErrorHandler | None = None,
        name: str | None = None,
        concurrency: int = 1,
        max_batch: int = DEFAULT_MAX_BATCH,
    ) -> NoReturn:
        """Calls a handler for new messages, at least once, until the call is cancelled.

        The workers of a pool share its streams. With a wake stream, one worker has all of them, and
        the others are spares.

        A handler is cancelled if the worker stops or loses its lease. An asynchronous handler gets
        `asyncio.CancelledError`. In a blocking one, the client's calls raise `Cancelled`, and the
        `Cancellation` around `work` is `cancelled`. After a stop, `work` keeps the leases until the
        handlers have returned, and then gives the streams back.

        Args:
            handler: Gets the id of a stream and a batch, which is acknowledged when it returns. If
                it raises, the messages come again after a delay that grows to about 60 seconds, or
                after that of `RetryAfter`. A pool then begins with a batch of one message, and
                doubles the size. The batch also comes again if the handler has seen that it is
                cancelled. With asyncio, it can be `async`. The context variables that it sets reach
                no other stream.
            on_error: Gets the id of the stream and the error, which is otherwise logged. A lost
                lease is the error `FENCED`, and a gap `OFFSET_TRIMMED`. Its own exception ends the
                loop.
            name: Is shown as the `holder` of the subscription, or of a pool's streams.
            concurrency: How many streams are processed side by side, each in its own order. Above
                1, the blocking client calls the handler in other threads.
            max_batch: The most messages that one call of the handler gets.
        """
        work = self._subscription.work(
            handler, on_error=on_error, name=name, concurrency=concurrency, max_batch=max_batch
        )
        run(work)

    def process(
        self,
        wake: Wake,
        handler: Handler,
        *,
        on_error: ErrorHandler | None = None,
        concurrency: int = 1,
        max_batch: int = DEFAULT_MAX_BATCH,
    ) -> None:
        """Passes the new messages of a webhook's wake to a handler, and ends the wake.

        Do not respond to the webhook with `{"done":true}`, which would acknowledge failed batches.

        Args:
            wake: The result of `Headwater.verify_webhook`.
            handler: As in `work`.
            on_error: As in `work`.
            concurrency: As in `work`.
            max_batch: As in `work`.

        Raises:
            TypeError: The wake belongs to another subscription. The server signs the wakes of all
                buckets, so a valid signature does not show that a wake is meant for you.
        """
        run(
            self._subscription.process(
                wake, handler, on_error=on_error, concurrency=concurrency, max_batch=max_batch
            )
        )


class Pools:
    """The pools that have one name, from `Headwater.pools`. Each bucket has its own."""

    def __init__(self, pools: AsyncPools) -> None:
        """@private"""
        self._pools = pools

    def work(
        self,
        handler: Handler,
        *,
        on_error: ErrorHandler | None = None,
        name: str | None = None,
        concurrency: int = 1,
        max_batch: int = DEFAULT_MAX_BATCH,
    ) -> NoReturn:
        """Like `Subscription.work`, for the pools of all buckets, which take turns.

        It finds new buckets and split clusters by itself, and leaves out pools that are paused or
        deleted. The credential needs `*:subscribe,read`. The call fails if all clusters refuse it.

        Args:
            handler: As in `Subscription.work`. `batch.bucket` has the bucket of the stream.
            on_error: Gets `bucket/stream` and the error. After a split, it also gets the store of
                a cluster that fails, while the other clusters go on.
            name: As in `Subscription.work`.
            concurrency: How many streams of all buckets together are processed side by side.
            max_batch: As in `Subscription.work`.
        """
        run(
            self._pools.work(
                handler, on_error=on_error, name=name, concurrency=concurrency, max_batch=max_batch
            )
        )

"""The blocking operations on a subscription."""

from collections.abc import Mapping, Sequence
from typing import NoReturn

from .._results import SubscriptionInfo
from .._subscriptions.subscription import AsyncSubscription
from .._subscriptions.wakes import ErrorHandler, Handler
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
        wake_stream: str | None = None,
        webhook_url: str | None = None,
        lease_ms: int | None = None,
        description: str | None = None,
    ) -> None:
        """Creates the subscription, unless it exists with this configuration.

        It needs a `pattern` or `streams`, and either a `wake_stream` or a `webhook_url`.

        ```python
        bucket.stream("wakes").create()
        bucket.subscription("billing").create(pattern="order-*", wake_stream="wakes")
        ```

        Args:
            pattern: Selects streams by a glob.
            streams: Selects streams by name.
            wake_stream: The stream through which the server wakes workers. You create it.
            webhook_url: Where the server sends its wakes instead.
            lease_ms: After this time without a sign of life from a worker, another can take over.
            description: A text that `info` shows.
        """
        run(
            self._subscription.create(
                pattern=pattern,
                streams=streams,
                wake_stream=wake_stream,
                webhook_url=webhook_url,
                lease_ms=lease_ms,
                description=description,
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
        """Adds streams. Those that exist start at their end."""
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
    ) -> NoReturn:
        """Calls a handler for new messages, at least once, until the call is cancelled.

        One process has the subscription at a time, and others are spares.

        Args:
            handler: Gets the id of a stream and a batch, which is acknowledged when it returns. If
                it raises, the batch comes again after a delay that grows from about 1 to 60
                seconds. With asyncio, it can be `async`. The batch also comes again if the handler
                has seen the worker's stop: through `Cancellation.cancelled`, `Cancelled` or
                `asyncio.CancelledError`.
            on_error: Gets the id of the stream and the error, which is otherwise logged. Its own
                exception ends the loop.
            name: Is shown as the subscription's `holder`.
            concurrency: How many streams are processed side by side, each in its own order. Above
                1, the blocking client calls the handler in other threads.
        """
        work = self._subscription.work(
            handler, on_error=on_error, name=name, concurrency=concurrency
        )
        run(work, as_task=True)

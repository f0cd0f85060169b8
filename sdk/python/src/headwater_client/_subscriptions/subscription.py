"""The operations on a subscription."""

from collections.abc import AsyncGenerator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Literal, NoReturn

from .._address import segment
from .._errors import HeadwaterError
from .._http import Request, json_request
from .._http.listing import entries, pages
from .._http.retries import LIVE
from .._results import SubscriptionInfo, Wake
from .._session import Session
from .common import (
    DEFAULT_MAX_BATCH,
    ErrorHandler,
    Handler,
    Processing,
    default_name,
    parse_cursor,
    subscription_path,
    subscriptions_path,
)


class AsyncSubscription:
    """Durable cursors on streams, from `AsyncBucket.subscription` or `AsyncHeadwater.subscription`.

    Streams are named without their bucket, or without `v1/stream/`.
    """

    def __init__(self, session: Session, bucket: str | None, subscription_id: str) -> None:
        """@private"""
        self._session = session
        self._bucket = bucket
        self._id = subscription_id
        self._path = subscription_path(bucket, subscription_id)

    async def create(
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
        await bucket.subscription("billing").create(pattern="order-*", pool=True)
        ```

        `Subscription.create` describes the arguments.
        """
        if bool(pool) + (wake_stream is not None) + (webhook_url is not None) != 1:
            raise ValueError(
                "a subscription needs either pool=True, a wake_stream or a webhook_url"
            )
        if isinstance(streams, str):
            raise ValueError("streams is a list of names")
        if start is not None:
            if start != "now" or not pool:
                raise ValueError('only a pool takes start, and only "now"')
            await self._require_start()
        members = {
            "type": "pool" if pool else "pull-wake" if webhook_url is None else "webhook",
            "pattern": pattern,
            "streams": list(streams) or None,
            "wake_stream": wake_stream,
            "webhook": None if webhook_url is None else {"url": webhook_url},
            "lease_ttl_ms": lease_ms,
            "description": description,
            "start": start,
        }
        body = {name: value for name, value in members.items() if value is not None}
        await self._session.request(json_request("PUT", self._path, body))

    async def _require_start(self) -> None:
        """An older server would ignore `start`, and queue all history."""
        version = (await self._session.json(Request("GET", "/-/version")))["version"]
        if [int(number) for number in version.split(".")[:2]] < [0, 14]:
            detail = f"start needs a server of version 0.14.0 or later, and this one has {version}"
            raise HeadwaterError(detail, 409, "UPGRADE_INCOMPLETE")

    async def info(self) -> SubscriptionInfo:
        """The state of the subscription, with the cursors of all its streams."""
        page = await self._session.json(Request("GET", self._path))
        info = _info(page)
        streams = list(info.streams)
        while page["has_more"]:
            request = Request("GET", self._path, {"after": page["next_cursor"]})
            page = await self._session.json(request)
            streams += map(parse_cursor, page["streams"])
        return replace(info, streams=streams)

    async def pause(self) -> None:
        """Stops new wakes. The cursors stay."""
        await self._session.request(json_request("PATCH", self._path, {"paused": True}))

    async def resume(self) -> None:
        """Ends a pause."""
        await self._session.request(json_request("PATCH", self._path, {"paused": False}))

    async def seek(self, offsets: Mapping[str, str]) -> None:
        """Sets the cursor of each named stream to an offset, `-1`, `oldest` or `now`."""
        cursors = [{"stream": stream, "offset": offset} for stream, offset in offsets.items()]
        await self._session.request(
            json_request("POST", f"{self._path}/seek", {"cursors": cursors})
        )

    async def link(self, *streams: str) -> None:
        """Adds streams. Those that exist start at their end, but in a pool at their beginning."""
        request = json_request("POST", f"{self._path}/streams", {"streams": streams})
        await self._session.request(request)

    async def unlink(self, stream: str) -> None:
        """Removes a stream that was added by name."""
        await self._session.request(Request("DELETE", f"{self._path}/streams/{segment(stream)}"))

    async def delete(self) -> None:
        """Deletes the subscription, if it exists."""
        await self._session.request(Request("DELETE", self._path))

    async def work(
        self,
        handler: Handler,
        *,
        on_error: ErrorHandler | None = None,
        name: str | None = None,
        concurrency: int = 1,
        max_batch: int = DEFAULT_MAX_BATCH,
    ) -> NoReturn:
        """Calls a handler for new messages, at least once, until the call is cancelled.

        `Subscription.work` describes the arguments.
        """
        processing = Processing(handler, on_error, concurrency, max_batch)
        session, name = self._session, name or default_name()
        info = await session.json(Request("GET", self._path, {"limit": "1"}), LIVE)
        # A program starts faster without the modules that it does not use.
        if info.get("type") == "pool":
            from .pool_worker import PoolWorker

            await PoolWorker(session, self._bucket, self._path, name, processing).run()
        if not info["wake_stream"]:
            raise ValueError(f"the subscription {self._id!r} has a webhook, and so no workers")
        from .worker import Worker

        await Worker(session, self._bucket, self._id, name).run(info["wake_stream"], processing)

    async def process(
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

        `Subscription.process` describes the arguments and errors.
        """
        from .wakes import Delays, WakeRun

        processing = Processing(handler, on_error, concurrency, max_batch)
        if (wake.bucket_id, wake.subscription_id) != (self._bucket, self._id):
            raise TypeError("the wake belongs to another subscription")
        await WakeRun(self._session, wake, None, processing, Delays()).run()


def list_subscriptions(
    session: Session, bucket: str | None
) -> AsyncGenerator[SubscriptionInfo, None]:
    return entries(pages(session, subscriptions_path(bucket), {}, "subscriptions", _info))


def _info(answer: dict[str, Any]) -> SubscriptionInfo:
    return SubscriptionInfo(
        subscription_id=answer["subscription_id"],
        status=answer["status"],
        pattern=answer["pattern"],
        wake_stream=answer["wake_stream"],
        webhook_url=answer["webhook"]["url"] if answer["webhook"] else None,
        lease_ms=answer["lease_ttl_ms"],
        description=answer["description"],
        pending_streams=answer["pending_streams"],
        holder=answer["holder"],
        last_error=answer["last_error"],
        streams=[parse_cursor(element) for element in answer.get("streams", ())],
        leased_streams=answer.get("leased_streams"),
    )

"""The entry point for asyncio."""

import math
import ssl
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, cast
from urllib.parse import quote

import aiohttp

from ._bucket import AsyncBucket
from ._errors import log
from ._http import Request, Response, Transport, json_request
from ._http.credentials import AsyncToken, Credentials
from ._http.listing import entries, pages
from ._http.network import Network
from ._http.retries import NEVER
from ._http.with_aiohttp import AiohttpTransport, connector_size
from ._http.with_httpx import HttpxTransport, is_async_client, pool_size
from ._messages import JSON, to_json
from ._results import Key, SubscriptionInfo, Wake
from ._revocation import revoke
from ._runtime import Runtime
from ._session import RETRY_SECONDS, Session
from ._stream import AsyncStream
from ._subscriptions.pools import AsyncPools
from ._subscriptions.subscription import AsyncSubscription, list_subscriptions
from ._subscriptions.webhooks import WebhookVerifier
from ._unset import UNSET

if TYPE_CHECKING:
    from ._http.httpx_types import AsyncHttpxClient

IDEMPOTENT_METHODS = ("GET", "HEAD", "PUT", "DELETE")
# The path of a raw request keeps these, besides letters and digits.
PATH_CHARACTERS = "/%!$&'()*+,;=:@"


class AsyncHeadwater:
    """A client of one server. It can be made outside an event loop, and loops can share it.

    ```python
    async with AsyncHeadwater(url, token) as client:
        order = client.stream("demo/order-2")
        await order.create()
        await order.append({"amount": 30})
    ```

    The arguments are those of `Headwater`, with these differences.

    Args:
        token: A function can be `async`. It sees the context variables of the request's caller.
        retry_for: Does not limit `follow` and `changes`.
        http: Your own `aiohttp.ClientSession`, or `AsyncClient` of httpx or httpx2. With httpx, a
            request takes several times as much processor time.
    """

    def __init__(
        self,
        url: str,
        token: AsyncToken = None,
        *,
        retry_for: float = RETRY_SECONDS,
        timeout: float = UNSET,
        tls: ssl.SSLContext | None = None,
        headers: Mapping[str, str] | None = None,
        multiplex: bool = UNSET,
        cache_token: bool = False,
        http: "aiohttp.ClientSession | AsyncHttpxClient | None" = None,
    ) -> None:
        if not (isinstance(http, aiohttp.ClientSession | None) or is_async_client(http)):
            raise TypeError(
                "http must be an aiohttp.ClientSession or an httpx.AsyncClient, also of httpx2"
            )
        if http and tls:
            raise ValueError("with http, set TLS on that client")
        new_transport: Callable[[], Transport]
        if http is None:
            new_transport, size = partial(AiohttpTransport, Network(url, tls)), None
        elif isinstance(http, aiohttp.ClientSession):
            new_transport, size = partial(AiohttpTransport, http), connector_size(http)
        else:
            new_transport, size = partial(HttpxTransport, cast(Any, http)), pool_size(http)
        runtime = Runtime()
        self._session = Session(
            url,
            Credentials(token, cache_token, runtime),
            runtime,
            new_transport,
            retry_for=retry_for,
            follow_for=math.inf,
            timeout=timeout,
            headers=headers,
            multiplex=multiplex,
            own_pool_size=size,
        )

    @classmethod
    def _of(cls, session: Session) -> "AsyncHeadwater":
        client = cls.__new__(cls)
        client._session = session
        return client

    def forget_token(self) -> None:
        """Drops the cached token. Call it when a user signs out.

        The next request calls the token function again, and live reads reconnect with its result.
        """
        self._session.forget_token()

    def bucket(self, bucket_id: str) -> AsyncBucket:
        """Returns a handle of a bucket, and sends no request.

        `Headwater.bucket` describes the arguments.
        """
        return AsyncBucket(self._session, bucket_id)

    def stream(self, path: str, content_type: str = JSON) -> AsyncStream:
        """Returns a handle of a stream, and sends no request.

        `Headwater.stream` describes the arguments.
        """
        return AsyncStream(self._session, path, content_type)

    def subscription(self, subscription_id: str) -> AsyncSubscription:
        """A handle of a subscription to streams below `v1/stream/`. Sends no request."""
        return AsyncSubscription(self._session, None, subscription_id)

    def pools(self, name: str) -> AsyncPools:
        """A handle of the pools that have this name, in all buckets. Sends no request."""
        return AsyncPools(self._session, name)

    def subscriptions(self) -> AsyncGenerator[SubscriptionInfo, None]:
        """The subscriptions to streams below `v1/stream/`, without their streams."""
        return list_subscriptions(self._session, None)

    async def verify_webhook(self, body: bytes | str, signature: str | None) -> Wake:
        """Checks the signature of a webhook, and returns its wake. Needs the extra `webhooks`.

        `Headwater.verify_webhook` describes the arguments and errors.
        """
        return await self._session.part(WebhookVerifier).verify(body, signature)

    async def create_key(
        self,
        scopes: Sequence[str],
        *,
        label: str | None = None,
        expires_in_seconds: int | None = None,
    ) -> Key:
        """Creates an API key. The request is not retried.

        ```python
        key = await client.create_key(["demo:read"], label="reports")
        print(key.scopes)  # ['demo:read']
        ```

        `Headwater.create_key` describes the arguments.
        """
        if isinstance(scopes, str):
            raise ValueError("scopes is a list")
        members = {"scopes": list(scopes), "label": label, "expires_in_seconds": expires_in_seconds}
        body = {name: value for name, value in members.items() if value is not None}
        return _key(await self._session.json(json_request("POST", "/-/keys", body), NEVER))

    def list_keys(self) -> AsyncGenerator[Key, None]:
        """The API keys, without their tokens."""
        return entries(pages(self._session, "/-/keys", {}, "keys", _key))

    async def revoke_key(self, key_id: str) -> None:
        """Revokes an API key, if it exists. Logs a warning if another cluster may accept it."""
        for store in await self.revoke_key_in_cluster(key_id):
            log.warning("the key %s may still be valid in %s: revoke it there too", key_id, store)

    async def revoke_key_in_cluster(self, key_id: str) -> list[str]:
        """Revokes an API key, and returns the stores of the other clusters that may have a copy."""
        return await revoke(self._session, key_id)

    async def request(
        self,
        method: str,
        path: str,
        *,
        params: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        json: object = None,
        content: bytes | None = None,
        retry: bool | None = None,
    ) -> Response:
        """Sends any request with the client's credential. Raises unless the status is a success.

        `Headwater.request` describes the arguments.
        """
        if not path.startswith("/") or "?" in path or "#" in path:
            raise ValueError("the path must begin with /, and the query belongs in params")
        named = {name.title(): value for name, value in (headers or {}).items()}
        if json is not None:
            named, content = {"Content-Type": JSON, **named}, to_json(json)
        path = quote(path, PATH_CHARACTERS)
        request = Request(method.upper(), path, dict(params or {}), named, content, is_raw=True)
        request.bearer = "" if "Authorization" in named else None
        retries = request.method in IDEMPOTENT_METHODS if retry is None else retry
        return await self._session.request(request, None if retries else NEVER)

    async def close(self) -> None:
        """Gives writers two seconds for their queues, then ends all waits and connections.

        Operations that are running raise `ClientClosed`.
        """
        await self._session.close()

    async def __aenter__(self) -> "AsyncHeadwater":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


def _key(key: dict[str, Any]) -> Key:
    times = key["created_at_ms"], key["expires_at_ms"]
    others = key.get("other_clusters", [])
    return Key(key["key_id"], key["scopes"], key["label"], *times, key.get("token"), others)

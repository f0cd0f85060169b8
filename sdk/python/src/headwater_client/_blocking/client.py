"""The entry point for blocking code."""

import math
import ssl
from collections.abc import Callable, Generator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from .._client import AsyncHeadwater
from .._http import Response, Transport
from .._http.credentials import Credentials
from .._http.network import Network
from .._http.with_httpx import is_client, pool_size
from .._messages import JSON
from .._results import Key, SubscriptionInfo, Wake
from .._session import RETRY_SECONDS, Session
from .._unset import UNSET
from .bucket import Bucket
from .calls import iterate, run, soon
from .queued import cannot_wait
from .runtime import BlockingRuntime
from .stream import Stream
from .subscription import Pools, Subscription
from .threads import has_stopped, threads
from .transport import background_transport
from .with_httpx import BlockingHttpxTransport

if TYPE_CHECKING:
    from .._http.httpx_types import HttpxClient

Token = str | Callable[[], str | None] | None


class Headwater:
    """A client of one server. Threads and greenlets can share it, and it works after `fork`.

    ```python
    with Headwater(url, token) as client:
        order = client.stream("demo/order-2")
        order.create()
        order.append({"amount": 30})
    ```

    A backend can act for its current user with a token function, or with an `http` that adds the
    credential and no `token`. Each call then sends its own requests, and a state handle reads with
    the caller's credential before `decide` sees a state.

    Each call runs on an event loop in a background thread, which all clients of a process share.
    The calling thread waits, and runs your functions, such as `fold` and `decide`.

    Args:
        url: The address of the server, such as `http://127.0.0.1:4437`.
        token: An API key, a JWT, the token of a link, or a function that returns one. Each request
            calls the function in the calling thread. A writer calls it in a background thread,
            which has the caller's context variables. A single request raises what the function
            raises. Live readers, writers and workers call it again, also after a 401, unless it
            raises a `HeadwaterError` with the status 401 or 403.
        retry_for: For how many seconds a request is repeated while the server is unavailable. The
            default is 60, with no limit for `follow` and `changes`.
        timeout: An attempt fails after so many seconds of silence. The default is 40. Unless you
            set it, an append or a read is first retried after 7 seconds without a response.
        tls: Replaces the default certificates, which are the system's and certifi's. An untrusted
            certificate is not retried, unless the server has responded before.
        headers: Are added to each request, and are the same for all callers.
        multiplex: By default, the live readers and the concurrent appends of a bucket share
            requests, unless the credential can differ by call. With `False`, two streams never do.
            With `True`, appends also share requests through an `http` without a `token`, so all
            callers must have the same rights. A request for several streams has no caller's context
            variables, and so belongs to no caller's trace.
        cache_token: All callers use one result of the token function, until the server refuses it
            or you call `forget_token`. Set it if the token does not depend on the caller, so that
            calls can share requests.
        http: Your own client of httpx or httpx2, which `close` leaves open. Its hooks run in
            another thread: they see the caller's context variables, but no `threading.local`.
            Without a `token`, live readers take up to half of its connections, and further readers
            poll once a second.
    """

    def __init__(
        self,
        url: str,
        token: Token = None,
        *,
        retry_for: float | None = None,
        timeout: float = UNSET,
        tls: ssl.SSLContext | None = None,
        headers: Mapping[str, str] | None = None,
        multiplex: bool = UNSET,
        cache_token: bool = False,
        http: "HttpxClient | None" = None,
    ) -> None:
        if not (http is None or is_client(http)):
            raise TypeError("http must be an httpx.Client, also of httpx2")
        if http and tls:
            raise ValueError("with http, set TLS on that client")
        runtime = BlockingRuntime()
        new_transport: Callable[[], Transport]
        if http is None:
            new_transport = partial(background_transport, Network(url, tls))
        else:
            new_transport = partial(BlockingHttpxTransport, http, runtime)
        session = Session(
            url,
            Credentials(token, cache_token, runtime),
            runtime,
            new_transport,
            retry_for=RETRY_SECONDS if retry_for is None else retry_for,
            follow_for=math.inf if retry_for is None else retry_for,
            timeout=timeout,
            headers=headers,
            multiplex=multiplex,
            own_pool_size=None if http is None else pool_size(http),
        )
        self._client = AsyncHeadwater._of(session)
        # The first request can come while the program exits, when no thread can start.
        threads()

    def forget_token(self) -> None:
        """Drops the cached token. Call it when a user signs out.

        The next request calls the token function again, and live reads reconnect with its result.
        """

        async def forget() -> None:
            self._client.forget_token()

        run(forget(), is_cancellable=False)

    def bucket(self, bucket_id: str) -> Bucket:
        """Returns a handle of a bucket, and sends no request.

        Args:
            bucket_id: 4 to 64 lower-case letters, digits, `_` or `-`.
        """
        return Bucket(self._client.bucket(bucket_id))

    def stream(self, path: str, content_type: str = JSON) -> Stream:
        """Returns a handle of a stream, and sends no request.

        Args:
            path: The stream with its bucket, such as `demo/a`, `ds/demo/a` or `v1/stream/a/b`.
            content_type: Unless it is JSON, messages are written as `str` or `bytes`, and read as
                `bytes`.
        """
        return Stream(self._client.stream(path, content_type))

    def subscription(self, subscription_id: str) -> Subscription:
        """A handle of a subscription to streams below `v1/stream/`. Sends no request."""
        return Subscription(self._client.subscription(subscription_id))

    def pools(self, name: str) -> Pools:
        """A handle of the pools that have this name, in all buckets. Sends no request."""
        return Pools(self._client.pools(name))

    def subscriptions(self) -> Generator[SubscriptionInfo, None, None]:
        """The subscriptions to streams below `v1/stream/`, without their streams."""
        return iterate(self._client.subscriptions())

    def verify_webhook(self, body: bytes | str, signature: str | None) -> Wake:
        """Checks the signature of a webhook, and returns its wake. Needs the extra `webhooks`.

        Args:
            body: The unchanged body of the request.
            signature: Its header `Webhook-Signature`.

        Raises:
            HeadwaterError: `INVALID_SIGNATURE`, unless this server has signed the body within the
                last five minutes.
        """
        return run(self._client.verify_webhook(body, signature))

    def create_key(
        self,
        scopes: Sequence[str],
        *,
        label: str | None = None,
        expires_in_seconds: int | None = None,
    ) -> Key:
        """Creates an API key. The request is not retried.

        ```python
        key = client.create_key(["demo:read"], label="reports")
        print(key.scopes)  # ['demo:read']
        ```

        Args:
            scopes: What the key may do.
            label: A name that `list_keys` shows.
            expires_in_seconds: The lifetime of the key.
        """
        return run(
            self._client.create_key(scopes, label=label, expires_in_seconds=expires_in_seconds)
        )

    def list_keys(self) -> Generator[Key, None, None]:
        """The API keys, without their tokens."""
        return iterate(self._client.list_keys())

    def revoke_key(self, key_id: str) -> None:
        """Revokes an API key, if it exists. Logs a warning if another cluster may accept it."""
        run(self._client.revoke_key(key_id))

    def revoke_key_in_cluster(self, key_id: str) -> list[str]:
        """Revokes an API key, and returns the stores of the other clusters that may have a copy."""
        return run(self._client.revoke_key_in_cluster(key_id))

    def request(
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

        Args:
            method: The HTTP method.
            path: Begins with `/`, is percent-encoded, and has no query.
            params: The query.
            headers: Further headers. `Authorization` replaces the client's credential.
            json: A value to send as a JSON body.
            content: Any other body.
            retry: Whether the request is repeated after a temporary failure. By default, POST and
                PATCH are not.
        """
        return run(
            self._client.request(
                method,
                path,
                params=params,
                headers=headers,
                json=json,
                content=content,
                retry=retry,
            )
        )

    def close(self) -> None:
        """Gives writers two seconds for their queues, then ends all waits and connections.

        Operations that are running raise `ClientClosed`.
        """
        if cannot_wait(self._client._session):
            owner, closing = threads(), self._client.close()
            soon(owner, lambda: owner.start_task(closing))
        # In the last finalizers, the threads have stopped and the writers have had their time.
        elif not has_stopped():
            run(self._client.close(), is_cancellable=False)

    def __enter__(self) -> "Headwater":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

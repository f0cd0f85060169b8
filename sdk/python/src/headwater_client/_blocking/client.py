"""The entry point for blocking code."""

import math
import ssl
from collections.abc import Callable, Generator, Mapping, Sequence
from functools import partial

import httpx

from .._client import AsyncHeadwater
from .._http import Response
from .._http.credentials import Credentials
from .._http.with_httpx import network_errors, pool_size
from .._messages import JSON
from .._results import Key, SubscriptionInfo, Wake
from .._session import RETRY_SECONDS, TIMEOUT_SECONDS, Session
from .._subscriptions.wakes import ErrorHandler, Handler
from .._unset import UNSET
from .bucket import Bucket
from .calls import iterate, run
from .runtime import BlockingRuntime
from .stream import Stream
from .subscription import Subscription
from .threads import has_stopped, threads
from .transport import BlockingTransport

Token = str | Callable[[], str | None] | None


class Headwater:
    """A client of one server. Threads and greenlets can share it, and it works after `fork`.

    `token` is an API key, a JWT or the token of a link, or a function that returns one.
    The function is called for each request, in the calling thread, and requests are not shared.
    With `cache_token`, its result is used until the server refuses it.

    A request is repeated for `retry_for` seconds while the server is unavailable.
    By default, that is 60 seconds, and there is no limit for `follow` and `changes`.
    An attempt fails after `timeout` seconds of silence. `headers` are added to each request.
    Without `multiplex`, each reader and each append has its own request.
    `http` is the application's HTTP client, which `close` leaves open.
    """

    def __init__(
        self,
        url: str,
        token: Token = None,
        *,
        retry_for: float | None = None,
        timeout: float = TIMEOUT_SECONDS,
        tls: ssl.SSLContext | None = None,
        headers: Mapping[str, str] | None = None,
        multiplex: bool = UNSET,
        strict_writes: bool = False,
        cache_token: bool = False,
        http: httpx.Client | None = None,
    ) -> None:
        if not isinstance(http, httpx.Client | None):
            raise TypeError("http must be an httpx.Client")
        if http and tls:
            raise ValueError("with http, set TLS on that client")
        transport = BlockingTransport(http, tls)
        runtime = BlockingRuntime()
        source = partial(_fetch_token, token) if callable(token) else token
        session = Session(
            url,
            Credentials(source, cache_token, runtime),
            runtime,
            lambda: transport,
            retry_for=RETRY_SECONDS if retry_for is None else retry_for,
            follow_for=math.inf if retry_for is None else retry_for,
            timeout=timeout,
            headers=headers,
            multiplex=multiplex,
            strict_writes=strict_writes,
            own_pool_size=None if http is None else pool_size(http),
        )
        self._client = AsyncHeadwater._of(session)
        # The first request can come while the program exits, when no thread can start.
        threads()

    def forget_token(self) -> None:
        """Call it when a user signs out.

        The next request calls the token function again, and live reads reconnect with its result.
        """

        async def on_event_loop() -> None:
            self._client.forget_token()

        run(on_event_loop(), is_cancellable=False)

    def bucket(self, bucket_id: str) -> Bucket:
        """A handle of a bucket. Sends no request."""
        return Bucket(self._client.bucket(bucket_id))

    def stream(self, path: str, content_type: str = JSON) -> Stream:
        """A handle of `demo/a`, `ds/demo/a` or `v1/stream/a/b`. Sends no request."""
        return Stream(self._client.stream(path, content_type))

    def subscription(self, subscription_id: str) -> Subscription:
        """A handle of a subscription to streams below `v1/stream/`. Sends no request."""
        return Subscription(self._client.subscription(subscription_id))

    def subscriptions(self) -> Generator[SubscriptionInfo, None, None]:
        """The subscriptions to streams below `v1/stream/`, without their streams."""
        return iterate(self._client.subscriptions())

    def verify_webhook(self, body: bytes | str, signature: str | None) -> Wake:
        """The wake in the unchanged body of a webhook, with its header `Webhook-Signature`.

        Raises `INVALID_SIGNATURE` unless this server has signed it within five minutes.
        Needs the extra `webhooks`.
        """
        return run(self._client.verify_webhook(body, signature))

    def process_wake(
        self, wake: Wake, handler: Handler, *, on_error: ErrorHandler | None = None
    ) -> None:
        """Processes the wake of a webhook as `Subscription.work` does, and ends it.

        Do not answer the webhook with `{"done":true}`, which would acknowledge failed batches.
        """
        run(self._client.process_wake(wake, handler, on_error=on_error))

    def create_key(
        self,
        scopes: Sequence[str],
        *,
        label: str | None = None,
        expires_in_seconds: int | None = None,
    ) -> Key:
        """Creates an API key with scopes such as `demo:read`. The request is not retried."""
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
        """Any request with the client's credential. Raises unless the status is a success.

        `path` is percent-encoded and has no query. By default, POST and PATCH are not retried.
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
        # In the last finalizers, the threads have stopped and the writers have had their time.
        if not has_stopped():
            run(self._client.close(), is_cancellable=False)

    def __enter__(self) -> "Headwater":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _fetch_token(function: Callable[[], str | None]) -> str | None:
    """A network failure of httpx in the function is retried, also without `cache_token`."""
    with network_errors():
        return function()

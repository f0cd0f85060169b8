"""Connections, credentials and retries."""

import random
import ssl
import time
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

import httpx

from ._errors import HeadwaterError, network_errors, raise_for_status
from ._pin import Pin
from ._producers import ProducerPool

T = TypeVar("T")
Token = str | Callable[[], str] | None

TIMEOUT = httpx.Timeout(60, connect=10)
# A long-poll ends before the timeout, whatever the server's setting.
PREFER_WAIT = {"Prefer": "wait=30"}
TRANSIENT_STATUSES = {None, 408, 429, 502, 503, 504}
FIRST_DELAY_SECONDS = 0.02
MAX_DELAY_SECONDS = 2.0


def backoff() -> Iterator[float]:
    """Growing delays in seconds, with jitter."""
    delay = FIRST_DELAY_SECONDS
    while True:
        yield delay * random.uniform(0.5, 1)
        delay = min(2 * delay, MAX_DELAY_SECONDS)


class Session:
    """What all handles of a client share."""

    def __init__(
        self, url: str, token: Token, retry_for: float, tls: ssl.SSLContext | None
    ) -> None:
        self._token = token
        self._retry_for = retry_for
        self.producers = ProducerPool()
        # The hook raises before the official client would replace the server's error code.
        self.http = httpx.Client(
            base_url=url,
            timeout=TIMEOUT,
            verify=tls or True,
            # Each thread uses one connection. With a limit, followers would block writers.
            limits=httpx.Limits(max_connections=None, max_keepalive_connections=20),
            event_hooks={"request": [self._authorize], "response": [raise_for_status]},
        )

    def _authorize(self, request: httpx.Request) -> None:
        if token := self._token() if callable(self._token) else self._token:
            request.headers["Authorization"] = f"Bearer {token}"

    def request(self, method: str, path: str, **options: Any) -> httpx.Response:
        return self.retry(lambda: self.http.request(method, path, **options))

    def pinned_request(self, pin: Pin, method: str, path: str, **options: Any) -> httpx.Response:
        response = self.request(method, path, params=pin.query(), **options)
        pin.check(response.headers)
        return response

    def retry(self, attempt: Callable[[], T]) -> T:
        """Repeats an idempotent request for `retry_for` seconds from its first failure."""
        deadline, delays = None, backoff()
        while True:
            try:
                with network_errors():
                    return attempt()
            except HeadwaterError as error:
                deadline = deadline or time.monotonic() + self._retry_for
                delay = error.retry_after + next(delays)
                if error.status not in TRANSIENT_STATUSES or time.monotonic() + delay > deadline:
                    raise
            time.sleep(delay)

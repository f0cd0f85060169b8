"""Requests with `httpx.Client`: those of an application's client, and those through a proxy."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from contextlib import AbstractContextManager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from .._http import Prepared
from .._http.headers import Headers
from .._http.with_httpx import build, network_errors
from .exchange import Exchange
from .pools import Pool

if TYPE_CHECKING:
    import httpx

_sending: ContextVar[HttpxExchange | None] = ContextVar("sending", default=None)


def client_for_proxies(tls: ssl.SSLContext) -> httpx.Client:
    """It takes its proxies from the environment."""
    # These imports take long, and most programs need neither.
    from http.cookiejar import CookieJar, DefaultCookiePolicy

    import httpx

    # Callers with different credentials share a client.
    no_cookies = CookieJar(DefaultCookiePolicy(allowed_domains=()))
    # With a limit, followers that long-poll would block writers.
    limits = httpx.Limits(max_connections=None)
    return httpx.Client(verify=tls, cookies=no_cookies, limits=limits)


class HttpxExchange(Exchange):
    """On HTTP/2, `abort` has no socket, and the thread waits until the response or the timeout."""

    def __init__(self, http: httpx.Client, pool: Pool, request: Prepared) -> None:
        super().__init__(pool, request)
        self._http = http
        self._response: httpx.Response | None = None
        self._chunks: Iterator[bytes] | None = None

    def start(self) -> None:
        request = build(self._http, self._request)
        request.extensions["trace"] = self._trace
        try:
            response = self._http.send(request, stream=True, follow_redirects=False)
        finally:
            _sending.set(None)
        self._response = response
        self.status, self.headers = response.status_code, Headers(response.headers.items())
        if response.http_version == "HTTP/1.1" and not response.is_closed:
            # For a connection that the application has opened.
            self._attach_stream(response.extensions.get("network_stream"))

    def _can_abort(self) -> bool:
        """The application's client can wait for anything."""
        return False

    def _whole_body(self) -> bytes:
        assert self._response
        return self._response.read()

    def _next_chunk(self) -> bytes:
        assert self._response
        self._chunks = self._chunks or self._response.iter_bytes()
        return next(self._chunks, b"")

    def _network_errors(self) -> AbstractContextManager[None]:
        return network_errors()

    def _release(self) -> None:
        if self._response and not self._response.is_closed:
            self._pool.start(self._response.close)

    def _attach_stream(self, stream: Any) -> None:
        self._attach(stream.get_extra_info("socket") if stream else None)

    def _trace(self, event: str, info: dict[str, Any]) -> None:
        if event.endswith((".connect_tcp.complete", ".start_tls.complete")):
            _report_writes(info["return_value"])
        elif event == "http11.send_request_headers.started":
            _sending.set(self)
        elif event == "http11.response_closed.started":
            # The connection returns to httpx's pool.
            with self._lock:
                self._socket = None


def _report_writes(stream: Any) -> None:
    """Before the response, only a write shows which connection of the pool a request uses."""
    write = stream.write

    def reporting_write(buffer: bytes, timeout: float | None = None) -> None:
        if exchange := _sending.get():
            exchange._attach_stream(stream)
        write(buffer, timeout)

    stream.write = reporting_write

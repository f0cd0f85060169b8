"""Sends requests with `httpx.Client` in the threads of the pool."""

import socket
import ssl
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any, TypeVar

import httpx

from .._errors import incomplete
from .._http import Prepared, Response
from .._http.with_httpx import build, network_errors
from .threads import threads

T = TypeVar("T")

MAX_IDLE_CONNECTIONS = 20

_sending = threading.local()


def new_http(tls: ssl.SSLContext | None) -> httpx.Client:
    # With a limit on connections, followers that long-poll would block writers.
    limits = httpx.Limits(max_connections=None, max_keepalive_connections=MAX_IDLE_CONNECTIONS)
    return httpx.Client(verify=tls or True, limits=limits)


class BlockingTransport:
    def __init__(self, http: httpx.Client, is_own: bool) -> None:
        self._http = http
        self._is_own = is_own

    async def send(self, request: Prepared) -> Response:
        exchange = _Exchange(self._http, request)
        try:
            body = await exchange.step(lambda: exchange.start().read())
        finally:
            exchange.close()
        return Response(exchange.status, exchange.headers, body)

    async def open(self, request: Prepared) -> "_Exchange":
        exchange = _Exchange(self._http, request)
        try:
            await exchange.step(exchange.start)
        except BaseException:
            exchange.close()
            raise
        return exchange

    async def close(self) -> None:
        if not self._is_own:
            self._http.close()


class _Exchange:
    """A request and its response.

    httpx cannot cancel a request, so `close` shuts down the socket on which a thread waits.
    That works for HTTP/1.1. On HTTP/2, the thread waits until the response or the timeout.
    """

    def __init__(self, http: httpx.Client, request: Prepared) -> None:
        self.status = 0
        self.headers: Mapping[str, str] = {}
        self._http = http
        self._request = request
        self._response: httpx.Response | None = None
        self._chunks: Iterator[bytes] | None = None
        self._lock = threading.RLock()
        self._socket: socket.socket | None = None
        self._is_busy = self._is_closed = False

    async def step(self, function: Callable[[], T]) -> T:
        return await threads().pool.call(self._run_step, function)

    def start(self) -> httpx.Response:
        request = build(self._http, self._request)
        request.extensions["trace"] = self._trace
        try:
            response = self._response = self._http.send(
                request, stream=True, follow_redirects=False
            )
        finally:
            _sending.exchange = None
        self.status, self.headers = response.status_code, response.headers
        if response.http_version == "HTTP/1.1" and not response.is_closed:
            # For a connection that the application has opened.
            self._attach(response.extensions.get("network_stream"))
        return response

    async def read(self) -> bytes:
        assert self._response
        chunks = self._chunks = self._chunks or self._response.iter_bytes()
        return await self.step(lambda: next(chunks, b""))

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            if self._is_busy and self._socket:
                with suppress(OSError):
                    # The method of a TLS socket would also change what the other thread uses.
                    socket.socket.shutdown(self._socket, socket.SHUT_RDWR)
            elif not self._is_busy and self._response:
                self._response.close()

    def _run_step(self, function: Callable[[], T]) -> T:
        with self._lock:
            if self._is_closed:
                raise incomplete("the response is closed")
            self._is_busy = True
        try:
            with network_errors():
                return function()
        finally:
            with self._lock:
                self._is_busy = False
                if self._is_closed:
                    self.close()

    def _attach(self, stream: Any) -> None:
        with self._lock:
            self._socket = stream.get_extra_info("socket") if stream else None
            if self._is_closed:
                self.close()

    def _trace(self, event: str, info: dict[str, Any]) -> None:
        if event.endswith((".connect_tcp.complete", ".start_tls.complete")):
            _report_writes(info["return_value"])
        elif event == "http11.send_request_headers.started":
            _sending.exchange = self
        elif event == "http11.response_closed.started":
            # The connection returns to httpx's pool.
            with self._lock:
                self._socket = None


def _report_writes(stream: Any) -> None:
    """Before the response, only a write shows which connection of the pool a request uses."""
    write = stream.write

    def reporting_write(buffer: bytes, timeout: float | None = None) -> None:
        if exchange := getattr(_sending, "exchange", None):
            exchange._attach(stream)
        write(buffer, timeout)

    stream.write = reporting_write

"""Sends requests with `httpx.Client` in the threads of the pool."""

import _socket
import socket
import ssl
from _thread import RLock
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from contextvars import ContextVar
from typing import Any, TypeVar

import httpx

from .._errors import incomplete
from .._http import Prepared, Response
from .._http.with_httpx import build, network_errors
from .calls import application_pool
from .pools import Pool
from .threads import threads

T = TypeVar("T")

MAX_IDLE_CONNECTIONS = 20

_sending: ContextVar["_Exchange | None"] = ContextVar("sending", default=None)


def _new_http(tls: ssl.SSLContext | None) -> httpx.Client:
    # With a limit on connections, followers that long-poll would block writers.
    limits = httpx.Limits(max_connections=None, max_keepalive_connections=MAX_IDLE_CONNECTIONS)
    return httpx.Client(verify=tls or True, limits=limits)


class BlockingTransport:
    """With `http`, it uses the application's client."""

    def __init__(self, http: httpx.Client | None, tls: ssl.SSLContext | None) -> None:
        self.may_add_credentials = http is not None
        self._http = http
        self._tls = tls
        # A fork or a patch changes the pool, and the connections of the former one cannot be used.
        self._clients: dict[Pool, httpx.Client] = {}
        # Loading the certificates takes long, so it is done here and not on the event loop.
        self._client()

    async def send(self, request: Prepared) -> Response:
        exchange = _Exchange(*self._client(), request)
        try:
            return await exchange.step(exchange.send)
        finally:
            exchange.close()

    async def open(self, request: Prepared) -> "_Exchange":
        exchange = _Exchange(*self._client(), request)
        try:
            await exchange.step(exchange.start)
        except BaseException:
            exchange.close()
            raise
        return exchange

    async def close(self) -> None:
        pool = threads().pool()
        if http := self._clients.pop(pool, None):
            await pool.call(http.close)

    def _client(self) -> tuple[httpx.Client, Pool]:
        if self._http:
            return self._http, application_pool()
        pool = threads().pool()
        if pool not in self._clients:
            self._clients[pool] = _new_http(self._tls)
        return self._clients[pool], pool


class _Exchange:
    """A request and its response.

    httpx cannot cancel a request, so `close` shuts down the socket on which a thread waits.
    That works for HTTP/1.1. On HTTP/2, the thread waits until the response or the timeout.
    """

    def __init__(self, http: httpx.Client, pool: Pool, request: Prepared) -> None:
        self.status = 0
        self.headers: Mapping[str, str] = {}
        self._http = http
        self._pool = pool
        self._request = request
        self._response: httpx.Response | None = None
        self._chunks: Iterator[bytes] | None = None
        self._lock = RLock()
        self._socket: socket.socket | None = None
        self._is_busy = self._is_closed = False

    async def step(self, function: Callable[[], T]) -> T:
        return await self._pool.call(self._run_step, function)

    def send(self) -> Response:
        response = self.start()
        return Response(response.status_code, response.headers, response.read())

    def start(self) -> httpx.Response:
        request = build(self._http, self._request)
        request.extensions["trace"] = self._trace
        try:
            response = self._response = self._http.send(
                request, stream=True, follow_redirects=False
            )
        finally:
            _sending.set(None)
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
                _shut_down(self._socket)
            elif not self._is_busy and self._response and not self._response.is_closed:
                self._pool.start(self._response.close)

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
            _sending.set(self)
        elif event == "http11.response_closed.started":
            # The connection returns to httpx's pool.
            with self._lock:
                self._socket = None


def _shut_down(connection: socket.socket) -> None:
    """The method of a TLS socket or a patched one would also change what the other thread uses."""
    # A closed socket has no descriptor, which is a `ValueError`.
    with suppress(OSError, ValueError):
        plain = _socket.socket(fileno=connection.fileno())
        try:
            plain.shutdown(socket.SHUT_RDWR)
        finally:
            plain.detach()


def _report_writes(stream: Any) -> None:
    """Before the response, only a write shows which connection of the pool a request uses."""
    write = stream.write

    def reporting_write(buffer: bytes, timeout: float | None = None) -> None:
        if exchange := _sending.get():
            exchange._attach(stream)
        write(buffer, timeout)

    stream.write = reporting_write

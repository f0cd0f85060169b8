"""Sends requests with `httpx.Client`: in the calling thread if possible, or else in the pool."""

import _socket
import socket
import ssl
from _thread import RLock
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from typing import Any, TypeVar

import httpx

from .._errors import incomplete
from .._http import OpenResponse, Prepared, Response
from .._http.with_httpx import Headers, build, network_errors
from .callers import application_pool, direct_caller
from .connections import Connection, Connections
from .patching import green_library
from .pools import Pool
from .threads import threads

T = TypeVar("T")

_sending: ContextVar["_Exchange | None"] = ContextVar("sending", default=None)


class BlockingTransport:
    """With `http`, it uses the application's client."""

    def __init__(self, url: str, http: httpx.Client | None, tls: ssl.SSLContext | None) -> None:
        self.may_add_credentials = http is not None
        self._http = http
        self._connections = Connections(tls)
        if not http:
            # Loading the certificates takes long, so it is done here and not on the event loop.
            self._connections.give_back(self._connections.take(url, threads().pool()))

    async def send(self, request: Prepared) -> Response:
        exchange = self._new_exchange(request)
        try:
            return await exchange.call(exchange.send)
        finally:
            exchange.close()

    async def open(self, request: Prepared) -> "_Exchange":
        exchange = self._new_exchange(request)
        try:
            await exchange.call(exchange.start)
        except BaseException:
            exchange.close()
            raise
        return exchange

    async def close(self) -> None:
        await self._connections.close(threads().pool())

    def _new_exchange(self, request: Prepared) -> "_Exchange":
        if self._http:
            return _Exchange(self._http, application_pool(), request)
        return _OwnExchange(self._connections, request)


class _Exchange(OpenResponse):
    """A request and its response.

    httpx cannot cancel a request, so `abort` shuts down the socket on which a thread waits.
    That works for HTTP/1.1. On HTTP/2, the thread waits until the response or the timeout.
    """

    def __init__(self, http: httpx.Client, pool: Pool, request: Prepared) -> None:
        self.status = 0
        self.headers: Mapping[str, str] = {}
        self._http = http
        self._pool = pool
        self._request = request
        self._loop = threads().loop
        self._response: httpx.Response | None = None
        self._chunks: Iterator[bytes] | None = None
        self._lock = RLock()
        self._socket: socket.socket | None = None
        self._is_busy = self._is_closed = False

    async def call(self, function: Callable[[], T]) -> T:
        """Calls a function that uses the connection."""
        using = partial(self._use, function)
        if not (caller := direct_caller(self._loop)):
            return await self._pool.call(using)
        if self._can_abort():
            return await caller.block(using, self.abort)
        return await caller.call_in(self._pool, using)

    def send(self) -> Response:
        body = self.start().read()
        return Response(self.status, self.headers, body)

    def start(self) -> httpx.Response:
        try:
            response = self._response = self._http.send(
                self._build(), stream=True, follow_redirects=False
            )
        finally:
            _sending.set(None)
        self.status, self.headers = response.status_code, Headers(response.headers)
        if response.http_version == "HTTP/1.1" and not response.is_closed:
            # For a connection that the application has opened.
            self._attach(response.extensions.get("network_stream"))
        return response

    async def read(self) -> bytes:
        return await self.call(self._next_chunk)

    async def read_into(self, receive: Callable[[bytes], bool]) -> None:
        """The thread that has read a chunk also passes it on, so the event loop can sleep."""
        if green_library():
            # A greenlet that always finds more data would let no other one run.
            return await super().read_into(receive)

        def pass_on(chunk: bytes) -> bool:
            return not self._is_closed and receive(chunk)

        def read_all() -> None:
            while (chunk := self._next_chunk()) and self._loop.step(None, pass_on, chunk):
                pass

        await self.call(read_all)

    def close(self) -> None:
        self.abort()

    def abort(self) -> None:
        """Works in any thread, without the lock of the event loop."""
        with self._lock:
            self._is_closed = True
            if self._is_busy and self._socket:
                _shut_down(self._socket)
            elif not self._is_busy:
                self._release()

    def _build(self) -> httpx.Request:
        request = build(self._http, self._request)
        request.extensions["trace"] = self._trace
        return request

    def _can_abort(self) -> bool:
        """Whether `abort` ends any wait. The application's client can wait for anything."""
        return False

    def _release(self) -> None:
        if self._response and not self._response.is_closed:
            self._pool.start(self._response.close)

    def _next_chunk(self) -> bytes:
        assert self._response
        self._chunks = self._chunks or self._response.iter_bytes()
        return next(self._chunks, b"")

    def _use(self, function: Callable[[], T]) -> T:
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
                    self._release()

    def _attach(self, stream: Any) -> None:
        with self._lock:
            self._socket = stream.get_extra_info("socket") if stream else None
            if self._is_closed:
                self.abort()

    def _trace(self, event: str, info: dict[str, Any]) -> None:
        if event.endswith((".connect_tcp.complete", ".start_tls.complete")):
            _report_writes(info["return_value"])
        elif event == "http11.send_request_headers.started":
            _sending.set(self)
        elif event == "http11.response_closed.started":
            # The connection returns to httpx's pool.
            with self._lock:
                self._socket = None


class _OwnExchange(_Exchange):
    """One on a connection of the package."""

    def __init__(self, connections: Connections, request: Prepared) -> None:
        self._connections = connections
        self._connection: Connection = connections.take(request.url, threads().pool())
        self._has_connection = True
        super().__init__(self._connection.http, self._connection.pool, request)

    def close(self) -> None:
        with self._lock:
            response = self._response
            if self._has_connection and response and response.is_closed and not self._is_busy:
                self._has_connection = False
                self._connection.stream = response.extensions.get("network_stream")
                self._connections.give_back(self._connection)
        self.abort()

    def _build(self) -> httpx.Request:
        request = self._connection.build(self._request)
        if self._connection.is_established():
            self._attach(self._connection.stream)
        else:
            request.extensions["trace"] = self._trace
        return request

    def _can_abort(self) -> bool:
        """Nothing ends the lookup of a name, or the wait for a new connection."""
        return bool(self._socket) or (not self._response and self._connection.is_established())

    def _release(self) -> None:
        if self._has_connection:
            self._has_connection = False
            self._pool.start(self._http.close)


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

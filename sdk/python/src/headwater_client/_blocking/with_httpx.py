"""The transport for an application's `httpx.Client`, whose requests block a thread of the pool."""

from __future__ import annotations

import _socket
import socket
from _thread import RLock
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, nullcontext, suppress
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, TypeVar

from .._errors import incomplete
from .._http import OpenResponse, Prepared, Response
from .._http.with_httpx import build, network_errors
from .callers import application_pool, working_for

if TYPE_CHECKING:
    import httpx

T = TypeVar("T")

_sending: ContextVar[_Exchange | None] = ContextVar("sending", default=None)


class BlockingHttpxTransport:
    def __init__(self, http: httpx.Client, runtime: object = None) -> None:
        self.may_add_credentials = True
        self._http = http
        self._runtime = runtime

    async def send(self, request: Prepared) -> Response:
        with (
            closing(_Exchange(self._http, request, self._runtime)) as exchange,
            request.short_wait or nullcontext(),
        ):
            return await exchange.call(exchange.send)

    async def open(self, request: Prepared) -> OpenResponse:
        exchange = _Exchange(self._http, request, self._runtime)
        try:
            with request.short_wait or nullcontext():
                await exchange.call(exchange.start)
        except BaseException:
            exchange.close()
            raise
        return exchange

    async def close(self) -> None:
        pass


class _Exchange(OpenResponse):
    """A request and its response. httpx cannot cancel a request, so `close` shuts down its socket.

    With HTTP/2, requests share the socket, and the thread waits for the response or the timeout.
    """

    def __init__(self, http: httpx.Client, request: Prepared, runtime: object) -> None:
        self.status = 0
        self.headers: Mapping[str, str] = {}
        self._http = http
        self._request = request
        self._runtime = runtime
        self._pool = application_pool()
        self._response: httpx.Response | None = None
        self._chunks: Iterator[bytes] = iter(())
        self._lock = RLock()
        self._socket: socket.socket | None = None
        self._is_busy = self._is_closed = False

    async def call(self, function: Callable[[], T]) -> T:
        """Calls a function that uses the connection."""
        return await self._pool.call(self._use, function)

    def start(self) -> None:
        """Sends the request, and waits for `status` and `headers`."""
        request = build(self._http, self._request)
        request.extensions["trace"] = self._trace
        response = self._response = self._http.send(request, stream=True, follow_redirects=False)
        if self._request.short_wait:
            self._request.short_wait.note_response()
        self.status, self.headers = response.status_code, response.headers
        self._chunks = response.iter_bytes()
        if response.http_version == "HTTP/1.1" and not response.is_closed:
            # The trace does not show a connection that the application has opened.
            self.attach(response.extensions.get("network_stream"))

    def send(self) -> Response:
        self.start()
        return Response(self.status, self.headers, b"".join(self._chunks))

    async def read(self) -> bytes:
        return await self.call(lambda: next(self._chunks, b""))

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            if self._is_busy and self._socket:
                _shut_down(self._socket)
            elif not self._is_busy and self._response and not self._response.is_closed:
                self._pool.start(self._response.close)

    def attach(self, stream: Any) -> None:
        """Names the network stream whose socket `close` shuts down."""
        with self._lock:
            self._socket = stream.get_extra_info("socket") if stream else None
            if self._is_closed:
                self.close()

    def _use(self, function: Callable[[], T]) -> T:
        working_for.set(self._runtime)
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

    def _trace(self, event: str, info: dict[str, Any]) -> None:
        if event.endswith((".connect_tcp.complete", ".start_tls.complete")):
            _report_writes(info["return_value"])
        elif event == "http11.send_request_headers.started":
            _sending.set(self)
        elif event == "http11.response_closed.started":
            # The connection returns to httpx's pool.
            _sending.set(None)
            with self._lock:
                self._socket = None


def _report_writes(stream: Any) -> None:
    """Before the response, only a write shows which connection of httpx's pool a request uses."""
    write = stream.write

    def reporting_write(buffer: bytes, timeout: float | None = None) -> None:
        if exchange := _sending.get():
            exchange.attach(stream)
        write(buffer, timeout)

    stream.write = reporting_write


def _shut_down(connection: socket.socket) -> None:
    """The method of a TLS socket or a patched one would also change what the other thread uses."""
    # A closed socket has no descriptor, which is a `ValueError`.
    with suppress(OSError, ValueError):
        plain = _socket.socket(fileno=connection.fileno())
        try:
            plain.shutdown(socket.SHUT_RDWR)
        finally:
            plain.detach()

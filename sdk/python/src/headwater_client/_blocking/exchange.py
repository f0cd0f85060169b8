"""A request of a blocking client and its response, whichever HTTP library carries them."""

import _socket
import socket
import ssl
from _thread import RLock
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, suppress
from functools import partial
from typing import TypeVar

from .._errors import incomplete
from .._http import OpenResponse, Prepared, Response
from .callers import direct_caller
from .patching import green_library
from .pools import Pool
from .threads import threads

T = TypeVar("T")


class Exchange(OpenResponse, ABC):
    """Neither library can cancel a request, so `abort` shuts down its socket."""

    def __init__(self, pool: Pool, request: Prepared) -> None:
        self.status = 0
        self.headers: Mapping[str, str] = {}
        self._pool = pool
        self._request = request
        self._loop = threads().loop
        self._lock = RLock()
        self._socket: socket.socket | None = None
        self._tls: ssl.SSLContext | None = None
        self._is_busy = self._is_closed = False

    async def call(self, function: Callable[[], T]) -> T:
        """Calls a function that uses the connection: in the calling thread if possible."""

        def call_if_abortable() -> list[T]:
            # The check can be a system call, so it too runs without the lock of the event loop.
            return [function()] if self._can_abort() else []

        using = partial(self._use, function)
        if not (caller := direct_caller(self._loop)):
            return await self._pool.call(using)
        results = await caller.block(partial(self._use, call_if_abortable), self.abort)
        return results[0] if results else await caller.call_in(self._pool, using)

    def send(self) -> Response:
        self.start()
        return Response(self.status, self.headers, self._whole_body())

    @abstractmethod
    def start(self) -> None:
        """Sends the request, and waits for `status` and `headers`."""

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

    @abstractmethod
    def _can_abort(self) -> bool:
        """Whether `abort` ends any wait."""

    @abstractmethod
    def _whole_body(self) -> bytes: ...

    @abstractmethod
    def _next_chunk(self) -> bytes:
        """Empty at the end."""

    @abstractmethod
    def _network_errors(self) -> AbstractContextManager[None]:
        """Turns those of the library into a `HeadwaterError`."""

    @abstractmethod
    def _release(self) -> None:
        """Closes what is still open, without waiting. No thread uses the connection."""

    def _use(self, function: Callable[[], T]) -> T:
        with self._lock:
            if self._is_closed:
                raise incomplete("the response is closed")
            self._is_busy = True
        try:
            with self._network_errors():
                return function()
        except BaseException:
            if self._tls:
                _clear_errors_of_openssl(self._tls)
            raise
        finally:
            with self._lock:
                self._is_busy = False
                if self._is_closed:
                    self._release()

    def _attach(self, connection: socket.socket | None) -> None:
        """Names the socket that `abort` shuts down."""
        with self._lock:
            self._socket, self._tls = connection, getattr(connection, "context", None)
            if self._is_closed:
                self.abort()


def _clear_errors_of_openssl(tls: ssl.SSLContext) -> None:
    """With a recent OpenSSL, Python leaves the error of a broken connection in the thread's queue.

    Reads on other connections would fail with it. Making a TLS object empties that queue.
    """
    tls.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_hostname="localhost")


def _shut_down(connection: socket.socket) -> None:
    """The method of a TLS socket or a patched one would also change what the other thread uses."""
    # A closed socket has no descriptor, which is a `ValueError`.
    with suppress(OSError, ValueError):
        plain = _socket.socket(fileno=connection.fileno())
        try:
            plain.shutdown(socket.SHUT_RDWR)
        finally:
            plain.detach()

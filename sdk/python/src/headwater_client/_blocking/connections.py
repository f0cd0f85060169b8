"""The connections of a blocking client that has no HTTP client from the application."""

import ssl
import time
from collections import deque
from collections.abc import Callable
from contextlib import AbstractContextManager

from .._http import Prepared
from .connection import Connection, Incoming, network_errors
from .exchange import Exchange
from .pools import Pool

MAX_IDLE_CONNECTIONS = 64
# Some servers close a connection that has been idle for five seconds.
MAX_IDLE_SECONDS = 4.0


class Connections:
    """The idle ones. The lock of the event loop guards them."""

    def __init__(self, tls: Callable[[], ssl.SSLContext]) -> None:
        self._tls = tls
        # A fork or a patch changes the pool, and the connections of the former one cannot be used.
        self._idle: dict[Pool, deque[Connection]] = {}
        self._is_closed = False

    def take(self, origin: str, pool: Pool) -> Connection:
        """The one that was used last, or a new one."""
        idle = self._idle.setdefault(pool, deque())
        while idle and time.monotonic() - idle[0].used_at > MAX_IDLE_SECONDS:
            pool.start(idle.popleft().close)
        for connection in reversed(idle):
            if connection.origin == origin:
                idle.remove(connection)
                return connection
        return Connection(origin, self._tls() if origin.startswith("https:") else None)

    def give_back(self, connection: Connection, pool: Pool) -> None:
        idle = self._idle.setdefault(pool, deque())
        if self._is_closed or len(idle) >= MAX_IDLE_CONNECTIONS:
            pool.start(connection.close)
        else:
            connection.used_at = time.monotonic()
            idle.append(connection)

    async def close(self, pool: Pool) -> None:
        self._is_closed = True
        for connection in self._idle.pop(pool, ()):
            await pool.call(connection.close)


class OwnExchange(Exchange):
    """One on a connection of the package."""

    def __init__(
        self, connections: Connections, origin: str, pool: Pool, request: Prepared
    ) -> None:
        super().__init__(pool, request)
        self._connections = connections
        self._connection = connections.take(origin, pool)
        self._has_connection = True
        self._response: Incoming | None = None

    def start(self) -> None:
        if not self._can_abort():
            self._connection.connect(self._request.timeout)
            self._attach(self._connection.socket)
        response = self._response = self._connection.start(self._request)
        self.status, self.headers = response.status, response.headers

    def close(self) -> None:
        with self._lock:
            is_free = self._response and self._response.frees_connection and not self._is_busy
            if is_free and self._has_connection:
                self._has_connection = False
                self._connections.give_back(self._connection, self._pool)
            self.abort()

    def _can_abort(self) -> bool:
        """Nothing ends the lookup of a name, or the wait for a new connection."""
        if not self._socket and self._connection.is_established():
            self._attach(self._connection.socket)
        return bool(self._socket)

    def _whole_body(self) -> bytes:
        assert self._response
        return self._response.whole_body()

    def _next_chunk(self) -> bytes:
        assert self._response
        return self._response.next_chunk()

    def _network_errors(self) -> AbstractContextManager[None]:
        return network_errors()

    def _release(self) -> None:
        if self._has_connection:
            self._has_connection = False
            self._pool.start(self._disconnect)

    def _disconnect(self) -> None:
        if self._response:
            self._response.close()
        self._connection.close()

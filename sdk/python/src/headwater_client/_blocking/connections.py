"""The connections of a blocking client that has no HTTP client from the application."""

import ssl
import time
from collections import deque
from functools import cache, lru_cache
from typing import Any

import httpx

from .._http import Prepared
from .._http.with_httpx import timeouts
from .pools import Pool

MAX_IDLE_CONNECTIONS = 64
# Below the five seconds after which httpx replaces an idle connection.
MAX_IDLE_SECONDS = 4.0


class Connection:
    """A client of httpx that sends one request at a time, and so has one socket.

    The pool of httpx does not show whether a request will have to connect, and checks all of its
    sockets twice for each request.
    """

    def __init__(self, origin: str, pool: Pool, tls: ssl.SSLContext) -> None:
        self.origin = origin
        self.pool = pool
        self.http = _Client(verify=tls)
        # The `network_stream` of the last response.
        self.stream: Any = None
        self.used_at = time.monotonic()
        self._headers = {
            name: self.http.headers[name] for name in ("Accept-Encoding", "User-Agent")
        }
        self._parse_url = lru_cache(maxsize=1)(httpx.URL)

    def is_established(self) -> bool:
        """An idle socket is readable if one side has closed it."""
        return self.stream is not None and not self.stream.get_extra_info("is_readable")

    def build(self, request: Prepared) -> httpx.Request:
        """Faster than `build_request`, which merges settings that this client does not have."""
        names = "connect", "read", "write", "pool"
        return httpx.Request(
            request.method,
            self._parse_url(request.url),
            headers=self._headers | request.headers,
            content=request.body,
            extensions={"timeout": dict(zip(names, timeouts(request), strict=True))},
        )


class Connections:
    """The idle ones. The lock of the event loop guards them."""

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        # Loading the certificates takes long, and only HTTPS needs them.
        self._tls = cache(lambda: tls or httpx.create_ssl_context())
        # httpx needs one for plain HTTP too. Making it takes a lock of OpenSSL, which a child that
        # is forked meanwhile never gets. So no background thread may make another.
        self._unused_tls = cache(lambda: ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
        # A fork or a patch changes the pool, and the connections of the former one cannot be used.
        self._idle: dict[Pool, deque[Connection]] = {}
        self._is_closed = False

    def take(self, url: str, pool: Pool) -> Connection:
        """The one that was used last, or a new one."""
        origin, idle = "/".join(url.split("/", 3)[:3]), self._idle.setdefault(pool, deque())
        while idle and time.monotonic() - idle[0].used_at > MAX_IDLE_SECONDS:
            pool.start(idle.popleft().http.close)
        for connection in reversed(idle):
            if connection.origin == origin:
                idle.remove(connection)
                return connection
        is_secure = origin.startswith("https:")
        tls = self._tls() if is_secure else self._unused_tls()
        return Connection(origin, pool, tls)

    def give_back(self, connection: Connection) -> None:
        idle = self._idle.setdefault(connection.pool, deque())
        if self._is_closed or len(idle) >= MAX_IDLE_CONNECTIONS:
            connection.pool.start(connection.http.close)
        else:
            connection.used_at = time.monotonic()
            idle.append(connection)

    async def close(self, pool: Pool) -> None:
        self._is_closed = True
        for connection in self._idle.pop(pool, ()):
            await pool.call(connection.http.close)


class _NoCookies(httpx.Cookies):
    def extract_cookies(self, response: httpx.Response) -> None:
        pass


_NO_COOKIES = _NoCookies()


class _Client(httpx.Client):
    """Callers with different credentials share a client, and looking for cookies takes long."""

    @property  # type: ignore[misc]
    def cookies(self) -> httpx.Cookies:
        return _NO_COOKIES

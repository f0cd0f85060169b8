"""Chooses how a blocking client sends a request: on a connection of its own, or with httpx."""

from __future__ import annotations

import re
import ssl
from functools import lru_cache
from typing import TYPE_CHECKING

from .._http import Prepared, Response
from .._http.urls import proxy_of_environment
from .callers import application_pool
from .connections import Connections, OwnExchange
from .exchange import Exchange
from .pools import Pool
from .threads import threads
from .with_httpx import HttpxExchange, client_for_proxies

if TYPE_CHECKING:
    import httpx

ORIGIN = re.compile(r"[^/]*(?://[^/?#]*)?")
# Redirects can lead to further origins.
MAX_KNOWN_ORIGINS = 16


class BlockingTransport:
    """With `http`, it uses the application's client."""

    def __init__(self, url: str, http: httpx.Client | None, tls: ssl.SSLContext | None) -> None:
        self.may_add_credentials = http is not None
        self._http = http
        self._own_tls = tls
        self._default_tls: ssl.SSLContext | None = None
        self._connections = Connections(self._tls)
        self._proxy_for = lru_cache(MAX_KNOWN_ORIGINS)(proxy_of_environment)
        # Like connections, they belong to one pool.
        self._proxy_clients: dict[Pool, httpx.Client] = {}
        # Loading the certificates takes long, and takes a lock of OpenSSL, which a child that is
        # forked meanwhile never gets. So it is done here, and not in a background thread.
        if not http and self._proxy_for(_origin_of(url)):
            self._proxy_client(threads().pool())
        elif not http and url.startswith("https:"):
            self._tls()

    async def send(self, request: Prepared) -> Response:
        exchange = self._new_exchange(request)
        try:
            return await exchange.call(exchange.send)
        finally:
            exchange.close()

    async def open(self, request: Prepared) -> Exchange:
        exchange = self._new_exchange(request)
        try:
            await exchange.call(exchange.start)
        except BaseException:
            exchange.close()
            raise
        return exchange

    async def close(self) -> None:
        pool = threads().pool()
        await self._connections.close(pool)
        if http := self._proxy_clients.pop(pool, None):
            await pool.call(http.close)

    def _new_exchange(self, request: Prepared) -> Exchange:
        if self._http:
            return HttpxExchange(self._http, application_pool(), request)
        origin, pool = _origin_of(request.url), threads().pool()
        if self._proxy_for(origin):
            return HttpxExchange(self._proxy_client(pool), pool, request)
        return OwnExchange(self._connections, origin, pool, request)

    def _tls(self) -> ssl.SSLContext:
        if self._own_tls:
            return self._own_tls
        # A patch replaces the class, and an earlier context cannot wrap its sockets.
        if not isinstance(self._default_tls, ssl.SSLContext):
            # The import takes long, and plain HTTP does not need it.
            import httpx

            self._default_tls = httpx.create_ssl_context()
        return self._default_tls

    def _proxy_client(self, pool: Pool) -> httpx.Client:
        if pool not in self._proxy_clients:
            self._proxy_clients[pool] = client_for_proxies(self._tls())
        return self._proxy_clients[pool]


def _origin_of(url: str) -> str:
    """With the user and the password, if the URL has them."""
    match = ORIGIN.match(url)
    return match[0] if match else url

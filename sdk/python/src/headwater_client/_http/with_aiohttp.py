"""The transport of both clients, unless the application passes a client of httpx."""

import asyncio
import math
import re
from collections.abc import AsyncGenerator, Mapping
from contextlib import nullcontext, suppress

import aiohttp
from aiohttp.abc import AbstractResolver
from yarl import URL

from .._errors import HeadwaterError, incomplete
from . import MAX_CONNECT_SECONDS, OpenResponse, Prepared, Response, upload_seconds
from .connector import Connector, reached_addresses
from .network import Network

NETWORK_ERRORS = (
    aiohttp.ClientError,
    aiohttp.http.HttpProcessingError,
    asyncio.TimeoutError,
    OSError,
)
USER_AGENT = "headwater-client"


class AiohttpTransport:
    """`source` is the application's session, or the settings for a session of the package.

    The latter is a member of `open_sessions` until it is closed.
    """

    def __init__(
        self,
        source: aiohttp.ClientSession | Network,
        *,
        resolver: AbstractResolver | None = None,
        open_sessions: set[object] | None = None,
    ) -> None:
        self._network = source if isinstance(source, Network) else None
        self.may_add_credentials = self._network is None
        self._lifetime: AsyncGenerator[None, None] | None = None
        if not isinstance(source, Network):
            self._http = source
            return
        connector = Connector(resolver)
        self._http = aiohttp.ClientSession(
            connector=connector,
            # Callers with different credentials share the session.
            cookie_jar=aiohttp.DummyCookieJar(),
            headers={"User-Agent": USER_AGENT},
        )
        self._lifetime = _keep_open(
            self._http, connector.addresses, set() if open_sessions is None else open_sessions
        )
        with suppress(StopIteration):
            self._lifetime.asend(None).send(None)

    async def send(self, request: Prepared) -> Response:
        try:
            async with await self._start(request) as response:
                return Response(response.status, response.headers, await response.read())
        except NETWORK_ERRORS as error:
            raise incomplete(_describe(error)) from None

    async def open(self, request: Prepared) -> "_OpenResponse":
        try:
            return _OpenResponse(await self._start(request))
        except NETWORK_ERRORS as error:
            raise incomplete(_describe(error)) from None

    async def close(self) -> None:
        if self._lifetime:
            await self._lifetime.aclose()

    async def _start(self, request: Prepared) -> aiohttp.ClientResponse:
        seconds, url = request.timeout, URL(request.url, encoded=True)
        proxy, tls = self._network.route_to(url) if self._network else (None, True)
        timeout = aiohttp.ClientTimeout(
            connect=seconds, sock_connect=MAX_CONNECT_SECONDS, sock_read=seconds
        )
        starting = self._http.request(
            request.method,
            url,
            proxy=proxy,
            ssl=tls,
            headers=request.headers,
            data=request.body,
            timeout=timeout,
            skip_auto_headers=None if "Content-Type" in request.headers else ["Content-Type"],
            allow_redirects=False,
            raise_for_status=False,
        )
        reached: list[str] = []
        reached_addresses.set(reached)
        try:
            with request.short_wait or nullcontext():
                # aiohttp has no timeout while it sends.
                if extra_seconds := upload_seconds(request.body):
                    return await asyncio.wait_for(starting, seconds + extra_seconds)
                return await starting
        except (HeadwaterError, asyncio.TimeoutError):
            if reached and isinstance(connector := self._http.connector, Connector):
                connector.avoid(reached[-1])
            raise


class _OpenResponse(OpenResponse):
    def __init__(self, response: aiohttp.ClientResponse) -> None:
        self.status = response.status
        self.headers: Mapping[str, str] = response.headers
        self._response = response

    async def read(self) -> bytes:
        try:
            return await self._response.content.readany()
        except NETWORK_ERRORS as error:
            raise incomplete(_describe(error)) from None

    def close(self) -> None:
        self._response.close()


async def _keep_open(
    http: aiohttp.ClientSession, resolver: AbstractResolver, open_sessions: set[object]
) -> AsyncGenerator[None, None]:
    """Closes the session of a client that is left open.

    asyncio ends a generator when it becomes garbage, and at the end of `asyncio.run`.
    """
    open_sessions.add(http)
    try:
        yield
    finally:
        await http.close()
        await resolver.close()
        open_sessions.discard(http)


def connector_size(http: aiohttp.ClientSession) -> float:
    limits = [getattr(http.connector, name, 0) for name in ("limit", "limit_per_host")]
    return min((each for each in limits if isinstance(each, int) and each), default=math.inf)


def _describe(error: Exception) -> str:
    """aiohttp's errors can hold the request's headers and URL, and so its credential."""
    if not isinstance(error, OSError):
        return type(error).__name__
    without_query = re.sub(r"\?\S*", "", str(error))
    return f"{type(error).__name__}: {without_query}"

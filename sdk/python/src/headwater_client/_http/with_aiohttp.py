"""The default transport of the asynchronous client."""

import asyncio
import math
import re
import ssl
from collections.abc import AsyncGenerator, Mapping
from contextlib import suppress

import aiohttp
from yarl import URL

from .._errors import incomplete
from . import SLOWEST_UPLOAD_BYTES, OpenResponse, Prepared, Response
from .urls import proxy_of_environment

NETWORK_ERRORS = (
    aiohttp.ClientError,
    aiohttp.http.HttpProcessingError,
    asyncio.TimeoutError,
    OSError,
)

# asyncio allocates 256 KiB for each read of a socket. glibc maps such a buffer with three system
# calls, until it has once freed a larger one.
bytes(512 << 10)


class AiohttpTransport:
    def __init__(
        self, url: str, tls: ssl.SSLContext | None, own: aiohttp.ClientSession | None
    ) -> None:
        self._is_own = self.may_add_credentials = own is not None
        # `trust_env` would read the environment in a thread, for each request.
        self._http = own or aiohttp.ClientSession(
            # With a limit, followers that long-poll would block writers.
            connector=aiohttp.TCPConnector(limit=0, ssl=tls or True),
            cookie_jar=aiohttp.DummyCookieJar(),
            proxy=proxy_of_environment(url),
        )
        self._lifetime = self._live()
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
        await self._lifetime.aclose()

    async def _live(self) -> AsyncGenerator[None, None]:
        """`asyncio.run` ends open generators, and so the connections of a client left open."""
        try:
            yield
        finally:
            if not self._is_own:
                await self._http.close()

    async def _start(self, request: Prepared) -> aiohttp.ClientResponse:
        seconds = request.timeout
        starting = self._http.request(
            request.method,
            URL(request.url, encoded=True),
            headers=request.headers,
            data=request.body,
            timeout=aiohttp.ClientTimeout(total=None, connect=seconds, sock_read=seconds),
            skip_auto_headers=None if "Content-Type" in request.headers else ["Content-Type"],
            allow_redirects=False,
            raise_for_status=False,
        )
        # aiohttp has no timeout while it sends.
        if upload_seconds := len(request.body or b"") // SLOWEST_UPLOAD_BYTES:
            return await asyncio.wait_for(starting, seconds + upload_seconds)
        return await starting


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


def connector_size(http: aiohttp.ClientSession) -> float:
    limits = [getattr(http.connector, name, 0) for name in ("limit", "limit_per_host")]
    return min((each for each in limits if isinstance(each, int) and each), default=math.inf)


def _describe(error: Exception) -> str:
    """aiohttp's errors can hold the request's headers and URL, and so its credential."""
    if not isinstance(error, OSError):
        return type(error).__name__
    without_query = re.sub(r"\?\S*", "", str(error))
    return f"{type(error).__name__}: {without_query}"

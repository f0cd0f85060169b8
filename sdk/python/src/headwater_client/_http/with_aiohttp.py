"""The transport of both clients, unless the application passes a client of httpx."""

import asyncio
import math
import re
from collections.abc import AsyncGenerator, Mapping
from contextlib import nullcontext, suppress

import aiohttp
from aiohttp.abc import AbstractResolver, AbstractStreamWriter
from yarl import URL

from .._errors import HeadwaterError, incomplete
from . import MAX_CONNECT_SECONDS, OpenResponse, Prepared, Response, upload_seconds
from .connector import Connector, reached_addresses
from .first_contact import causes
from .network import Network

NETWORK_ERRORS = (
    aiohttp.ClientError,
    aiohttp.http.HttpProcessingError,
    asyncio.TimeoutError,
    OSError,
)
USER_AGENT = "headwater-client"
# aiohttp warns about more `bytes` than these in one body.
MAX_PLAIN_BODY_BYTES = 1 << 20
WITHOUT_TASK = (
    "asyncio knows no running task, which aiohttp needs: "
    "from Python 3.14 on, nest_asyncio.apply() causes that, so remove this call"
)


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
            failure = _without_credential(error)
        raise failure

    async def open(self, request: Prepared) -> "_OpenResponse":
        try:
            return _OpenResponse(await self._start(request))
        except NETWORK_ERRORS as error:
            failure = _without_credential(error)
        raise failure

    async def close(self) -> None:
        if self._lifetime:
            await self._lifetime.aclose()

    async def _start(self, request: Prepared) -> aiohttp.ClientResponse:
        if not asyncio.current_task():
            raise RuntimeError(WITHOUT_TASK)
        seconds, url = request.timeout, URL(request.url, encoded=True)
        proxy, tls = self._network.route_to(url) if self._network else (None, True)
        timeout = aiohttp.ClientTimeout(
            connect=seconds, sock_connect=MAX_CONNECT_SECONDS, sock_read=seconds
        )
        body = request.body
        starting = self._http.request(
            request.method,
            url,
            proxy=proxy,
            ssl=tls,
            headers=request.headers,
            data=_LargeBody(body) if body and len(body) > MAX_PLAIN_BODY_BYTES else body,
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


class _LargeBody(aiohttp.Payload):
    """Unlike a `BytesIO`, it is complete again if aiohttp repeats its request."""

    def __init__(self, body: bytes) -> None:
        super().__init__(body)
        self._body = body

    @property
    def size(self) -> int:
        return len(self._body)

    def decode(self, encoding: str = "utf-8", errors: str = "strict") -> str:
        return self._body.decode(encoding, errors)

    async def as_bytes(self, encoding: str = "utf-8", errors: str = "strict") -> bytes:
        return self._body

    async def write(self, writer: AbstractStreamWriter) -> None:
        await writer.write(self._body)


class _OpenResponse(OpenResponse):
    def __init__(self, response: aiohttp.ClientResponse) -> None:
        self.status = response.status
        self.headers: Mapping[str, str] = response.headers
        self._response = response

    async def read(self) -> bytes:
        try:
            return await self._response.content.readany()
        except NETWORK_ERRORS as error:
            failure = _without_credential(error)
        raise failure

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


def _without_credential(error: Exception) -> HeadwaterError:
    """aiohttp's errors can hold the request's headers and URL, so only the system's stay chained.

    Raise the result outside of the `except` block, or Python makes `error` its context.
    """
    text = type(error).__name__
    if isinstance(error, OSError):
        text += ": " + re.sub(r"\?\S*", "", str(error))
    failure = incomplete(text)
    for cause in [error, *causes(error)]:
        if isinstance(cause, OSError) and not isinstance(cause, aiohttp.ClientError) and str(cause):
            failure.__cause__ = cause
    if failure.__cause__:
        failure.__cause__.__cause__ = failure.__cause__.__context__ = None
    return failure

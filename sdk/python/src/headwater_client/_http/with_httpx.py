"""The transport for an application's client of httpx, or of httpx2, which has its interface."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext
from typing import TYPE_CHECKING, TypeGuard

from .._errors import incomplete
from . import MAX_CONNECT_SECONDS, OpenResponse, Prepared, Response

if TYPE_CHECKING:
    # The package does not depend on it.
    import httpx

DEFAULT_POOL_SIZE = 100


class HttpxTransport:
    def __init__(self, http: httpx.AsyncClient) -> None:
        self.may_add_credentials = True
        self._http = http
        self._closing: set[asyncio.Task[None]] = set()

    async def send(self, request: Prepared) -> Response:
        with network_errors():
            response = await self._start(request)
            try:
                return Response(response.status_code, response.headers, await response.aread())
            except BaseException:
                await response.aclose()
                raise

    async def open(self, request: Prepared) -> _OpenResponse:
        with network_errors():
            return _OpenResponse(await self._start(request), self._closing)

    async def close(self) -> None:
        await asyncio.gather(*self._closing, return_exceptions=True)

    async def _start(self, request: Prepared) -> httpx.Response:
        built = build(self._http, request)
        with request.short_wait or nullcontext():
            return await self._http.send(built, stream=True, follow_redirects=False)


class _OpenResponse(OpenResponse):
    def __init__(self, response: httpx.Response, closing: set[asyncio.Task[None]]) -> None:
        self.status = response.status_code
        self.headers: Mapping[str, str] = response.headers
        self._response = response
        self._chunks = response.aiter_bytes()
        self._closing = closing
        self._loop = asyncio.get_running_loop()

    async def read(self) -> bytes:
        with network_errors():
            return await anext(self._chunks, b"")

    def close(self) -> None:
        task = self._loop.create_task(self._response.aclose())
        self._closing.add(task)
        task.add_done_callback(self._closing.discard)


def is_client(http: object) -> TypeGuard[httpx.Client]:
    return isinstance(http, _classes("Client"))


def is_async_client(http: object) -> TypeGuard[httpx.AsyncClient]:
    return isinstance(http, _classes("AsyncClient"))


def _classes(name: str) -> tuple[type, ...]:
    """An object of a library exists only after its import."""
    found = (getattr(sys.modules.get(library), name, None) for library in ("httpx", "httpx2"))
    return tuple(filter(None, found))


def pool_size(http: object) -> float:
    """httpx does not publish a client's limit on connections, so this may be only its default."""
    pool = getattr(getattr(http, "_transport", None), "_pool", None)
    size = getattr(pool, "_max_connections", None)
    return size if isinstance(size, int) else DEFAULT_POOL_SIZE


def build(http: httpx.Client | httpx.AsyncClient, request: Prepared) -> httpx.Request:
    method, url, headers, body, seconds, _ = request
    # To connect, read, write, and wait for the pool. Each library takes only its own `Timeout`.
    timeouts = min(seconds, MAX_CONNECT_SECONDS), seconds, seconds, seconds
    return http.build_request(method, url, headers=headers, content=body, timeout=timeouts)


@contextmanager
def network_errors() -> Iterator[None]:
    try:
        yield
    except Exception as error:
        if isinstance(error, _classes("LocalProtocolError")):
            # Its text could show the token.
            raise ValueError("the token, content type or rule is not valid in a header") from None
        if isinstance(error, _classes("RequestError")):
            raise incomplete(repr(error)) from error
        raise

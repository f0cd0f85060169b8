"""aiohttp and JSON, without retries, producers or any check but that of the status."""

import json
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from typing import Any

import aiohttp

from .jobs import JSON, EventParser, Message, appends, encode, in_batches


class Side:
    def __init__(self, url: str, bucket: str) -> None:
        self._url = f"{url}/{bucket}"
        self._scatter_url = f"{url}/-/append/{bucket}"
        self._session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(limit=0),
            headers={"Content-Type": JSON},
            raise_for_status=True,
        )

    async def _call(self, method: str, url: str, body: bytes | None = None) -> Any:
        async with self._session.request(method, url, data=body) as response:
            content = await response.read()
        return content and json.loads(content)

    async def create(self, name: str) -> None:
        await self._call("PUT", f"{self._url}/{name}")

    def appender(self, name: str) -> Callable[[Message], Awaitable[object]]:
        return lambda message: self._call("POST", f"{self._url}/{name}", encode(message))

    async def write(self, name: str, messages: list[Message], batch: int) -> None:
        for part in in_batches(messages, batch):
            await self._call("POST", f"{self._url}/{name}", encode(part))

    async def scatter(self, names: list[str], messages: list[Message]) -> None:
        await self._call("POST", self._scatter_url, encode(appends(names, messages)))

    async def read(self, name: str) -> AsyncIterator[Sequence[Message]]:
        yield await self._call("GET", f"{self._url}/{name}")

    async def bootstrap(self, name: str, offset: str) -> AsyncIterator[Sequence[Message]]:
        yield [await self._call("GET", f"{self._url}/{name}/snapshot/{offset}")]
        yield await self._call("GET", f"{self._url}/{name}?offset={offset}")

    async def follow(self, name: str) -> AsyncIterator[Sequence[Message]]:
        async with self._session.get(f"{self._url}/{name}?offset=-1&live=sse") as response:
            events = EventParser()
            async for chunk in response.content.iter_any():
                yield events.messages_in(chunk)

    async def close(self) -> None:
        await self._session.close()

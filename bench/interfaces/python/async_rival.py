"""The official asynchronous client. It follows with SSE, and has no writer."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

import httpx
from durable_streams import AsyncDurableStream, astream

from .jobs import JSON, Message, in_batches


class Side:
    """Calls in turn share an HTTP client. Concurrent streams are faster with one each."""

    def __init__(self, url: str, bucket: str) -> None:
        self._url = f"{url}/{bucket}"
        self._tls = httpx.create_ssl_context()
        self._shared = self._new_client()

    def _new_client(self) -> httpx.AsyncClient:
        return httpx.AsyncClient(verify=self._tls, timeout=30)

    async def create(self, name: str) -> None:
        url = f"{self._url}/{name}"
        await AsyncDurableStream.create(url, content_type=JSON, client=self._shared)

    def appender(self, name: str) -> Callable[[Message], Awaitable[object]]:
        url = f"{self._url}/{name}"
        return AsyncDurableStream(url, content_type=JSON, client=self._new_client()).append

    async def write(self, name: str, messages: list[Message], batch: int) -> None:
        append = self.appender(name)
        for part in in_batches(messages, batch):
            await asyncio.gather(*map(append, part))

    async def read(self, name: str) -> AsyncIterator[Sequence[Message]]:
        async with astream(f"{self._url}/{name}", live=False, client=self._shared) as response:
            yield await response.read_json()

    async def follow(self, name: str) -> AsyncIterator[Sequence[Message]]:
        url = f"{self._url}/{name}"
        async with (
            self._new_client() as client,
            astream(url, offset="-1", live="sse", client=client) as response,
        ):
            async for messages in response.iter_json_batches():
                yield messages

    async def close(self) -> None:
        await self._shared.aclose()

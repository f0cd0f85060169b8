"""`AsyncHeadwater` of some version, at its defaults."""

import json
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import aclosing

from headwater_client import AsyncHeadwater, StateDefinition

from .jobs import Message


class Side:
    def __init__(self, url: str, bucket: str) -> None:
        self._client = AsyncHeadwater(url)
        self._stream = self._client.bucket(bucket).stream

    async def create(self, name: str) -> None:
        await self._stream(name).create()

    def appender(self, name: str) -> Callable[[Message], Awaitable[object]]:
        return self._stream(name).append

    async def updater(self, name: str) -> Callable[[Message], Awaitable[object]]:
        ids = StateDefinition(name="sum", version=1, initial=0, fold=lambda n, it: n + it["id"])
        handle = self._stream(name).state(ids)
        await handle.load()
        return lambda event: handle.update(lambda _: [event])

    async def write(self, name: str, messages: list[Message], _batch: int) -> None:
        async with self._stream(name).writer() as writer:
            for message in messages:
                await writer.append(message)

    async def read(self, name: str) -> AsyncIterator[Sequence[Message]]:
        async for batch in self._stream(name).read():
            yield batch.messages

    async def bootstrap(self, name: str, _offset: str) -> AsyncIterator[Sequence[Message]]:
        async with self._stream(name).bootstrap() as start:
            yield [json.loads(start.snapshot or b"")]
            yield [message async for message in start.messages]

    async def follow(self, name: str) -> AsyncIterator[Sequence[Message]]:
        async with aclosing(self._stream(name).follow()) as batches:
            async for batch in batches:
                yield batch.messages

    async def close(self) -> None:
        await self._client.close()

"""A FastAPI backend that writes each answer to a stream, and follows it to its HTTP client.

`RELAY` selects the code that talks to the server at `HEADWATER_URL`.
"""

import asyncio
import json
import os
import threading
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager
from functools import partial
from typing import Any, Protocol

import aiohttp
import httpx
from fastapi import FastAPI
from fastapi.responses import StreamingResponse
from headwater_client import AsyncHeadwater, write_answer

URL = os.environ["HEADWATER_URL"]
JSON = {"Content-Type": "application/json"}


class Relay(Protocol):
    async def create(self, chat: str) -> None: ...

    async def write(self, chat: str, tokens: AsyncIterator[str]) -> None: ...

    def follow(self, chat: str) -> AsyncIterator[list[Any]]: ...


class PackageRelay:
    def __init__(self, client: AsyncHeadwater) -> None:
        self._chats = client.bucket("demo")

    async def create(self, chat: str) -> None:
        await self._chats.stream(chat).create()

    async def write(self, chat: str, tokens: AsyncIterator[str]) -> None:
        await write_answer(self._chats.stream(chat), tokens)

    async def follow(self, chat: str) -> AsyncIterator[list[Any]]:
        async with aclosing(self._chats.stream(chat).follow()) as batches:
            async for batch in batches:
                yield batch.messages


class PlainRelay:
    """One POST for each event, and SSE for each chat. No retries and no producers."""

    def __init__(self, http: aiohttp.ClientSession) -> None:
        self._http = http

    async def create(self, chat: str) -> None:
        async with self._http.put(f"{URL}/demo/{chat}", headers=JSON):
            pass

    async def write(self, chat: str, tokens: AsyncIterator[str]) -> None:
        await self._post(chat, [{"type": "start"}])
        await self._write_tokens(chat, tokens)
        await self._post(chat, [{"type": "end", "reason": "complete"}], {"Stream-Closed": "true"})

    async def follow(self, chat: str) -> AsyncIterator[list[Any]]:
        async with self._http.get(f"{URL}/demo/{chat}?offset=-1&live=sse") as response:
            async for line in response.content:
                if line.startswith(b"data:["):
                    yield json.loads(line[5:])

    async def _write_tokens(self, chat: str, tokens: AsyncIterator[str]) -> None:
        async for text in tokens:
            await self._post(chat, [{"type": "token", "text": text}])

    async def _post(
        self, chat: str, events: list[Any], headers: dict[str, str] | None = None
    ) -> None:
        async with self._http.post(f"{URL}/demo/{chat}", json=events, headers=headers):
            pass


class BatchingRelay(PlainRelay):
    """Each POST has all tokens that have arrived during the one before."""

    async def _write_tokens(self, chat: str, tokens: AsyncIterator[str]) -> None:
        waiting: list[Any] = []
        sending: asyncio.Task[None] | None = None

        async def send() -> None:
            while waiting:
                events, waiting[:] = waiting[:], []
                await self._post(chat, events)

        async for text in tokens:
            waiting.append({"type": "token", "text": text})
            if not sending or sending.done():
                sending = asyncio.create_task(send())
        if sending:
            await sending


@asynccontextmanager
async def package() -> AsyncIterator[Relay]:
    async with AsyncHeadwater(URL, os.environ.get("TOKEN")) as client:
        yield PackageRelay(client)


@asynccontextmanager
async def package_on_httpx() -> AsyncIterator[Relay]:
    async with (
        httpx.AsyncClient(limits=httpx.Limits(max_connections=None)) as http,
        # With a token, the client is one identity, and shares its requests.
        AsyncHeadwater(URL, "unchecked", http=http) as client,
    ):
        yield PackageRelay(client)


@asynccontextmanager
async def plain(kind: type[PlainRelay]) -> AsyncIterator[Relay]:
    connector = aiohttp.TCPConnector(limit=0)
    async with aiohttp.ClientSession(connector=connector, raise_for_status=True) as http:
        yield kind(http)


RELAYS: dict[str, Callable[[], AbstractAsyncContextManager[Relay]]] = {
    "package": package,
    "package-httpx": package_on_httpx,
    "plain": partial(plain, PlainRelay),
    "plain-batching": partial(plain, BatchingRelay),
}


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with RELAYS[os.environ["RELAY"]]() as app.state.relay:
        yield


app = FastAPI(lifespan=lifespan)


async def model(tokens: int, pause_ms: int) -> AsyncIterator[str]:
    for number in range(tokens):
        await asyncio.sleep(pause_ms / 1000)
        yield f"word{number} "


@app.post("/chats/{chat}")
async def answer(chat: str, tokens: int, pause_ms: int) -> StreamingResponse:
    relay: Relay = app.state.relay
    await relay.create(chat)

    async def text() -> AsyncIterator[str]:
        writing = asyncio.create_task(relay.write(chat, model(tokens, pause_ms)))
        async for events in relay.follow(chat):
            yield "".join(event.get("text", "") for event in events)
        await writing

    return StreamingResponse(text(), media_type="text/plain")


@app.get("/usage")
async def usage() -> dict[str, float]:
    return {"cpu_seconds": time.process_time(), "threads": threading.active_count()}

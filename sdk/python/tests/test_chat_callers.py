"""One chat store whose client passes on the credential of each caller."""

import asyncio
from contextvars import ContextVar
from functools import partial

import httpx
import pytest
from headwater_client import AsyncHeadwater, HeadwaterError, drain_answers
from headwater_client.ai import AsyncChatStore

QUESTION = {"id": "1", "role": "user", "parts": []}
caller = ContextVar("caller")


def authorize(request):
    request.headers["Authorization"] = f"Bearer {caller.get()}"
    return request


async def model(chat_id):
    for letter in chat_id:
        await asyncio.sleep(0)
        yield {"type": "text-delta", "id": "0", "delta": letter}


@pytest.mark.parametrize("way", ["token function", "own HTTP client"])
async def test_each_caller_reaches_only_its_own_chat(server, async_client, name, way):
    http = httpx.AsyncClient(auth=authorize)
    if way == "token function":
        shared = AsyncHeadwater(server.url, caller.get)
    else:
        shared = AsyncHeadwater(server.url, http=http)
    chats = AsyncChatStore(shared.bucket("demo"))

    async def use(own, other):
        scopes = [f"demo/{kind}-{own}*:read,create,append,delete" for kind in ("chat", "answer")]
        caller.set((await async_client.create_key(scopes)).token)
        await chats.respond(own, [QUESTION], model(own))
        await drain_answers(shared.bucket("demo"))
        locate = partial(chats.locate, query={})
        respond = partial(chats.respond, messages=[QUESTION], chunks=model(own))
        for call in (chats.load, chats.history, locate, respond, chats.stop, chats.delete):
            assert (await chats.load(own))[1]["parts"][0]["text"] == own
            with pytest.raises(HeadwaterError) as refusal:
                await call(other)
            assert refusal.value.status == 403

    async with http, shared:
        await asyncio.gather(use(f"a{name}", f"b{name}"), use(f"b{name}", f"a{name}"))

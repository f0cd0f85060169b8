"""What the chat example does not reach with FastAPI."""

import asyncio

import pytest
from headwater_client.ai import AsyncChatStore

TOOL_RESULT = [{"id": "m", "role": "assistant", "parts": [{"type": "tool-a", "toolCallId": "1"}]}]


async def test_tool_results_of_two_tabs_start_the_model_once_unless_it_has_failed(async_client):
    calls = []

    async def model():
        calls.append(1)
        yield {"type": "start"}
        raise RuntimeError("overloaded")

    bucket = async_client.bucket("chats")
    await bucket.create()
    chats = AsyncChatStore(bucket)

    async def respond():
        return (await chats.respond("tools", TOOL_RESULT, model()))["answer"]

    async def events(answer):
        stream = bucket.stream(f"answer-tools.{answer['id']}")
        return [event async for batch in stream.follow() for event in batch.messages]

    async def held():
        await shared.wait()
        async for chunk in model():
            yield chunk

    shared = asyncio.Event()
    first = (await chats.respond("tools", TOOL_RESULT, held()))["answer"]
    second = await respond()
    assert (second["id"], second["isShared"]) == (first["id"], True)
    shared.set()
    assert (await events(first))[1:] == [
        {"type": "chunk", "chunk": {"type": "start", "messageId": "m"}},
        {"type": "end", "reason": "error"},
    ]
    assert len(calls) == 1
    retry = await respond()
    await events(retry)
    assert (retry["id"] != first["id"], len(calls)) == (True, 2)

    with pytest.raises(ValueError, match="does not match"):
        await chats.locate("a.b", {})
    await chats.delete("tools")
    assert (await chats.locate("tools", {}))["answer"] is None

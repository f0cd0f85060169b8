"""Chunks that replace each other: their rate, and the snapshot of their answer."""

import asyncio
import json

import pytest
from headwater_client import drain_answers
from headwater_client._ai.events import to_stored_chat
from headwater_client.ai import AsyncChatStore
from support import GUARD_SECONDS

QUESTION = {"id": "q", "role": "user", "parts": []}
CALL = {"type": "tool-input-available", "toolCallId": "a", "toolName": "run", "input": {}}
FINAL = {"type": "tool-output-available", "toolCallId": "a", "output": "end"}
OUTPUTS = [CALL, *(FINAL | {"output": step, "preliminary": True} for step in range(4))]
DATA = [{"type": "data-draft", "id": "d", "data": step} for step in range(4)]


async def respond(bucket, name, chunks, then=None, **options):
    async def model():
        for chunk in chunks:
            yield chunk
        if then:
            await then()

    chats = AsyncChatStore(bucket, **options)
    response = await chats.respond(name, [QUESTION], model())
    return chats, bucket.stream(f"answer-{name}.{response['answer']['id']}")


async def values(answer):
    async for batch in answer.follow():
        for chunk in (event.get("chunk", {}) for event in batch.messages):
            for member in chunk.keys() & {"output", "data"}:
                yield chunk[member]


async def fail():
    raise RuntimeError("overloaded")


@pytest.mark.parametrize(
    ("chunks", "options", "expected"),
    [
        ([*OUTPUTS, FINAL], {}, [0, 3, "end"]),
        (OUTPUTS, {"then": fail}, [0, 3]),
        (OUTPUTS, {"throttle_seconds": 0}, [0, 1, 2, 3]),
        (DATA, {}, [0, 1, 2, 3]),
        (DATA, {"throttle_data": True}, [0, 3]),
        ([chunk | {"transient": True} for chunk in DATA], {"throttle_data": True}, [0, 1, 2, 3]),
    ],
)
async def test_the_chunks_that_are_stored(async_client, name, chunks, options, expected):
    bucket = async_client.bucket("demo")
    _, answer = await respond(bucket, name, chunks, **{"throttle_seconds": float("inf"), **options})
    assert [value async for value in values(answer)] == expected
    await drain_answers(bucket)


async def test_the_last_output_is_stored_while_the_tool_is_silent(async_client, name):
    bucket = async_client.bucket("demo")
    seen = asyncio.Event()
    chats, answer = await respond(
        bucket, name, OUTPUTS, lambda: asyncio.wait_for(seen.wait(), GUARD_SECONDS)
    )
    async for value in values(answer):
        if value == 3:
            seen.set()
    await drain_answers(bucket)
    assert seen.is_set()
    assert "metadata" not in (await chats.load(name))[-1]


async def test_an_ended_answer_loads_at_the_size_of_its_messages(async_client, name):
    chunks = [{"type": "text-start", "id": "0"}, *OUTPUTS]
    for step in range(10):
        draft = {"type": "data-draft", "id": "d", "data": str(step) * 20_000}
        chunks += [draft, draft | {"transient": True}, {"type": "data-note", "data": step}]
        chunks.append({"type": "text-delta", "id": "0", "delta": str(step)})
    bucket = async_client.bucket("demo")
    chats, answer = await respond(bucket, name, chunks)
    await drain_answers(bucket)
    events = [event async for batch in answer.read() for event in batch.messages]
    expected = to_stored_chat(events, []).messages
    async with answer.bootstrap() as start:
        assert len(start.snapshot) < 1.2 * len(json.dumps(expected))
    # A reader of the chunks would fail now.
    await answer.retain(start.offset)
    assert await chats.load(name) == expected
    assert (await chats.locate(name, {}))["answer"]["hasSnapshot"]

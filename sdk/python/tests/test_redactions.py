"""Chats and runs after a redaction. sdk/scenarios has the rules of all packages."""

import asyncio
from contextlib import aclosing

import httpx
import pytest
from headwater_client import AsyncRunStore, AsyncStream, Conflict, drain_answers
from headwater_client.ai import AsyncChatStore

SECRET = "hunter2-4111"
MASKED = "x" * len(SECRET)


@pytest.fixture
def bucket(async_client):
    return async_client.bucket("demo")


@pytest.fixture
def redact(server):
    """Overwrites the first occurrence in the first page of a stream."""

    def redact(stream_id):
        url = f"{server.url}/demo/{stream_id}"
        headers = {"Authorization": f"Bearer {server.token}"}
        # The page begins with a bracket that is not stored.
        offset = httpx.get(url, headers=headers).content.index(SECRET.encode()) - 1
        body = {"ranges": [{"offset": offset, "length": len(SECRET)}]}
        httpx.post(f"{url}/redactions", headers=headers, json=body).raise_for_status()

    return redact


def question(message_id, text):
    return {"id": message_id, "role": "user", "parts": [{"type": "text", "text": text}]}


async def model():
    yield {"type": "text-start", "id": "0"}
    yield {"type": "text-delta", "id": "0", "delta": "Hello"}
    yield {"type": "text-end", "id": "0"}


async def converse(bucket, chat_id, messages):
    answer = (await AsyncChatStore(bucket).respond(chat_id, messages, model()))["answer"]
    async for _ in bucket.stream(f"answer-{chat_id}.{answer['id']}").follow():
        pass
    return answer


async def test_a_question_from_before_the_redaction_is_refused(bucket, name, redact):
    chats = AsyncChatStore(bucket)
    first = await converse(bucket, name, [question("1", SECRET)])
    await chats.locate(name, {"announce": "2/"})
    outdated = [*await chats.load(name), question("2", "Go on")]
    redact(f"answer-{name}.{first['id']}")
    with pytest.raises(Conflict):
        await chats.respond(name, outdated, model())

    incarnation = (await chats.locate(name, {"announce": "2/"}))["answer"]["incarnation"]
    assert incarnation != first["incarnation"]
    second = await converse(bucket, name, [*await chats.load(name), question("2", "Go on")])
    other_tab = (await chats.locate(name, {"known": first["id"]}))["answer"]
    for answer in second, other_tab:
        assert answer["start"]["previousIncarnation"] == incarnation
    assert (await chats.load(name))[0] == question("1", MASKED)
    await drain_answers(bucket)


async def test_a_backend_does_not_store_the_text_of_its_earlier_load_again(bucket, name, redact):
    chats = AsyncChatStore(bucket)
    first = await converse(bucket, name, [question("1", f'"Zoë"\n{SECRET}')])
    outdated = [*await chats.load(name), question("2", "Go on")]
    redact(f"answer-{name}.{first['id']}")
    await converse(bucket, name, outdated)
    assert (await chats.load(name))[:3] == [question("1", f'"Zoë"\n{MASKED}'), *outdated[1:]]
    await drain_answers(bucket)


async def test_an_edit_can_replace_an_x_in_a_chat_without_a_redaction(bucket, name):
    for text in "a box", "a bot":
        await converse(bucket, name, [question("1", text)])
    assert (await AsyncChatStore(bucket).load(name))[0] == question("1", "a bot")
    await drain_answers(bucket)


async def test_a_load_that_a_redaction_interrupts_begins_again(bucket, name, redact, monkeypatch):
    answer = await converse(bucket, name, [question("1", SECRET)])
    read, pending = AsyncStream.read, [f"answer-{name}.{answer['id']}"]

    async def interrupted(stream, *arguments, **options):
        if pending and options.get("bootstrap"):
            stream = stream.with_incarnation(answer["incarnation"])
            redact(pending.pop())
        async for batch in read(stream, *arguments, **options):
            yield batch

    monkeypatch.setattr(AsyncStream, "read", interrupted)
    assert (await AsyncChatStore(bucket).load(name))[0] == question("1", MASKED)
    assert not pending
    await drain_answers(bucket)


async def test_a_run_and_its_readers_go_on_and_its_thread_stays_busy(bucket, name, redact):
    errors, finish = [], asyncio.Event()

    async def events():
        yield SECRET
        await finish.wait()
        yield "b"

    async def shown(items):
        return [item.get("event") or item["reason"] async for item in items]

    runs = AsyncRunStore(bucket, on_error=lambda error, _: errors.append(error))
    run = await runs.start(name, events())
    async with aclosing(run.follow()) as items:
        assert (await anext(items))["event"] == SECRET
        rest = asyncio.create_task(shown(items))
        redact(f"run-{run.id}")
        with pytest.raises(Conflict, match="THREAD_BUSY"):
            await runs.start(name, [])
        assert await run.status() == "open"
        finish.set()
        assert await rest == ["b", "complete"]
    assert await run.wait() == "complete"
    assert await shown(run.follow()) == [MASKED, "b", "complete"]
    assert errors == []

"""What the chat example does not reach with FastAPI."""

import asyncio
import json
import re
from pathlib import Path
from uuid import UUID

import pytest
from headwater_client import Conflict, HeadwaterError, ai, drain_answers
from headwater_client._ai.events import StoredChat
from headwater_client._ai.log import Announced, ChatLog
from headwater_client._ai.turn import Turn, to_turn
from headwater_client.ai import AsyncChatStore

EXAMPLES = Path(__file__).parents[2] / "typescript/tests/chat-turns.json"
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
        stored = [event async for batch in stream.follow() for event in batch.messages]
        return [event for event in stored if event != {"type": "heartbeat"}]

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


def questions(*ids):
    return [{"id": name, "role": "user", "parts": []} for name in ids]


async def words(count=1):
    for _ in range(count):
        await asyncio.sleep(0.01)
        yield {"type": "text-delta", "id": "0", "delta": "\ud83d"}


async def test_the_announcement_of_a_second_tab_does_not_let_results_undo_a_removal(async_client):
    bucket = async_client.bucket("two-tabs")
    await bucket.create()
    chats = AsyncChatStore(bucket)
    messages = [*questions("1", "2"), {"id": "a", "role": "assistant", "parts": []}]
    await chats.save("chat", [{"type": "insert", "id": it["id"], "message": it} for it in messages])
    await chats.locate("chat", {"announce": "a/0"})
    await chats.save("chat", [{"type": "remove", "id": "1"}])
    await chats.locate("chat", {"announce": "a/0"})
    await chats.respond("chat", messages, words())
    await drain_answers(bucket)
    assert [message["id"] for message in await chats.load("chat")] == ["2", "a"]


async def test_a_question_that_fills_the_bucket_leaves_no_answer(server, async_client):
    bucket = async_client.bucket("full")
    await bucket.create()
    headers = {"Authorization": f"Bearer {server.token}", "Content-Type": "application/json"}
    assert server.ask("PUT", "/-/limits/full", '{"max_bytes":20000}', headers).status == 200
    chats = AsyncChatStore(bucket)
    long = {"id": "1", "role": "user", "parts": [{"type": "text", "text": "x" * 30_000}]}
    with pytest.raises(HeadwaterError) as refused:
        await chats.respond("chat", [long], words())
    assert refused.value.code == "BUCKET_BYTES_LIMIT"
    assert [entry async for entry in bucket.list(prefix="answer-")] == []
    await chats.respond("chat", questions("2"), words())
    await drain_answers(bucket)


@pytest.mark.parametrize("earlier", [[], ["1"]])
async def test_a_chat_that_is_too_large_closes_its_model_and_adds_no_stream(async_client, earlier):
    bucket = async_client.bucket(f"large-{len(earlier)}")
    await bucket.create()
    chats = AsyncChatStore(bucket)
    if earlier:
        await chats.respond("chat", questions(*earlier), words())
        await drain_answers(bucket)
    before = [entry.stream_id async for entry in bucket.list()]
    model = words()
    await anext(model)
    large = {"id": "2", "role": "user", "parts": [{"type": "text", "text": "x" * 2**25}]}
    with pytest.raises(HeadwaterError, match="The chat is too large") as refused:
        await chats.respond("chat", [large], model)
    assert (refused.value.status, refused.value.code) == (413, "BODY_TOO_LARGE")
    assert model.ag_frame is None
    assert [entry.stream_id async for entry in bucket.list()] == before


async def test_a_request_is_refused_if_it_would_drop_what_its_page_has_not_seen(async_client):
    bucket = async_client.bucket("stale")
    await bucket.create()
    chats = AsyncChatStore(bucket)

    async def ask(*ids):
        await chats.respond("chat", questions(*ids), words())
        await drain_answers(bucket)

    await ask("1", "2")
    with pytest.raises(Conflict):
        await ask("1", "3")
    await ask("1")

    # A turn overtakes a regeneration, whose first request was not announced.
    await chats.locate("chat", {"announce": "1/"})
    await ask("1", "7")
    with pytest.raises(Conflict):
        await ask("1")

    # A page announces its request, and a change comes first.
    await chats.locate("chat", {"announce": "4/"})
    note = {"type": "insert", "id": "note", "message": questions("note")[0]}
    await chats.save("chat", [note])
    with pytest.raises(Conflict):
        await ask("1", "note", "4")
    assert (await chats.locate("chat", {"announce": "4/", "first": "4"}))["hasChanges"]
    await ask("4")
    located = await chats.locate("chat", {})
    assert not located["hasChanges"]
    assert located["chat"]["incarnation"] == (await bucket.stream("chat-chat").head()).incarnation

    # An older page still has a removed question, and a route drops the beginning.
    await chats.save("chat", [{"type": "remove", "id": "4"}])
    await ask("4", "5")
    await chats.locate("chat", {"announce": "6/", "first": "5"})
    await ask("6")
    stored = await chats.load("chat")
    assert [message["id"] for message in stored if message["role"] == "user"] == ["5", "6"]
    asked = {message["id"] for version in await chats.history("chat") for message in version}
    assert asked >= {"1", "2", "7", "note", "4", "5", "6"}

    for malformed in [{}, [{"type": "remove"}], [{**note, "id": "other"}]]:
        with pytest.raises(ValueError, match="not a list of changes"):
            await chats.save("chat", malformed)


@pytest.mark.parametrize(
    "steps",
    [
        ["pending q", "ask q r"],
        ["ask p", "announce q", "ask p q r"],
        ["ask p", "announce q", "announce q", "ask p q", "ask p q r"],
    ],
)
async def test_a_late_post_hides_no_turn(async_client, monkeypatch, steps):
    bucket = async_client.bucket(f"late-{len(steps)}")
    await bucket.create()
    chats = AsyncChatStore(bucket)
    for step in steps:
        verb, *ids = step.split()
        if verb == "ask":
            await chats.respond("chat", questions(*ids), words(0))
            await drain_answers(bucket)
        else:
            await chats.locate("chat", {verb: f"{ids[0]}/"})
    with pytest.raises(Conflict):
        await chats.respond("chat", questions(*ids[:-1]), words(0))
    assert await chats.load("chat") == questions(*ids)

    # The same list is a regeneration once no announced POST can be under way.
    monkeypatch.setattr("headwater_client._ai.log.LATE_POST_MS", 0)
    await chats.respond("chat", questions(*ids[:-1]), words(0))
    await drain_answers(bucket)
    assert await chats.load("chat") == questions(*ids[:-1])


async def test_an_unannounced_question_does_not_hide_the_next_one(async_client, monkeypatch):
    bucket = async_client.bucket("overtaken-question")
    await bucket.create()
    chats = AsyncChatStore(bucket)
    append = ChatLog.append

    async def overtaken_append(log, record):
        monkeypatch.undo()
        await chats.respond("chat", questions("q", "r"), words(0))
        return await append(log, record)

    monkeypatch.setattr(ChatLog, "append", overtaken_append)
    with pytest.raises(Conflict):
        await chats.respond("chat", questions("q"), words(0))
    await drain_answers(bucket)
    assert await chats.load("chat") == questions("q", "r")


async def test_a_second_tab_gets_only_the_messages_that_it_lacks(async_client):
    bucket = async_client.bucket("second-tab")
    await bucket.create()
    chats = AsyncChatStore(bucket)
    known = (await chats.respond("chat", questions("1"), words(0)))["answer"]["id"]
    await drain_answers(bucket)
    await chats.respond("chat", questions("1", "2"), words(0))
    await drain_answers(bucket)
    answer = (await chats.locate("chat", {"known": known}))["answer"]
    assert answer["start"] == {
        "previous": known,
        "previousIncarnation": (await bucket.stream(f"answer-chat.{known}").head()).incarnation,
        "messages": [0, *questions("2")],
        "events": [{"type": "end", "reason": "complete"}],
        "offset": (await bucket.stream(f"answer-chat.{answer['id']}").head()).offset,
    }
    assert (await chats.locate("chat", {"known": "0" * 24}))["answer"]["start"] is None
    long = {"id": "3", "role": "user", "parts": [{"type": "text", "text": "a" * 2_000_000}]}
    await chats.respond("chat", [long], words(0))
    await drain_answers(bucket)
    assert (await chats.locate("chat", {"known": answer["id"]}))["answer"]["start"] is None


@pytest.mark.parametrize("read", ["load", "history", "locate"])
async def test_a_read_finds_a_chat_whose_answer_two_turns_replace(async_client, monkeypatch, read):
    bucket = async_client.bucket(f"overtaken-{read}")
    await bucket.create()
    chats = AsyncChatStore(bucket)

    async def ask(name):
        await chats.respond("chat", questions(name), words())
        await drain_answers(bucket)
        await asyncio.gather(*chats._tasks)

    def overtaken(request):
        async def read_records(stream):
            records = await request(stream)
            monkeypatch.undo()
            await ask("2")
            await ask("3")
            return records

        return read_records

    await ask("1")
    if read == "history":
        monkeypatch.setattr(ai, "_read_all", overtaken(ai._read_all))
        assert len((await chats.history("chat"))[-1]) == 6
        return
    monkeypatch.setattr(ChatLog, "read", overtaken(ChatLog.read))
    if read == "load":
        assert len(await chats.load("chat")) == 6
    else:
        assert (await chats.locate("chat", {}))["answer"]


@pytest.mark.parametrize(
    ("count", "timeout", "reason"), [(20, 60, "complete"), (10_000, 0, "interrupted")]
)
async def test_a_drain_lets_an_answer_end_within_its_limit(async_client, count, timeout, reason):
    bucket = async_client.bucket(reason)
    await bucket.create()
    response = await AsyncChatStore(bucket).respond("chat", questions("1"), words(count))
    await drain_answers(bucket, timeout=timeout)
    batches = bucket.stream(f"answer-chat.{response['answer']['id']}").follow()
    events = [event async for batch in batches for event in batch.messages]
    assert events[-1] == {"type": "end", "reason": reason}


async def test_a_route_that_passes_only_the_question_keeps_each_part_of_an_answer(async_client):
    async def model():
        for chunk in [
            {"type": "start", "messageId": "a", "messageMetadata": {"usage": {"in": 1}}},
            {"type": "start-step"},
            {"type": "reasoning-start", "id": "0"},
            {"type": "reasoning-delta", "id": "0", "delta": "hm"},
            {"type": "reasoning-end", "id": "0"},
            {"type": "tool-input-start", "toolCallId": "c", "toolName": "track"},
            {"type": "tool-input-available", "toolCallId": "c", "toolName": "track", "input": 4},
            {"type": "tool-output-available", "toolCallId": "c", "output": "Bern"},
            {"type": "data-progress", "id": "p", "data": 1},
            {"type": "data-progress", "id": "p", "data": 2},
            {"type": "text-start", "id": "0"},
            {"type": "text-delta", "id": "0", "delta": "In "},
            {"type": "text-delta", "id": "0", "delta": "Bern"},
            {"type": "message-metadata", "messageMetadata": {"usage": {"out": 2}}},
        ]:
            yield chunk
        raise RuntimeError("overloaded")

    bucket = async_client.bucket("window")
    await bucket.create()
    chats = AsyncChatStore(bucket)
    for question, chunks in [("1", model()), ("2", words()), ("3", words())]:
        await chats.respond("chat", questions(question), chunks)
        await drain_answers(bucket)
    tool = {"toolCallId": "c", "state": "output-available", "input": 4, "output": "Bern"}
    assert (await chats.load("chat"))[1] == {
        "id": "a",
        "role": "assistant",
        "metadata": {"usage": {"in": 1, "out": 2}, "answerState": "failed"},
        "parts": [
            {"type": "step-start"},
            {"type": "reasoning", "id": "0", "text": "hm", "state": "done"},
            {"type": "tool-track", **tool},
            {"type": "data-progress", "id": "p", "data": 2},
            {"type": "text", "text": "In Bern", "state": "streaming"},
        ],
    }
    await chats.delete("chat")
    assert await chats.history("chat") == []


def to_message(word):
    name, text, is_streaming, state = re.fullmatch(
        r"(\w+)(?:=(\w+))?(…)?(?:!(\w+))?", word
    ).groups()
    part = {"type": "text", "text": text or name, "state": "streaming" if is_streaming else "done"}
    message = {"id": name, "role": "user" if name[0] == "q" else "assistant", "parts": [part]}
    return message | {"metadata": {"answerState": state}} if state else message


def to_change(word):
    written, _, before = word[1:].partition("<")
    message = to_message(written)
    if word[0] == "-":
        return {"type": "remove", "id": message["id"]}
    if word[0] == "~":
        return {"type": "update", "id": message["id"], "members": {"parts": message["parts"]}}
    return {"type": "insert", "id": message["id"], "message": message, "before": before}


def test_a_request_does_to_a_chat_what_it_does_in_typescript():
    for example in json.loads(EXAMPLES.read_text(encoding="utf-8"))["examples"]:
        check_turn(example)


def check_turn(example):
    def parsed(member, parse):
        return [parse(word) for word in example.get(member, "").split()]

    original = parsed("stored", to_message)
    state = example.get("state", "complete")
    stored = StoredChat([], original, parsed("changes", to_change), state=state)
    announced = None
    if (given := example.get("announced")) is not None:
        is_stale = given.pop("isStale", False)
        is_ambiguous = given.pop("isAmbiguous", False)
        announced = Announced(is_stale=is_stale, is_ambiguous=is_ambiguous, **given)
    expected = None
    if example["turn"]:
        expected = Turn(parsed("turn", to_message), parsed("carried", to_change), example["hides"])
    turn = to_turn(parsed("sent", to_message), stored, announced, example.get("wasNew", False))
    assert turn == expected, example["name"]


async def test_chunks_that_replace_each_other_take_the_values_of_an_append(async_client, name):
    async def model():
        yield {"type": "start", "messageId": "a"}
        for number in range(3):
            yield {"type": "data-order", "id": "0", "data": {"id": UUID(int=number)}}

    bucket = async_client.bucket("chats")
    await bucket.create()
    chats = AsyncChatStore(bucket, throttle_data=True)
    await chats.respond(name, [{"id": "q", "role": "user", "parts": []}], model())
    await drain_answers(bucket)
    _, answer = await chats.load(name)
    assert [part["data"] for part in answer["parts"]] == [{"id": str(UUID(int=2))}]

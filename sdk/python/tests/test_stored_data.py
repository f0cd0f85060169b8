"""The package continues with what the packages of each release have stored.

tests/released/README.md lists the streams of these fixtures.
"""

import json
import operator
import subprocess
from pathlib import Path

import pytest
from headwater_client import AsyncHeadwater, AsyncRunStore, StateDefinition
from headwater_client.ai import AsyncChatStore
from server import Server

FIXTURES = Path(__file__).parents[3] / "tests/released/data"
CHATS = {"plain": ["one?", "one", "two?", "two"], "edited": ["first?", "one"]}


def migrate(old):
    return int(old.removeprefix(b"due=")) if isinstance(old, bytes) else old


DUE = StateDefinition(name="due ü", version=1, initial=0, fold=operator.add, migrate={0: migrate})


async def continue_state(bucket, name):
    handle = bucket.stream(f"state-{name}").state(DUE)
    assert (await handle.load()).state == 40
    repeated = await handle.update(lambda _due: [-100], key="coupon ü")
    assert (repeated.duplicate, repeated.events) == (True, [-2])
    assert (await handle.update(lambda _due: [7])).state == 47


async def continue_chat(bucket, name):
    async def model():
        yield {"type": "text-start", "id": "0"}
        yield {"type": "text-delta", "id": "0", "delta": "next"}
        yield {"type": "text-end", "id": "0"}

    def texts_of(messages):
        return [message["parts"][-1]["text"] for message in messages]

    chats = AsyncChatStore(bucket)
    stored = await chats.load(name)
    assert texts_of(stored) == CHATS[name]
    assert (await chats.history(name))[-1] == stored
    question = {"id": "next?", "role": "user", "parts": [{"type": "text", "text": "next?"}]}
    response = await chats.respond(name, [*stored, question], model())
    answer = bucket.stream(f"answer-{name}.{response['answer']['id']}")
    assert [batch.closed async for batch in answer.follow()][-1]
    assert texts_of(await chats.load(name)) == [*CHATS[name], "next?", "next"]


async def continue_thread(bucket, name):
    runs = AsyncRunStore(bucket)
    items = [item async for item in (await runs.newest(name)).follow()]
    shown = [item.get("event") or item["reason"] for item in items]
    assert shown == [{"step": 1}, {"step": 2}, "complete"]
    assert await (await runs.start(name, [{"step": 3}])).wait() == "complete"


#: By the first word of a stream's id. Only the TypeScript package interprets the other streams.
CHECKS = {"state": continue_state, "chat": continue_chat, "thread": continue_thread}


@pytest.mark.parametrize(
    "archive", sorted(FIXTURES.glob("*/packages.tar.gz")), ids=lambda path: path.parent.name
)
async def test_the_package_continues_with_the_data_of_a_release(archive, tmp_path):
    subprocess.run(["tar", "-xzf", archive, "-C", tmp_path], check=True)
    answers = json.loads((tmp_path / "index.json").read_text())["answers"]
    server = Server(tmp_path / "data")
    try:
        async with AsyncHeadwater(server.url) as client:
            for listing in (json.loads(answer["body"]) for answer in answers.values()):
                for entry in listing["streams"]:
                    kind, _, name = entry["stream_id"].partition("-")
                    if kind in CHECKS:
                        await CHECKS[kind](client.bucket(listing["bucket_id"]), name)
    finally:
        server.kill()

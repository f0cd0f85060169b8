"""usage: write_stored_data.py URL

Fills the bucket `python` for the fixture of a release. tests/released/README.md lists the streams.
"""

import asyncio
import operator
import sys

from headwater_client import AsyncHeadwater, AsyncRunStore, Headwater, StateDefinition, write_answer
from headwater_client.ai import AsyncChatStore

CENTURY_SECONDS = 3_153_600_000


def store_state(bucket):
    stream = bucket.stream("state-named")
    stream.create(attrs={"customer": "Zoë"})
    with stream.writer(producer=("job ü", 1)) as writer:
        writer.append(30)
        writer.append(12)
    offset = stream.head().offset
    due = StateDefinition(name="due ü", version=1, initial=0, fold=operator.add)
    stream.state(due, snapshot_every=2).load()
    stream.state(due).update(lambda _due: [-2], key="coupon ü")
    stream.retain(offset)


async def each_of(*items):
    for item in items:
        yield item


async def store_tokens(bucket):
    stream = bucket.stream("tokens")
    await stream.create()
    await write_answer(stream, each_of("It is ", "paid."))


async def store_chats(bucket):
    chats = AsyncChatStore(bucket)

    def parts(text):
        return [{"type": "text", "text": text}]

    async def ask(chat_id, text, answer, progress=()):
        await chats.locate(chat_id, {"announce": text})
        messages = [*await chats.load(chat_id), {"id": text, "role": "user", "parts": parts(text)}]
        chunks = each_of(
            {"type": "start"},
            *({"type": "data-progress", "id": "progress", "data": data} for data in progress),
            {"type": "text-start", "id": "0"},
            {"type": "text-delta", "id": "0", "delta": answer},
            {"type": "text-end", "id": "0"},
            {"type": "finish"},
        )
        await chats.respond(chat_id, messages, chunks)
        await asyncio.gather(*chats._tasks)

    await ask("plain", "one?", "one")
    # An answer with so much replaced data gets a snapshot.
    await ask("plain", "two?", "two", ["x" * 2000] * 20)
    await ask("edited", "one?", "one")
    edit = {"type": "update", "id": "one?", "members": {"parts": parts("first?")}}
    await chats.save("edited", [edit])


async def store_run(bucket):
    runs = AsyncRunStore(bucket, ttl_seconds=CENTURY_SECONDS)
    await (await runs.start("plain", [{"step": 1}, {"step": 2}])).wait()


async def main(url):
    with Headwater(url) as blocking:
        blocking.bucket("python").create()
        store_state(blocking.bucket("python"))
    async with AsyncHeadwater(url) as client:
        bucket = client.bucket("python")
        await store_tokens(bucket)
        await store_chats(bucket)
        await store_run(bucket)


asyncio.run(main(sys.argv[1]))

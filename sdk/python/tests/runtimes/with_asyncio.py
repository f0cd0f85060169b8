"""Event loops share the clients of a module, in turn and at the same time."""

import asyncio
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from headwater_client import AsyncHeadwater, ClientClosed
from headwater_client._write import outbox
from scenario import connect, use

# The appends at the end of an event loop outlast a stall of the machine.
outbox.GRACE_SECONDS = 60

client, blocking = AsyncHeadwater(*sys.argv[1:3]), connect()


async def append_and_follow(name, others):
    stream = client.stream(f"{sys.argv[3]}-{name}")
    await stream.create()
    batches = stream.follow()
    await anext(batches)
    others.wait()
    await asyncio.gather(*map(stream.append, range(5)))
    await stream.close()
    assert sorted([each async for batch in batches for each in batch.messages]) == [*range(5)]
    use(blocking)


async def follow_until_closed(client, following):
    with pytest.raises(ClientClosed):
        async for _ in client.stream(sys.argv[3]).follow():
            following.set()


async def leave_messages_queued():
    writer = client.stream(sys.argv[3]).writer()
    for number in range(100):
        await writer.append(number)


asyncio.run(append_and_follow("first", threading.Barrier(1)))
with ThreadPoolExecutor() as pool:
    barrier = threading.Barrier(3)
    list(pool.map(asyncio.run, [append_and_follow(name, barrier) for name in "abc"]))
    other, following = AsyncHeadwater(*sys.argv[1:3]), threading.Event()
    follower = pool.submit(asyncio.run, follow_until_closed(other, following))
    following.wait()
    asyncio.run(other.close())
    follower.result()
asyncio.run(leave_messages_queued())

"""usage: python worker.py SIDE URL

Answers each line of JSON, which names a queue to drain, with the seconds that this has taken.
"""

import asyncio
import contextlib
import json
import sys
import time
from typing import Any

from headwater_client import AsyncHeadwater, Batch
from redis.asyncio import Redis

#: The name of the pool, and of the consumer group.
WORKERS = "workers"


async def drain_pool(client: AsyncHeadwater, queue: str, count: int, slots: int) -> float:
    """Returns the time at which all messages were acknowledged, which is before the stop."""
    left, finished = count, asyncio.Event()

    async def handle(_name: str, batch: Batch) -> None:
        nonlocal left
        left -= len(batch.messages)
        if left == 0:
            finished.set()

    pool = client.bucket(queue).subscription(WORKERS)
    working = asyncio.create_task(pool.work(handle, concurrency=slots))
    await finished.wait()
    path = f"/-/subscriptions/{queue}/{WORKERS}"
    while (await client.request("GET", path, params={"limit": "1"})).json()["pending_streams"]:
        pass
    ended = time.perf_counter()
    working.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await working
    return ended


async def drain_redis(client: Redis, queue: str, readers: int, size: int) -> None:
    async def consume(reader: int) -> None:
        while True:
            read: Any = await client.xreadgroup(WORKERS, f"reader-{reader}", {queue: ">"}, size)
            if not read:
                return
            entries = read[0][1]
            for _, fields in entries:
                json.loads(fields[b"message"])
            await client.xack(queue, WORKERS, *(entry_id for entry_id, _ in entries))

    await asyncio.gather(*map(consume, range(readers)))


async def main(side: str, url: str) -> None:
    client = AsyncHeadwater(url) if side == "headwater" else Redis.from_url(url, protocol=2)
    for line in sys.stdin:
        job = json.loads(line)
        began = time.perf_counter()
        if isinstance(client, AsyncHeadwater):
            ended = await drain_pool(client, job["queue"], job["count"], job["slots"])
        else:
            readers = job["slots"] if side == "redis" else 1
            await drain_redis(client, job["queue"], readers, job["size"] * job["slots"] // readers)
            ended = time.perf_counter()
        print(json.dumps([ended - began]), flush=True)


asyncio.run(main(*sys.argv[1:]))

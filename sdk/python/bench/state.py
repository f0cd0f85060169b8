"""The Python side of `bench/state/run` in the project's root, which starts this program."""

import asyncio
import json
import sys
import time
import uuid
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from dataclasses import replace
from functools import reduce
from typing import Any

from headwater_client import AsyncBucket, AsyncHeadwater, StateDefinition

CONCURRENCY = 16


def fold(cents: int, event: Any) -> int:
    return cents + int(event["data"]["cents"])


def decide(_cents: int) -> list[object]:
    return [{"type": "deposited", "data": {"cents": 1}}]


ACCOUNT = StateDefinition(name="account", version=1, initial=0, fold=fold)
WITH_ATTRS = replace(ACCOUNT, attrs=lambda cents: {"cents": cents})


async def command_of(bucket: AsyncBucket, account: int, way: str) -> Callable[[], Awaitable[int]]:
    """A function that deposits a cent, and returns the balance."""
    stream = bucket.stream(f"account-{account}")
    definition = WITH_ATTRS if way == "attrs" else ACCOUNT
    if kept := None if way == "new" else stream.state(definition, snapshots=True):
        await kept.load()

    async def deposit() -> int:
        return (await (kept or stream.state(definition, snapshots=True)).update(decide)).state

    return deposit


async def commands(
    bucket: AsyncBucket, streams: int, events: int, way: str, writers: int = CONCURRENCY
) -> float:
    waiting = iter([await command_of(bucket, account, way) for account in range(streams)])

    async def loop() -> None:
        for deposit in waiting:
            assert await deposit() == events

    began = time.perf_counter()
    await asyncio.gather(*(loop() for _ in range(writers)))
    return time.perf_counter() - began


async def command(bucket: AsyncBucket, account: int, events: int) -> float:
    deposit = await command_of(bucket, account, "new")
    began = time.perf_counter()
    assert await deposit() == events
    return time.perf_counter() - began


async def concurrent(bucket: AsyncBucket, updates: int, way: str) -> float:
    deposit = await command_of(bucket, 0, way)
    began = time.perf_counter()
    assert len(set(await asyncio.gather(*(deposit() for _ in range(updates))))) == updates
    return time.perf_counter() - began


async def rebuild(bucket: AsyncBucket, events: int, times: bool = False) -> float:
    began, cents = time.perf_counter(), 0
    async with aclosing(bucket.follow(times=times)) as batches:
        while cents < events:
            cents = reduce(fold, (await anext(batches)).messages, cents)
    assert cents == events
    return time.perf_counter() - began


async def work(bucket: AsyncBucket, streams: int, concurrency: int) -> float:
    seen = set()

    def handle(stream_id: str, _batch: object) -> None:
        seen.add(stream_id)
        if len(seen) == streams:
            worker.cancel()

    began = time.perf_counter()
    worker = asyncio.create_task(bucket.subscription("jobs").work(handle, concurrency=concurrency))
    with suppress(asyncio.CancelledError):
        await worker
    return time.perf_counter() - began


def merge(state: dict[str, Any], event: Any) -> dict[str, Any]:
    return {**state, **event}


async def large(
    bucket: AsyncBucket, entries: int, immutable: bool, way: str, updates: int
) -> float:
    """The processor time for updates or followed events of a large state."""
    stream = bucket.stream(uuid.uuid4().hex)
    await stream.create()
    items = {str(number): {"no": number, "title": "An item"} for number in range(entries)}
    await stream.append({"items": items, "visits": 0})
    shop = StateDefinition(name="shop", version=1, initial=dict, fold=merge, immutable=immutable)
    handle = stream.state(shop)
    async with aclosing(handle.follow()) as states:
        last = await anext(states)
        began = time.process_time()
        for visits in range(updates):
            if way == "update":
                last = await handle.update(lambda state: [{"visits": state["visits"] + 1}])
            else:
                await stream.append({"visits": visits + 1})
                last = await anext(states)
        seconds = time.process_time() - began
    assert last.state == {"items": items, "visits": updates}
    return seconds


WORKS: dict[str, Callable[..., Awaitable[float]]] = {
    "commands": commands,
    "command": command,
    "concurrent": concurrent,
    "rebuild": rebuild,
    "large": large,
    "work": work,
}


async def main() -> None:
    async with AsyncHeadwater(sys.argv[1], sys.argv[2]) as client:
        while line := await asyncio.to_thread(sys.stdin.readline):
            job = json.loads(line)
            work, bucket = WORKS[job.pop("work")], client.bucket(job.pop("bucket"))
            print(await work(bucket, **job), flush=True)


if __name__ == "__main__":
    asyncio.run(main())

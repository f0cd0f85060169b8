"""Does the jobs of one side with asyncio."""

import asyncio
import sys
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import aclosing, asynccontextmanager
from importlib import import_module
from typing import Protocol

from .jobs import Job, Message, Tally, answer, in_batches, jobs

Batches = AsyncGenerator[Sequence[Message], None]


class Side(Protocol):
    """A side has only the methods that its tasks need."""

    async def create(self, name: str) -> None: ...
    def appender(self, name: str) -> Callable[[Message], Awaitable[object]]: ...
    async def updater(self, name: str) -> Callable[[Message], Awaitable[object]]: ...
    async def write(self, name: str, messages: list[Message], batch: int) -> None: ...
    async def scatter(self, names: list[str], messages: list[Message]) -> None: ...
    def read(self, name: str) -> Batches: ...
    def bootstrap(self, name: str, offset: str) -> Batches: ...
    def follow(self, name: str) -> Batches: ...
    async def close(self) -> None: ...


@asynccontextmanager
async def timed() -> AsyncIterator[None]:
    await asyncio.to_thread(answer, "ready")
    yield
    await asyncio.to_thread(answer, "done")


async def append(side: Side, job: Job, messages: list[Message]) -> None:
    names, callers = job["streams"], job["callers"]
    is_update = job["action"] == "update"
    calls = [await side.updater(it) if is_update else side.appender(it) for it in names]

    async def caller(first: int) -> None:
        for message in messages[first::callers]:
            await calls[first % len(calls)](message)

    async with timed():
        await asyncio.gather(*map(caller, range(callers)))


async def follow(side: Side, names: list[str], each: int, tally: Tally) -> None:
    opened, delivered = asyncio.Event(), asyncio.Event()

    async def follower(name: str) -> None:
        left = each + 2
        async with aclosing(side.follow(name)) as batches:
            async for messages in batches:
                tally.take(messages)
                if tally.count == len(names):
                    opened.set()
                if tally.count == len(names) * (each + 1):
                    delivered.set()
                if (left := left - len(messages)) <= 0:
                    return

    async def clock() -> None:
        await opened.wait()
        async with timed():
            await delivered.wait()

    await asyncio.gather(clock(), *map(follower, names))


async def run(side: Side, job: Job, messages: list[Message], tally: Tally) -> None:
    action, names = job["action"], job["streams"]
    if action in ("append", "update"):
        return await append(side, job, messages)
    if action == "follow":
        return await follow(side, names, job["each"], tally)
    async with timed():
        if action == "write":
            await side.write(names[0], messages, job["batch"])
        elif action == "scatter":
            for batch in in_batches(messages, len(names)):
                await side.scatter(names, batch)
        elif action == "create":
            for name in names:
                await side.create(name)
        else:
            for name in names:
                read = side.read(name) if action == "read" else side.bootstrap(name, job["offset"])
                async for part in read:
                    tally.take(part)


async def main(kind: str, url: str, bucket: str) -> None:
    side: Side = import_module(f".async_{kind}", __package__).Side(url, bucket)
    for job, messages, tally in jobs():
        await run(side, job, messages, tally)
    await side.close()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))

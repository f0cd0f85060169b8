"""usage: runs_worker.py URL BUCKET

The Python side of bench/runs/run. It prints a number when it is ready, and one for each job.
"""

import asyncio
import json
import signal
import sys
import time
from collections.abc import AsyncIterator
from uuid import uuid4

from headwater_client import AsyncHeadwater, AsyncRun, AsyncRunStore

TOKEN_SECONDS = 0.01
# Between two questions, so that each finds the worker idle.
PAUSE_SECONDS = 0.02


class Jobs:
    def __init__(self, runs: AsyncRunStore) -> None:
        self._runs = runs
        self._finished = asyncio.Queue[None]()

    async def tokens(self, count: int | None) -> AsyncIterator[object]:
        """Without a count, it prints a line and stays silent."""
        if count is None:
            print(0, flush=True)
            await asyncio.Event().wait()
        for _ in range(count or 0):
            yield {"text": "token "}
            await asyncio.sleep(TOKEN_SECONDS)
        self._finished.put_nowait(None)

    async def begin(self, method: str, count: int | None) -> AsyncRun:
        if method == "submit":
            return await self._runs.submit(uuid4().hex, count, key="question")
        return await self._runs.start(uuid4().hex, self.tokens(count))

    async def first_event_ms(self, method: str) -> float:
        await asyncio.sleep(PAUSE_SECONDS)
        began = time.monotonic()
        run = await self.begin(method, 1)
        times = [time.monotonic() async for _ in run.follow()]
        await self._finished.get()
        return 1000 * (times[0] - began)

    async def stream(self, method: str, runs: int, tokens: int) -> float:
        """No reader follows the runs while they stream."""
        begun = await asyncio.gather(*(self.begin(method, tokens) for _ in range(runs)))
        for _ in begun:
            await self._finished.get()
        for run in begun:
            assert await run.wait() == "complete"
        return 0

    async def answer_lines(self) -> None:
        print(0, flush=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            job = json.loads(line)
            if (work := job.pop("work")) == "silent":
                await self.begin("submit", None)
            else:
                measure = self.first_event_ms(**job) if work == "first" else self.stream(**job)
                print(await measure, flush=True)


async def main(url: str, bucket: str) -> None:
    async with AsyncHeadwater(url) as client:
        runs = AsyncRunStore(client.bucket(bucket))
        jobs = Jobs(runs)
        work = runs.work(lambda _thread, _run, count: jobs.tokens(count), concurrency=1000)
        worker = asyncio.create_task(work)
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, worker.cancel)
        await asyncio.gather(worker, jobs.answer_lines())


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))

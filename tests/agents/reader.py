"""Prints the items of a thread's newest run, and stops the run at its first event."""

import asyncio
import json
import os
import sys

from headwater_client import AsyncHeadwater, AsyncRunStore


async def main(thread_id):
    async with AsyncHeadwater(os.environ["STREAM_URL"], os.environ["STREAM_KEY"]) as client:
        runs = AsyncRunStore(client.bucket("plain"))
        async for item in (await runs.newest(thread_id)).follow():
            print(json.dumps(item))
            await runs.stop(thread_id)


asyncio.run(main(sys.argv[1]))

"""Does the same as worker.mjs."""

import asyncio
import sys

from headwater_client import AsyncHeadwater


async def main(url, key):
    async with AsyncHeadwater(url, key) as client:

        async def handle(stream_id, batch):
            log = client.bucket(batch.bucket).with_lease(batch.lease).stream("log")
            for job in batch.messages:
                if job.get("is_bad"):
                    raise ValueError("a bad message")
                entry = {**job, "stream": stream_id, "lease": batch.lease}
                await log.append({**entry, "step": "begin"})
                await asyncio.sleep(0.01)
                await log.append({**entry, "step": "end"})

        await client.pools("jobs").work(handle, concurrency=50, on_error=lambda *_: None)


asyncio.run(main(*sys.argv[1:]))

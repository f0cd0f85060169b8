"""usage: any_worker.py ask THREAD | serve

Runs the guide's Python recipes for any framework in the bucket `plain`.
"""

import asyncio
import os
import sys

from any_framework import ask, serve
from headwater_client import AsyncHeadwater
from pydantic import BaseModel


class Delta(BaseModel):
    text: str


async def events(_thread_id, _run_id, question):
    yield Delta(text=f"Python: {question}")
    if question == "silent":
        await asyncio.Event().wait()


async def main(command, thread_id=""):
    async with AsyncHeadwater(os.environ["STREAM_URL"], os.environ["STREAM_KEY"]) as client:
        if command == "ask":
            await ask(client.bucket("plain"), thread_id, {"id": "1", "text": "silent"})
        else:
            await serve(client.bucket("plain"), events)


asyncio.run(main(*sys.argv[1:]))

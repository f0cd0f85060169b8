"""Runs the guide's Python recipe for any framework, with an agent that yields a model."""

import asyncio
import os

from any_framework import ask
from headwater_client import AsyncHeadwater
from pydantic import BaseModel


class Delta(BaseModel):
    text: str


class Agent:
    async def stream(self, question):
        yield Delta(text=question)


async def main():
    async with AsyncHeadwater(os.environ["STREAM_URL"], os.environ["STREAM_KEY"]) as client:
        await ask(client.bucket("demo"), "any", Agent(), "hello")


asyncio.run(main())

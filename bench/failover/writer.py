"""usage: writer.py python|asyncio URL STREAM

Appends each line of its input, which is a number, with a client of the Python package.
"""

import asyncio
import sys

from headwater_client import AsyncHeadwater, Headwater


def append_blocking(url: str, name: str) -> None:
    stream = Headwater(url).bucket("demo").stream(name)
    for line in sys.stdin:
        stream.append(int(line))


async def append_with_asyncio(url: str, name: str) -> None:
    async with AsyncHeadwater(url) as client:
        stream = client.bucket("demo").stream(name)
        while line := await asyncio.to_thread(sys.stdin.readline):
            await stream.append(int(line))


if __name__ == "__main__":
    kind, *arguments = sys.argv[1:]
    if kind == "asyncio":
        asyncio.run(append_with_asyncio(*arguments))
    else:
        append_blocking(*arguments)

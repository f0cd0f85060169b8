"""The FastAPI backend of the benchmark, under uvicorn."""

import asyncio

import pytest
import relay


@pytest.fixture(autouse=True)
def no_earlier_chats(client):
    """The test counts the chats of a bucket that other tests use too."""
    bucket = client.bucket("demo")
    for chat in bucket.list(prefix="chat-"):
        bucket.stream(chat.stream_id).delete()


async def test_200_chats_are_complete_through_kill_9_without_a_thread(server, async_client):
    with relay.backend("package", server.url, server.token) as url:
        async with relay.browsers() as http:
            threads = (await relay.usage(http, url))["threads"]
            # The tokens take longer than the checks before the kill, even on a busy machine.
            chats = asyncio.gather(*(relay.chat(http, url, 30) for _ in range(relay.CHATS)))
            while not chats.done():
                listed = async_client.bucket("demo").list(prefix="chat-")
                if sum([int(each.offset) > 100 async for each in listed]) == relay.CHATS:
                    break
                await asyncio.sleep(0.1)
            server.kill()
            try:
                assert not chats.done()
                assert (await relay.usage(http, url))["threads"] == threads
            finally:
                server.start()
            await chats
            assert (await relay.usage(http, url))["threads"] == threads

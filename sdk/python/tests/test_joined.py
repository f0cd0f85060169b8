"""Concurrent appends to one stream. sdk/scenarios has those with failing routes."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from itertools import accumulate

import httpx
import pytest
from headwater_client import AsyncHeadwater, HeadwaterError
from support import collect
from test_stream import messages


@pytest.fixture
def path(name):
    return f"demo/{name}"


def ends_of(texts):
    """The offset after each message, which is a string without escapes."""
    return dict(zip(texts, accumulate(len(text.encode()) + 3 for text in texts), strict=True))


def test_each_thread_gets_the_offset_after_its_own_messages(stream):
    texts = [f"{number}{'ü' * (number % 7)}" for number in range(100)]
    with ThreadPoolExecutor(20) as pool:
        offsets = list(pool.map(lambda text: int(stream.append(f"-{text}", text).offset), texts))
    ends = ends_of(messages(stream.read()))
    assert (len(ends), offsets) == (200, [ends[text] for text in texts])


class Gateway(httpx.AsyncHTTPTransport):
    """Refuses each request with the message `bad`, and can lose the first joined response."""

    def __init__(self, loses_response=False):
        super().__init__()
        self.posts = 0
        self._loses_response = loses_response

    async def handle_async_request(self, request):
        self.posts += request.method == "POST"
        # The first call goes alone, and the others wait for it.
        if self.posts == 2 and self._loses_response:
            self._loses_response = False
            await (await super().handle_async_request(request)).aclose()
            raise httpx.ReadError("lost")
        if b'"bad"' in request.content:
            return httpx.Response(413)
        return await super().handle_async_request(request)


async def append_all(server, path, gateway, texts):
    async with (
        httpx.AsyncClient(transport=gateway) as http,
        AsyncHeadwater(server.url, server.token, http=http) as client,
    ):
        stream = client.stream(path)
        results = await asyncio.gather(*map(stream.append, texts), return_exceptions=True)
        return results, await collect(stream.read())


async def test_waiting_appends_become_one_in_the_order_of_their_calls(server, stream, path):
    gateway, texts = Gateway(), list(map(str, range(50)))
    results, stored = await append_all(server, path, gateway, texts)
    assert (gateway.posts, stored) == (2, texts)
    assert [int(result.offset) for result in results] == [ends_of(stored)[text] for text in texts]


async def test_a_refused_message_fails_only_its_own_call(server, stream, path):
    texts = list(map(str, range(10)))
    (*results, last), stored = await append_all(server, path, Gateway(), [*texts, "bad"])
    assert (stored, last.status) == (texts, 413)
    assert [int(result.offset) for result in results] == [ends_of(stored)[text] for text in texts]


async def test_appends_that_may_be_stored_are_not_sent_again_separately(server, stream, path):
    texts = [*map(str, range(10)), "bad"]
    results, stored = await append_all(server, path, Gateway(loses_response=True), texts)
    assert stored == texts
    assert all(isinstance(result, HeadwaterError) for result in results[1:])

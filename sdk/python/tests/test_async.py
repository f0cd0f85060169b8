"""The asynchronous client: its methods, tasks, event loops and HTTP clients."""

import asyncio
import gc
import inspect
import threading
from contextlib import aclosing
from contextvars import ContextVar

import aiohttp
import headwater_client
import httpx
import httpx2
import pytest
from headwater_client import AsyncHeadwater, ClientClosed
from headwater_client._http.with_aiohttp import AiohttpTransport, _OpenResponse
from headwater_client._read import follower, shared_reads
from support import collect, other_tasks, until
from test_stream import SUM, refused


@pytest.mark.parametrize("kind", ["Headwater", "Bucket", "Stream", "Subscription", "Writer"])
def test_both_forms_have_the_same_methods_and_parameters(kind):
    def methods(name):
        members = vars(getattr(headwater_client, name)).items()
        return {
            name: [(p.name, p.kind, p.default) for p in inspect.signature(f).parameters.values()]
            for name, f in members
            if not name.startswith("_")
        }

    assert methods(kind) == methods(f"Async{kind}")


async def test_a_stream_is_written_updated_and_bootstrapped(async_client, path):
    async def double(total):
        return [total]

    stream = async_client.stream(path)
    await stream.create()
    async with stream.writer() as writer:
        await writer.append(1)
        await writer.append(2)
    offset = (await stream.head()).offset
    await stream.publish_snapshot(offset, b"3")
    assert (await stream.state(SUM).update(double)).state == 6
    async with stream.bootstrap() as start:
        assert (start.snapshot, [each async for each in start.messages]) == (b"3", [3])
    await stream.delete()
    with refused("STREAM_NOT_FOUND"):
        await collect(stream.read())


@pytest.mark.parametrize("end", ["aclose", "cancel", "abandon"])
async def test_a_follower_that_ends_leaves_no_task(async_client, name, end):
    stream, before = async_client.stream(f"demo/{name}"), asyncio.all_tasks()
    await stream.create()
    batches = stream.follow()
    await anext(batches)
    await stream.append(1)
    assert (await anext(batches)).messages == [1]
    assert other_tasks(before)
    if end == "aclose":
        await batches.aclose()
    elif end == "cancel":
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(collect(batches), 0.01)
    else:
        del batches
        gc.collect()
    await until(lambda: not other_tasks(before))


async def test_readers_that_stop_asking_lose_their_connection_and_no_message(async_client, name):
    bucket, before = async_client.bucket("demo"), asyncio.all_tasks()
    stream = bucket.stream(name)
    await stream.create()
    batches, feed = stream.follow(), bucket.changes(prefix=name)
    for number in range(2):
        await stream.append(number)
        await asyncio.gather(anext(batches), anext(feed))
    await until(lambda: not other_tasks(before))
    await stream.close(2)
    assert await collect(batches) == [2]
    assert (await anext(feed)).streams[0].closed


async def test_a_slow_follower_holds_a_limited_number_of_bytes(async_client, name, monkeypatch):
    monkeypatch.setattr(follower, "MAX_WAITING_BYTES", 10)
    # Two keep-alive events would also take the slow follower off its connection.
    monkeypatch.setattr(follower.Follower, "keep_alive", lambda *_, **__: True)
    stream = async_client.stream(f"demo/{name}")
    await stream.create()
    slow, fast = stream.follow(), stream.follow()
    for number in range(2):
        await stream.append([number])
        first, second = await asyncio.gather(anext(slow), anext(fast))
        assert first.messages[0] is not second.messages[0]
    for _ in range(6):
        await stream.append("12345678")
        while not (await anext(fast)).messages:
            pass
    assert len((await anext(slow)).messages) == 1
    await stream.close()
    assert len(await collect(slow)) == 5


async def test_more_streams_than_a_connection_takes_are_followed(async_client, name, monkeypatch):
    monkeypatch.setattr(shared_reads, "MAX_STREAMS", 2)
    streams = [async_client.stream(f"demo/{name}-{number}") for number in range(5)]
    await asyncio.gather(*(stream.create() for stream in streams))
    followers = asyncio.gather(*(collect(stream.follow()) for stream in streams))
    connections = async_client._session.part(shared_reads.SharedReads).connections
    await until(lambda: len(connections.get(("demo", False), ())) == 3)
    await asyncio.gather(*(stream.close(number) for number, stream in enumerate(streams)))
    assert await followers == [[number] for number in range(5)]
    assert connections == {}


async def test_an_event_that_arrives_while_a_join_replaces_its_request_is_delivered_once(
    async_client, name, monkeypatch
):
    first, second = (async_client.stream(f"demo/{name}-{number}") for number in range(2))
    await asyncio.gather(first.create(), second.create())
    connections = async_client._session.part(shared_reads.SharedReads).connections
    read = _OpenResponse.read
    is_holding = asyncio.Event()

    async def hold_the_message(response):
        chunk = await read(response)
        if b'"messages":[1]' in chunk and not is_holding.is_set():
            is_holding.set()
            # Continues in the step of the event loop that follows the start of the next request.
            while len(connections["demo", False][0]._positions) < 2:
                await asyncio.sleep(0)
        return chunk

    monkeypatch.setattr(_OpenResponse, "read", hold_the_message)
    following = asyncio.create_task(collect(first.follow()))
    await until(lambda: connections and connections["demo", False][0]._has_event)
    await first.append(1)
    await is_holding.wait()
    joining = asyncio.create_task(collect(second.follow()))
    await until(lambda: len(connections["demo", False][0]._positions) == 2)
    await asyncio.gather(first.close(), second.close())
    assert await following == [1]
    assert await joining == []


async def test_a_quiet_follower_beside_a_busy_one_gets_empty_batches(
    async_client, name, monkeypatch
):
    monkeypatch.setattr(shared_reads, "KEEP_ALIVE_SECONDS", 0.1)
    busy, quiet = (async_client.stream(f"demo/{name}-{number}") for number in range(2))
    await asyncio.gather(busy.create(), quiet.create())
    following = asyncio.create_task(collect(busy.follow()))
    async with aclosing(quiet.follow()) as batches:
        await anext(batches)
        waiting = asyncio.ensure_future(anext(batches))
        while not waiting.done():
            await busy.append(1)
    assert waiting.result().messages == []
    following.cancel()


async def test_appends_that_are_cancelled_at_any_step_are_stored_at_most_once(async_client, name):
    stream, before = async_client.stream(f"demo/{name}"), asyncio.all_tasks()
    await stream.create()
    appends = [asyncio.create_task(stream.append(number)) for number in range(200)]
    for append in appends[::2]:
        append.cancel()
        await asyncio.sleep(0)
    await asyncio.gather(*appends[1::2])
    stored = await collect(stream.read())
    assert len(stored) == len(set(stored))
    assert set(range(1, 200, 2)) <= set(stored)
    await until(lambda: not other_tasks(before))


async def test_closing_the_client_ends_each_wait(silent):
    async def never():
        await asyncio.Event().wait()

    async with aiohttp.ClientSession() as http:
        clients = [AsyncHeadwater(silent.url, token, http=http) for token in (None, never)]
        streams = [client.stream("demo/a") for client in clients]
        waits = [stream.append(1) for stream in streams for _ in range(5)]
        waits += [collect(stream.follow()) for stream in streams]
        results = asyncio.gather(*waits, return_exceptions=True)
        await asyncio.to_thread(silent.next_request)
        for client in clients:
            await client.close()
        assert {type(result) for result in await results} == {ClientClosed}
        assert not http.closed
    with pytest.raises(ClientClosed):
        await streams[0].head()


async def test_closing_the_client_stores_queued_messages(server, async_client, name):
    async with AsyncHeadwater(server.url, server.token) as client:
        await client.stream(f"demo/{name}").create()
        await client.stream(f"demo/{name}").writer().append(1)
    assert await collect(async_client.stream(f"demo/{name}").read()) == [1]


def test_messages_that_the_end_of_the_event_loop_drops_are_logged(silent, caplog):
    asyncio.run(AsyncHeadwater(silent.url).stream("demo/a").writer().append(1))
    assert "1 queued messages may be missing in /demo/a" in caplog.text


@pytest.mark.usefixtures("long_grace")
def test_an_append_in_flight_at_the_end_of_the_event_loop_is_stored_once(
    async_client, name, monkeypatch, caplog
):
    stream, send, lost = async_client.stream(f"demo/{name}"), AiohttpTransport.send, []

    async def lose_first_response(transport, request):
        response = await send(transport, request)
        if request.method == "POST" and not lost:
            lost.append(response)
            await asyncio.Event().wait()
        return response

    async def write():
        await stream.create()
        writer = stream.writer()
        await writer.append(1)
        await until(lambda: lost)
        await writer.append(2)

    monkeypatch.setattr(AiohttpTransport, "send", lose_first_response)
    asyncio.run(write())
    assert (asyncio.run(collect(stream.read())), caplog.text) == ([1, 2], "")


def test_a_client_works_on_one_event_loop_after_another(async_client, name, caplog):
    stream = async_client.stream(f"demo/{name}")
    asyncio.run(stream.create())
    asyncio.run(stream.append(1))
    assert asyncio.run(collect(stream.read())) == [1]
    gc.collect()
    assert caplog.text == ""


@pytest.mark.parametrize("library", [aiohttp.ClientSession, httpx.AsyncClient, httpx2.AsyncClient])
async def test_an_own_http_client_carries_all_requests_without_a_thread(server, name, library):
    headers, threads = {"Authorization": f"Bearer {server.token}"}, set(threading.enumerate())
    async with library(headers=headers) as http, AsyncHeadwater(server.url, http=http) as client:
        stream = client.stream(f"demo/{name}")
        await stream.create()
        following = asyncio.create_task(collect(stream.follow()))
        await asyncio.gather(*(stream.append(number) for number in range(10)))
        await stream.close()
        assert sorted(await following) == list(range(10))
        assert set(threading.enumerate()) <= threads


async def test_each_request_has_the_token_of_its_task(server, name):
    user = ContextVar("user", default=server.token)

    async def append(token):
        user.set(token)
        return await stream.append(1)

    async with AsyncHeadwater(server.url, user.get) as client:
        stream = client.stream(f"demo/{name}")
        await stream.create()
        appends = map(append, [server.token, "wrong"] * 10)
        results = await asyncio.gather(*appends, return_exceptions=True)
    assert [getattr(result, "status", 200) for result in results] == [200, 401] * 10


@pytest.mark.parametrize(
    "failure", [httpx.ConnectError, httpx2.ReadTimeout, aiohttp.ServerDisconnectedError]
)
async def test_without_the_cache_only_a_network_failure_of_a_token_function_is_retried(
    server, name, failure
):
    failures = [failure("no token"), LookupError("no user")]

    async def token():
        if failures:
            raise failures.pop()
        return server.token

    async with AsyncHeadwater(server.url, token) as client:
        stream = client.stream(f"demo/{name}")
        with pytest.raises(LookupError):
            await stream.create()
        await stream.create()
        failures.append(failure("no token"))
        await stream.append(1)
    assert failures == []


async def test_a_token_function_ends_a_follower_with_a_403(server):
    def token():
        raise headwater_client.HeadwaterError("signed out", 403)

    async with AsyncHeadwater(server.url, token) as client:
        with pytest.raises(headwater_client.HeadwaterError, match="signed out"):
            await collect(client.stream("demo/a").follow())

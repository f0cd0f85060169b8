"""One client whose callers have different credentials."""

import asyncio
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, asynccontextmanager
from contextvars import ContextVar
from itertools import cycle

import aiohttp
import httpx
import pytest
from headwater_client import AsyncHeadwater, Headwater, HeadwaterError
from headwater_client._http.slots import MAX_OPEN_REQUESTS
from headwater_client.testing import TemporaryServer
from support import GUARD_SECONDS, collect, until
from test_retention_and_incarnation import ZERO
from test_state import LIST
from test_stream import messages, refused
from test_subscriptions import running, subscribe

caller = ContextVar("caller")
each_way = pytest.mark.parametrize("way", ["token", "httpx", "aiohttp"])


@pytest.fixture
def path(name):
    return f"demo/{name}"


@pytest.fixture
def key(client, stream, path):
    return lambda actions: client.create_key([f"{path}:{actions}"])


def authorize(request):
    request.headers["Authorization"] = f"Bearer {caller.get()}"
    return request


@asynccontextmanager
async def backend(server, way, connections=100):
    if way == "aiohttp":
        http = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(limit=connections),
            middlewares=[lambda request, send: send(authorize(request))],
        )
    else:
        http = httpx.AsyncClient(auth=authorize, limits=httpx.Limits(max_connections=connections))
    options = {"token": caller.get} if way == "token" else {"http": http}
    async with http, AsyncHeadwater(server.url, **options) as client:
        yield client


def start_as(key, work):
    caller.set(key.token)
    return asyncio.ensure_future(work)


@each_way
async def test_each_task_appends_and_decides_with_its_own_rights(server, stream, path, key, way):
    keys = key("read,append"), key("read")
    async with backend(server, way) as client:
        shared = client.stream(path)
        appends = [start_as(keys[number % 2], shared.append(number)) for number in range(20)]
        await asyncio.gather(*appends, return_exceptions=True)
        handle = shared.state(LIST)
        assert sorted((await start_as(keys[1], handle.load())).state) == list(range(0, 20, 2))
        stranger = key("append")
        for operation in (handle.update(pytest.fail), handle.load(), anext(handle.follow())):
            with refused("FORBIDDEN"):
                await start_as(stranger, operation)


@each_way
async def test_a_revoked_reader_ends_and_another_goes_on(server, client, stream, path, key, way):
    keys = key("read"), key("read")
    async with backend(server, way) as shared:
        readers = []
        for each in keys:
            batches = shared.stream(path).follow()
            await start_as(each, anext(batches))
            readers.append(start_as(each, collect(batches)))
        client.revoke_key(keys[1].key_id)
        with pytest.raises(HeadwaterError, check=lambda error: error.status == 401):
            await readers[1]
        stream.close("private")
        assert await readers[0] == ["private"]


@pytest.mark.parametrize("way", ["thread-local token", "httpx"])
def test_each_thread_appends_and_decides_with_its_own_rights(server, stream, path, key, way):
    keys, local = [key("read,append"), key("read"), key("append")], threading.local()

    def act(number):
        local.token = keys[number % 3].token
        caller.set(local.token)
        shared.append(number)
        handle.update(lambda _: deciders.append(number) or [-1])

    with httpx.Client(auth=authorize) as http:
        options = {"http": http} if way == "httpx" else {"token": lambda: local.token}
        with Headwater(server.url, **options) as client, ThreadPoolExecutor(12) as pool:
            shared, deciders = client.stream(path), []
            handle = shared.state(LIST)
            results = [pool.submit(act, number) for number in range(12)]
    assert [each.exception() and each.exception().status for each in results] == [
        None,
        403,
        403,
    ] * 4
    assert set(deciders) == {0, 3, 6, 9}
    assert set(messages(stream.read())) == {-1, 0, 2, 3, 5, 6, 8, 9, 11}


def test_a_caller_who_cannot_publish_does_not_expose_events_to_a_rule(server, stream, path, key):
    stream.set_retention_rule("max-age=1d")
    with Headwater(server.url, caller.get) as client:
        errors = []
        handle = client.stream(path).state(LIST, snapshots=True, on_error=errors.append)
        for token in (key("read").token, key("read").token, server.token):
            caller.set(token)
            handle.load()
    assert (stream.head().snapshot_offset, len(errors)) == (ZERO, 1)


@pytest.mark.parametrize(
    ("options", "shares"),
    [
        ({}, False),
        ({"multiplex": True}, True),
        ({"token": "one"}, True),
        ({"token": caller.get, "multiplex": True}, False),
    ],
)
async def test_which_clients_share_appends(server, stream, path, options, shares):
    paths = []
    caller.set(server.token)
    async with (
        httpx.AsyncClient(auth=lambda it: paths.append(it.url.path) or authorize(it)) as http,
        AsyncHeadwater(server.url, http=http, **options) as client,
    ):
        streams = [client.stream(f"{path}-{number}") for number in range(10)]
        await asyncio.gather(*(each.create() for each in streams))
        await asyncio.gather(*(each.append(1) for each in streams))
    assert ("/-/append/demo" in paths) == shares


async def test_stalled_appends_are_bounded_and_delay_nothing_else():
    stalled, recovered = [], asyncio.Event()

    async def respond(request):
        if (request.method, request.url.path) == ("POST", "/slow/a"):
            stalled.append(request)
            await recovered.wait()
        return httpx.Response(403)

    http = httpx.AsyncClient(transport=httpx.MockTransport(respond))
    async with AsyncHeadwater("http://127.0.0.1", http=http) as client:
        appends = [asyncio.create_task(client.stream("slow/a").append(1)) for _ in range(100)]
        await until(lambda: len(stalled) >= MAX_OPEN_REQUESTS)
        for other in (client.stream("slow/a").head(), client.stream("fast/a").append(1)):
            with pytest.raises(HeadwaterError, match="403"):
                await other
        assert len(stalled) == MAX_OPEN_REQUESTS
        appends[50].cancel()
        recovered.set()
        await asyncio.gather(*appends, return_exceptions=True)
        assert len(stalled) == 99


async def test_the_backlog_of_one_user_does_not_delay_another():
    users, responses = [], asyncio.Semaphore(0)

    async def respond(request):
        users.append(caller.get())
        await responses.acquire()
        return httpx.Response(403)

    http = httpx.AsyncClient(transport=httpx.MockTransport(respond))
    client = AsyncHeadwater("http://127.0.0.1", caller.get, http=http)
    async with client:
        appends = []
        for number, user in enumerate(["busy"] * 100 + ["other"]):
            caller.set(user)
            appends.append(asyncio.create_task(client.stream(f"demo/{number}").append(1)))
        await until(lambda: len(users) == MAX_OPEN_REQUESTS)
        for _ in appends:
            responses.release()
        await asyncio.gather(*appends, return_exceptions=True)
    assert (users.index("other"), len(users)) == (MAX_OPEN_REQUESTS + 1, 101)


@pytest.mark.parametrize("way", ["httpx", "aiohttp"])
async def test_more_readers_than_connections_block_no_append(way):
    # Unlike the other tests' server, this one keeps a long-poll waiting.
    with TemporaryServer(auth=True, binary=os.environ["HEADWATER_BINARY"]) as server:
        caller.set(server.token)
        async with backend(server, way, connections=2) as client:
            stream = client.bucket(server.new_bucket().id).stream("a")
            await stream.create()
            readers = [stream.follow() for _ in range(40)]
            for batches in readers:
                await anext(batches)
            following = asyncio.gather(*map(collect, readers))
            await stream.head()
            await asyncio.wait_for(stream.close(1), GUARD_SECONDS)
            assert await following == [[1]] * 40


@pytest.mark.parametrize(("options", "calls"), [({}, 3), ({"cache_token": True}, 1)])
async def test_a_token_is_reused_only_on_request(server, stream, path, options, calls):
    tokens = [server.token] * 3
    async with AsyncHeadwater(server.url, tokens.pop, **options) as client:
        for _ in range(3):
            await client.stream(path).append(1)
    assert len(tokens) == 3 - calls


def unreliable(token):
    """A token function that fails in each way before each request that succeeds."""
    results = cycle([LookupError("no token"), "hw_expired", "<a page>", token])

    def fetch():
        if isinstance(result := next(results), Exception):
            raise result
        return result

    return fetch


async def test_readers_and_writers_outlast_a_failing_token_function(server, stream, path, name):
    async with AsyncHeadwater(server.url, unreliable(server.token)) as client:
        async with client.stream(path).writer() as writer:
            await writer.append(1)
        stream.close()
        assert await collect(client.stream(path).follow()) == [1]
        assert (await anext(client.stream(path).state(LIST).follow())).state == [1]
        async with aclosing(client.bucket("demo").follow(prefix=name)) as batches:
            assert (await anext(batches)).messages == [1]


def test_blocking_readers_and_writers_outlast_it_too(server, stream, path):
    with Headwater(server.url, unreliable(server.token)) as client:
        with client.stream(path).writer() as writer:
            writer.append(1)
        assert next(client.stream(path).follow()).messages == [1]
        with pytest.raises(LookupError):
            client.stream(path).append(2)
        with pytest.raises(HeadwaterError, check=lambda error: error.status == 401):
            client.stream(path).append(2)


async def test_a_worker_outlasts_a_failing_token_function(server, async_client, name):
    bucket, _ = await subscribe(async_client, name)
    await bucket.stream("job-a").append(1)
    results, seen = [LookupError("no token"), "hw_expired"], []

    def fetch():
        if isinstance(result := results.pop() if results else server.token, Exception):
            raise result
        return result

    async with AsyncHeadwater(server.url, fetch) as client:
        jobs = client.bucket(name).subscription("jobs")
        async with running(jobs.work(lambda _, batch: seen.extend(batch.messages))):
            await until(lambda: seen == [1])


async def test_a_shared_request_belongs_to_no_trace(server, stream, path):
    trace, requests = ContextVar("trace", default=None), []

    async def record(request):
        requests.append((request.url.path.startswith("/-/"), trace.get()))

    async def append(number):
        trace.set(number)
        await client.stream(path).append(number)

    async with (
        httpx.AsyncClient(event_hooks={"request": [record]}) as http,
        AsyncHeadwater(server.url, server.token, http=http) as client,
    ):
        await asyncio.gather(*map(append, range(20)))
        trace.set("reader")
        following = asyncio.create_task(collect(client.stream(path).follow()))
        await until(lambda: (False, "reader") in requests and requests[-1][0])
        stream.close()
        assert len(await following) == 20
    assert {each for is_shared, each in requests if is_shared} == {None}
    assert None not in {each for is_shared, each in requests if not is_shared}


async def test_a_wrong_argument_fails_no_other_append(async_client, stream, path):
    shared = async_client.stream(path)
    wrong = [
        {"key": 7},
        {"key": "\ud83d"},
        {"key": "k" * 5000},
        {"expect_offset": b"0"},
        {"expect_offset": -1},
    ]
    for options in wrong:
        appends = [*(shared.append(1) for _ in range(5)), shared.append(2, **options)]
        *_, last = await asyncio.gather(*appends, return_exceptions=True)
        assert isinstance(last, TypeError | ValueError | HeadwaterError)
    with pytest.raises(TypeError, match="a key"):
        await shared.state(LIST).update(pytest.fail, key=7)
    assert messages(stream.read()) == [1] * 25

"""The workers of pools."""

import asyncio
import json
import math
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from contextlib import asynccontextmanager, contextmanager, suppress

import httpx
import pool_worker
import pytest
from headwater_client import AsyncHeadwater, Cancellation, Cancelled, Gap, Headwater
from headwater_client import StateDefinition as Definition
from headwater_client._subscriptions import pool_requests
from support import GUARD_SECONDS, other_tasks, until
from test_stream import refused
from test_subscriptions import acknowledged, running, subscribe

LONG_LEASE_MS = 600_000
SHORT_LEASE_MS = 1500


async def new_pool(client, name, inboxes="a", lease_ms=LONG_LEASE_MS):
    """A new bucket in which each inbox has one message, and a session without events."""
    bucket = client.bucket(name)
    await bucket.create()

    async def add(each):
        for kind in "session", "inbox":
            await bucket.stream(f"{kind}.{each}").create()
        await bucket.stream(f"inbox.{each}").append(1)

    await asyncio.gather(*map(add, inboxes))
    agents = bucket.subscription("agents")
    await agents.create(pattern="inbox.*", pool=True, lease_ms=lease_ms)
    return bucket, agents


async def messages_of(stream):
    return [message async for batch in stream.read() for message in batch.messages]


async def counts(subscription):
    info = await subscription.info()
    return info.pending_streams, info.leased_streams


@asynccontextmanager
async def in_thread(subscription, handle, **options):
    """Runs a blocking worker, and yields its `Cancellation`."""
    shutdown = Cancellation()

    def work():
        with shutdown, pytest.raises(Cancelled):
            subscription.work(handle, **options)

    worker = asyncio.create_task(asyncio.to_thread(work))
    try:
        yield shutdown
    finally:
        shutdown.cancel()
        await worker


@asynccontextmanager
async def watched(server, hook):
    """A client that passes each request to `hook` before it sends it."""
    async with (
        httpx.AsyncClient(event_hooks={"request": [hook]}, trust_env=False) as http,
        AsyncHeadwater(server.url, server.token, http=http) as client,
    ):
        yield client


def wakes_in(request):
    return json.loads(request.content)["wakes"] if request.url.path.endswith("/ack") else []


async def test_workers_share_the_sessions_and_each_runs_once(async_client, name):
    bucket, agents = await new_pool(async_client, name, "abcdef")
    steps = Definition(name="steps", version=1, initial=0, fold=lambda steps, _: steps + 1)
    started, may_go_on = [], asyncio.Event()

    async def run(name, batch):
        started.append((name, batch.messages, batch.attempt))
        await may_go_on.wait()
        mine = bucket.with_lease(batch.lease)
        session = mine.stream(name.replace("inbox.", "session.", 1)).state(steps)
        while (await session.load()).state < 2:
            await session.update(lambda now: [now] if now < 2 else [])

    async with (
        running(agents.work(run, name="one", concurrency=2)),
        running(agents.work(run, name="two", concurrency=3)),
    ):
        await until(lambda: len(started) == 5)
        info = await agents.info()
        assert Counter(each.holder for each in info.streams) == {"one": 2, "two": 3, None: 1}
        assert info.leased_streams == 5
        assert all(bool(each.leased_since) == bool(each.holder) for each in info.streams)
        assert {each.attempt for each in info.streams} == {1}
        may_go_on.set()
        await acknowledged(agents)
    assert sorted(started) == [(f"inbox.{each}", [1], 1) for each in "abcdef"]
    for each in "abcdef":
        assert await messages_of(bucket.stream(f"session.{each}")) == [0, 1]


@pytest.mark.parametrize("options", [{}, {"pool": True, "wake_stream": "wakes"}])
def test_a_subscription_needs_exactly_one_destination(client, options):
    with pytest.raises(ValueError, match="pool=True"):
        client.bucket("demo").subscription("wrong").create(pattern="*", **options)


@pytest.mark.usefixtures("long_grace")
def test_a_pool_outside_of_buckets_is_worked_on_in_the_calling_thread(client, name):
    calls, shutdown = [], Cancellation()
    for each in "ab":
        client.stream(f"v1/stream/{name}/{each}").create()
        client.stream(f"v1/stream/{name}/{each}").append(each)
    pool = client.subscription(name)
    pool.create(pattern=f"{name}/*", pool=True)

    def handle(_, batch):
        calls.append((batch.messages, threading.current_thread()))
        if len(calls) == 2:
            shutdown.cancel()

    with shutdown, pytest.raises(Cancelled):
        pool.work(handle)
    assert sorted(calls) == [([each], threading.current_thread()) for each in "ab"]
    assert (pool.info().pending_streams, pool.info().leased_streams) == (0, 0)
    pool.delete()


async def test_the_slots_share_their_requests(server, async_client, name):
    _, agents = await new_pool(async_client, name, range(128))
    requests, handled = [], []

    async def record(request):
        requests.append(request)

    async with watched(server, record) as client:
        pool = client.bucket(name).subscription("agents")
        async with running(pool.work(lambda name, _: handled.append(name), concurrency=64)):
            await acknowledged(agents)
    wakes = [wake for request in requests for wake in wakes_in(request)]
    assert len(handled) == len(set(handled)) == 128
    assert all(wake["done"] and wake["acks"] for wake in wakes)
    assert len([it for it in requests if not it.url.path.endswith("/claim")]) <= 8


async def test_after_a_quick_response_an_ack_takes_half_of_the_slots(
    server, async_client, name, monkeypatch
):
    monkeypatch.setattr(pool_requests, "QUICK_RESPONSE_SECONDS", math.inf)
    _, agents = await new_pool(async_client, name, range(256))
    sizes, handled = [], []

    async def record(request):
        sizes.append(len(wakes_in(request)))

    async with watched(server, record) as client:
        pool = client.bucket(name).subscription("agents")
        async with running(pool.work(lambda name, _: handled.append(name), concurrency=64)):
            await acknowledged(agents)
    assert len(handled) == len(set(handled)) == 256
    # Only the wakes of the first claim are acknowledged before any response to an ack.
    assert sum(size for size in sizes if size > 32) <= 64


async def test_a_poison_stream_is_delayed_alone_and_its_attempts_are_counted(async_client, name):
    bucket, agents = await new_pool(async_client, name, "ab")
    await bucket.stream("inbox.a").append("a" * 70_000, "b" * 70_000)
    attempts, errors = [], []

    async def handle(stream_id, batch):
        if stream_id == "inbox.a":
            attempts.append(batch.attempt)
            if batch.attempt == 1 == len(attempts):
                raise LookupError
            if batch.attempt == 2:
                # This does not cancel the worker.
                (awaited := asyncio.Future()).cancel()
                await awaited

    async with running(agents.work(handle, on_error=lambda *error: errors.append(error))):
        await acknowledged(agents)
    assert attempts[:3] == [1, 2, 3]
    assert set(attempts[3:]) == {1}
    assert [stream_id for stream_id, _ in errors] == ["inbox.a"] * 2
    assert isinstance(errors[0][1], LookupError)


@pytest.mark.usefixtures("long_grace")
async def test_an_exception_of_on_error_ends_the_worker_and_counts_as_a_failure(async_client, name):
    _, agents = await new_pool(async_client, name, "ab")
    has_started = asyncio.Event()

    async def handle(stream_id, _):
        if stream_id == "inbox.a":
            await has_started.wait()
            raise LookupError
        has_started.set()
        await asyncio.Event().wait()

    def give_up(_, error):
        raise error

    with pytest.raises(LookupError):
        await agents.work(handle, on_error=give_up, concurrency=2)
    assert [(it.holder, it.attempt) for it in (await agents.info()).streams] == [
        (None, 2),
        (None, 1),
    ]


async def test_a_shared_read_passes_on_gaps_and_bytes(async_client, name):
    bucket, agents = await new_pool(async_client, name, "ab")
    await (text := bucket.stream("inbox.c", "text/plain")).create()
    await text.append("x")
    offset = (await (trimmed := bucket.stream("inbox.a")).head()).offset
    await trimmed.append(2)
    await trimmed.publish_snapshot(offset, b"1")
    await trimmed.retain(offset)
    found = {}
    work = agents.work(lambda name, it: found.update({name: (it.messages, it.gap)}), concurrency=3)
    async with running(work):
        await acknowledged(agents)
    gap = Gap("0" * 20, offset)
    assert found == {"inbox.a": ([2], gap), "inbox.b": ([1], None), "inbox.c": ([b"x"], None)}


@pytest.mark.parametrize("kind", ["pool", "wake stream"])
async def test_a_handler_that_has_lost_its_lease_is_cancelled(async_client, name, kind):
    _, agents = await new_pool(async_client, name, lease_ms=SHORT_LEASE_MS)
    if kind != "pool":
        await agents.delete()
        await agents.create(pattern="inbox.*", wake_stream="wakes", lease_ms=SHORT_LEASE_MS)
        await agents.seek({"inbox.a": "oldest"})
    events, errors = [], []

    async def handle(_, batch):
        assert bool(batch.lease) == (kind == "pool")
        events.append("started")
        if len(events) == 1:
            with suppress(asyncio.CancelledError):
                await agents.seek({"inbox.a": "oldest"})
                await asyncio.Event().wait()
            events.append("cancelled")

    async with running(agents.work(handle, on_error=lambda *error: errors.append(error))):
        await acknowledged(agents)
    assert events[:3] == ["started", "cancelled", "started"]
    assert_lost(errors[:1])


def assert_lost(errors):
    [(stream_id, error)] = errors
    assert (stream_id, error.code) == ("inbox.a", "FENCED")
    assert "the lease of 'inbox.a' was lost, so its batch comes again" in str(error)


@pytest.mark.parametrize("cause", ["seek", "expiry"])
async def test_a_lease_that_ends_while_the_loop_is_blocked_is_reported_once(
    client, async_client, name, cause
):
    lease_ms = LONG_LEASE_MS if cause == "seek" else 3000
    _, agents = await new_pool(async_client, name, lease_ms=lease_ms)
    blocking, calls, errors = client.bucket(name).subscription("agents"), [], []

    async def handle(_, batch):
        calls.append(batch)
        if len(calls) == 1:
            if cause == "seek":
                blocking.seek({"inbox.a": "oldest"})
            while blocking.info().leased_streams:
                time.sleep(0.05)
        else:
            await asyncio.Event().wait()

    async with running(agents.work(handle, on_error=lambda *error: errors.append(error))):
        await until(lambda: len(calls) == 2 and errors)
    assert_lost(errors)


async def test_a_lost_response_to_the_last_ack_is_no_lost_lease(server, async_client, name):
    _, agents = await new_pool(async_client, name)
    responses, errors = [], []

    async def lose_first(response):
        if response.url.path.endswith("/ack"):
            responses.append(response)
            if len(responses) == 1:
                raise httpx.ReadError("lost")

    async with (
        httpx.AsyncClient(event_hooks={"response": [lose_first]}, trust_env=False) as http,
        AsyncHeadwater(server.url, server.token, http=http) as client,
    ):
        bucket = client.bucket(name)
        pool = bucket.subscription("agents")
        work = pool.work(lambda *_: None, on_error=lambda *error: errors.append(error))
        async with running(work):
            await until(lambda: len(responses) == 2)
            await bucket.stream("inbox.a").append(2)
            await acknowledged(agents)
    assert errors == []


@pytest.mark.usefixtures("long_grace")
async def test_a_generator_is_refused_as_a_handler(async_client, name):
    _, agents = await new_pool(async_client, name)

    def generator(*_):
        yield

    async def asynchronous(*_):
        yield

    def give_up(_, error):
        raise error

    for handler in generator, asynchronous:
        with pytest.raises(TypeError, match="must not be a generator"):
            await agents.work(handler)
        with pytest.raises(TypeError, match="must not be a generator"):
            await agents.work(lambda *_, hidden=handler: hidden(), on_error=give_up)
    assert await counts(agents) == (1, 0)


@pytest.mark.parametrize("concurrency", [1, 2])
async def test_a_blocking_handler_sees_that_it_has_lost_its_lease(
    client, async_client, name, concurrency
):
    _, agents = await new_pool(async_client, name)
    bucket, seen, has_begun = client.bucket(name), [], threading.Event()
    errors = []

    def handle(_, batch):
        if has_begun.is_set():
            return
        has_begun.set()
        seen.append(shutdown.cancelled)
        bucket.subscription("agents").seek({"inbox.a": "oldest"})
        with refused("FENCED"):
            bucket.with_lease(batch.lease).stream("session.a").append(1)
        seen.append(shutdown.cancelled)
        with pytest.raises(Cancelled):
            bucket.stream("session.a").head()
        seen.append("refused")

    async with in_thread(
        bucket.subscription("agents"),
        handle,
        on_error=lambda *error: errors.append(error),
        concurrency=concurrency,
    ) as shutdown:
        await acknowledged(agents)
        await until(lambda: len(seen) == 3 and errors)
        assert not shutdown.cancelled
    assert seen == [False, True, "refused"]
    assert_lost(errors)


@pytest.mark.parametrize("concurrency", [1, 2])
async def test_a_blocking_worker_ends_if_it_loses_a_lease_during_its_stop(
    client, async_client, name, concurrency
):
    _, agents = await new_pool(async_client, name)
    bucket, leases, may_return, errors = client.bucket(name), [], threading.Event(), []

    def handle(_, batch):
        leases.append(batch.lease)
        may_return.wait(GUARD_SECONDS)

    options = {"on_error": lambda *error: errors.append(error), "concurrency": concurrency}
    async with in_thread(bucket.subscription("agents"), handle, **options) as shutdown:
        await until(lambda: leases)
        shutdown.cancel()
        await agents.pause()
        await agents.seek({"inbox.a": "oldest"})
        with refused("FENCED"):
            await async_client.bucket(name).with_lease(leases[0]).stream("session.a").append(1)
        may_return.set()
    assert_lost(errors)


async def test_a_handler_is_cancelled_when_no_heartbeat_succeeds(server, async_client, name):
    _, agents = await new_pool(async_client, name, lease_ms=SHORT_LEASE_MS)
    cancelled, hung = asyncio.Event(), []

    async def hang_heartbeats(request):
        if any("acks" not in wake for wake in wakes_in(request)):
            hung.append(request)
            await asyncio.Event().wait()

    async def handle(*_):
        if not cancelled.is_set():
            try:
                await asyncio.Event().wait()
            finally:
                # A stall can end a lease before its first heartbeat. The batch then comes again.
                if hung:
                    cancelled.set()

    async with (
        watched(server, hang_heartbeats) as client,
        running(client.bucket(name).subscription("agents").work(handle)),
    ):
        await cancelled.wait()
        await acknowledged(agents)
    assert hung


@pytest.mark.usefixtures("long_grace")
async def test_a_stopped_worker_keeps_its_leases_until_its_handlers_return(
    server, async_client, name
):
    before = asyncio.all_tasks()
    _, agents = await new_pool(async_client, name, "ab", lease_ms=7500)
    started, heartbeats, may_return = [], [], asyncio.Event()

    async def hang_first_heartbeat(request):
        if wakes := wakes_in(request):
            heartbeats.append(wakes)
            if len(heartbeats) == 1:
                await asyncio.Event().wait()

    async def handle(stream_id, _):
        started.append(stream_id)
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        await may_return.wait()

    async with watched(server, hang_first_heartbeat) as client:
        pool = client.bucket(name).subscription("agents")
        async with running(pool.work(handle, concurrency=2)) as worker:
            await until(lambda: len(started) == 2)
            worker.cancel()
            # The third is due when the lease of the claim is over.
            await until(lambda: len(heartbeats) >= 3)
            assert await counts(agents) == (2, 2)
            may_return.set()
            await asyncio.wait([worker])
        assert await counts(agents) == (2, 0)
    assert {each.attempt for each in (await agents.info()).streams} == {1}
    assert [len(wakes) for wakes in heartbeats[:3]] == [2] * 3
    await until(lambda: not other_tasks(before))


async def test_a_handler_survives_a_restart_of_the_server(server, async_client, name):
    bucket, agents = await new_pool(async_client, name)
    calls = []

    async def handle(_, batch):
        calls.append(batch.attempt)
        await asyncio.to_thread(server.restart)
        await bucket.with_lease(batch.lease).stream("session.a").append("after")

    async with running(agents.work(handle, concurrency=2)):
        await acknowledged(agents)
    assert (calls, await messages_of(bucket.stream("session.a"))) == ([1], ["after"])


@pytest.mark.parametrize("cache_token", [True, False])
async def test_a_handler_outlives_the_credential_of_its_claim(
    server, client, async_client, name, route, cache_token
):
    _, agents = await new_pool(async_client, name, lease_ms=4500)
    keys = [client.create_key([f"{name}:read,subscribe"]) for _ in range(2)]
    accepted, attempts = threading.Event(), []

    def note_heartbeat(send):
        if (response := send()).status_code == 200:
            accepted.set()
        return response

    def handle(_, batch):
        attempts.append(batch.attempt)
        client.revoke_key(keys.pop(0).key_id)
        route.intercept("/ack", note_heartbeat, times=10)
        # The token function must not wait for this thread.
        assert accepted.wait(GUARD_SECONDS)

    with Headwater(server.url, lambda: keys[0].token, cache_token=cache_token) as own:
        async with in_thread(own.bucket(name).subscription("agents"), handle):
            await acknowledged(agents)
    assert attempts == [1]


async def test_deleting_the_pool_ends_its_worker(async_client, name):
    _, agents = await new_pool(async_client, name)

    async def handle(*_):
        await agents.delete()
        await asyncio.Event().wait()

    with refused("SUBSCRIPTION_NOT_FOUND"):
        await agents.work(handle, concurrency=2)


@contextmanager
def worker_process(server, bucket_id):
    """Yields a worker that waits halfway through its session, until it gets a line."""
    command = [sys.executable, pool_worker.__file__, server.url, server.token, bucket_id, "first"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, bufsize=1) as process:
        try:
            assert process.stdout.readline() == "halfway\n"
            yield process
        finally:
            process.kill()


@pytest.mark.parametrize("end", [signal.SIGKILL, signal.SIGSTOP, signal.SIGTERM])
async def test_a_successor_resumes_the_session_of_another_process(server, async_client, name, end):
    lease_ms = LONG_LEASE_MS if end == signal.SIGTERM else 3000
    bucket, agents = await new_pool(async_client, name, lease_ms=lease_ms)
    attempts = []

    async def resume(_, batch):
        attempts.append(batch.attempt)
        session = bucket.with_lease(batch.lease).stream("session.a")
        for step in range(len(await messages_of(session)), pool_worker.STEPS):
            await session.append({"step": step, "worker": "second"})

    with worker_process(server, name) as first:
        first.send_signal(end)
        if end == signal.SIGTERM:
            assert first.communicate("\n")[0].split() == ["cancelled", "stopped"]
        async with running(agents.work(resume)):
            await acknowledged(agents)
        if end == signal.SIGSTOP:
            first.stdin.write("\n")
            first.send_signal(signal.SIGCONT)
            assert first.stdout.readline() == "cancelled\n"
    workers = ["first", "first", "second", "second"]
    expected = [{"step": step, "worker": worker} for step, worker in enumerate(workers)]
    assert await messages_of(bucket.stream("session.a")) == expected
    assert attempts == [1 if end == signal.SIGTERM else 2]


async def test_a_worker_with_a_wake_stream_ends_its_wake_with_the_last_ack(
    server, async_client, name
):
    bucket, subscription = await subscribe(
        async_client, name, wake_stream="wakes", lease_ms=LONG_LEASE_MS
    )
    await asyncio.gather(*(bucket.stream(f"job-{each}").append(1) for each in "ab"))
    acks = []

    async def record(request):
        if request.url.path.endswith("/ack"):
            acks.append(json.loads(request.content))

    async with (
        watched(server, record) as client,
        running(client.bucket(name).subscription("jobs").work(lambda *_: None)),
    ):
        await acknowledged(subscription)
        assert (await subscription.info()).holder is None
    assert [(len(each["acks"]), each["done"]) for each in acks[:2]] == [(1, False), (1, True)]


async def test_an_ack_that_the_server_refuses_fails_no_other_of_its_request(
    server, async_client, name
):
    _, agents = await new_pool(async_client, name, "abcd")
    errors, handled = [], []

    async def spoil_first_ack_of_a(request):
        if not errors and any("inbox.a" in str(wake) for wake in wakes_in(request)):
            request.stream = httpx.ByteStream(request.content.replace(b'"inbox.a"', b"123456789"))

    async with watched(server, spoil_first_ack_of_a) as client:
        work = (
            client.bucket(name)
            .subscription("agents")
            .work(
                lambda name, _: handled.append(name),
                on_error=lambda name, _: errors.append(name),
                concurrency=4,
            )
        )
        async with running(work):
            await acknowledged(agents)
    assert errors == ["inbox.a"]
    assert Counter(handled) == {"inbox.a": 2, "inbox.b": 1, "inbox.c": 1, "inbox.d": 1}

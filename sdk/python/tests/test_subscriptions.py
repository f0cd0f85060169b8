"""Subscriptions, workers and webhooks."""

import asyncio
import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress

import httpx
import pytest
from aiohttp import web
from headwater_client import AsyncHeadwater, Cancellation, Cancelled, Gap
from headwater_client._subscriptions import webhooks as verification
from headwater_client._subscriptions.delivery import TURN_SECONDS
from server import eventually
from support import GUARD_SECONDS, other_tasks, until
from test_stream import refused


async def subscribe(client, name, **options):
    """A new bucket with the streams `job-a` and `job-b`, and a subscription to them."""
    bucket = client.bucket(name)
    await bucket.create()
    await asyncio.gather(*(bucket.stream(each).create() for each in ["wakes", "job-a", "job-b"]))
    subscription = bucket.subscription("jobs")
    await subscription.create(pattern="job-*", **options or {"wake_stream": "wakes"})
    return bucket, subscription


async def acknowledged(subscription):
    while (await subscription.info()).pending_streams:
        await asyncio.sleep(0.02)


@asynccontextmanager
async def running(work):
    task = asyncio.create_task(work)
    try:
        yield task
    finally:
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task


@asynccontextmanager
async def receiver(receive):
    """Yields the URL of a server that passes on the body and the signature of each webhook."""

    async def respond(request):
        await receive(await request.read(), request.headers["Webhook-Signature"])
        return web.Response()

    runner = web.ServerRunner(web.Server(respond), shutdown_timeout=1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    try:
        yield f"http://127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()


@pytest.mark.parametrize("surface", ["demo", "v1/stream"])
def test_a_subscription_is_created_changed_processed_and_deleted(client, name, surface):
    scope = client.bucket("demo") if surface == "demo" else client
    job = f"{name} ü?" if surface == "demo" else f"{name}/a ü?"
    for each in [job, f"{name}-wakes"]:
        client.stream(f"{surface}/{each}").create()
    offset = client.stream(f"{surface}/{job}").append(1).offset
    subscription = scope.subscription(name)
    subscription.create(streams=["old"], wake_stream=f"{name}-wakes", lease_ms=5000)
    subscription.link(job)
    subscription.unlink("old")
    subscription.pause()
    subscription.seek({job: "oldest"})
    info = subscription.info()
    assert (info.status, info.lease_ms) == ("paused", 5000)
    assert [(each.stream_id, each.tail_offset, each.pending) for each in info.streams] == [
        (job, offset, True)
    ]
    assert name in [each.subscription_id for each in scope.subscriptions()]
    subscription.resume()
    calls = []

    def handle(stream_id, batch):
        calls.append((stream_id, batch.messages, threading.current_thread()))
        cancellation.cancel()

    with pytest.raises(Cancelled), Cancellation() as cancellation:
        subscription.work(handle)
    assert calls == [(job, [1], threading.current_thread())]
    subscription.delete()
    with refused("SUBSCRIPTION_NOT_FOUND"):
        subscription.work(handle)


async def test_a_stream_whose_handler_fails_comes_again_and_delays_no_other(async_client, name):
    bucket, subscription = await subscribe(async_client, name)
    calls, errors = [], []

    async def handle(stream_id, batch):
        calls.append((stream_id, batch.messages))
        if stream_id == "job-a" and ("job-b", [2]) not in calls:
            raise LookupError

    await bucket.stream("job-a").append(1)
    async with running(subscription.work(handle, on_error=lambda *error: errors.append(error))):
        await until(lambda: errors)
        await bucket.stream("job-b").append(2)
        await acknowledged(subscription)
    assert calls[-2:] == [("job-b", [2]), ("job-a", [1])]
    assert {(stream_id, type(error)) for stream_id, error in errors} == {("job-a", LookupError)}
    assert len(errors) <= 5


async def test_a_handler_gets_a_gap_if_messages_were_discarded(async_client, name):
    bucket, subscription = await subscribe(async_client, name)
    stream, batches = bucket.stream("job-a"), []
    offset = (await stream.append(1)).offset
    await stream.publish_snapshot(offset, b"1")
    await stream.retain(offset)
    async with running(subscription.work(lambda _, batch: batches.append(batch))):
        await acknowledged(subscription)
    assert [(batch.messages, batch.gap) for batch in batches] == [([], Gap("0" * 20, offset))]


async def test_a_fenced_worker_acknowledges_nothing_more_and_claims_again(async_client, name):
    bucket, subscription = await subscribe(async_client, name)
    pages, seen = ["a" * 70_000, "b" * 70_000], []

    async def handle(_, batch):
        seen.extend(text[0] for text in batch.messages)
        if seen == ["a"]:
            await subscription.seek({"job-a": "oldest"})
            # The ack of this batch is then due, and shows the loss.
            await asyncio.sleep(TURN_SECONDS)

    await bucket.stream("job-a").append(*pages)
    async with running(subscription.work(handle)):
        await acknowledged(subscription)
    assert seen == ["a", "a", "b"]


@pytest.mark.usefixtures("long_grace")
async def test_a_cancelled_worker_gives_back_its_wake_and_leaves_no_task(async_client, name):
    before, has_started = asyncio.all_tasks(), asyncio.Event()
    bucket, subscription = await subscribe(
        async_client, name, wake_stream="wakes", lease_ms=600_000
    )

    async def handle(*_):
        has_started.set()
        await asyncio.Event().wait()

    await bucket.stream("job-a").append(1)
    async with running(subscription.work(handle)):
        await has_started.wait()
    await until(lambda: not other_tasks(before))
    info = await subscription.info()
    assert (info.holder, info.pending_streams) == (None, 1)


@pytest.mark.parametrize("concurrency", [1, 2])
@pytest.mark.parametrize("look", ["flag", "flag in a thread", "request", "other flag", "none"])
@pytest.mark.usefixtures("long_grace")
def test_a_handler_that_has_seen_the_stop_acknowledges_nothing(client, name, look, concurrency):
    bucket, shutdown, other, errors = client.bucket(name), Cancellation(), Cancellation(), []
    bucket.create()
    bucket.stream("wakes").create()
    subscription = bucket.subscription("jobs")
    subscription.create(pattern="job-*", wake_stream="wakes", lease_ms=600_000)
    bucket.stream("job-a").create()
    bucket.stream("job-a").append(1, 2)
    other.cancel()

    def handle(*_):
        shutdown.cancel()
        if look == "flag":
            assert shutdown.cancelled
        elif look == "flag in a thread":
            with ThreadPoolExecutor() as pool:
                assert pool.submit(lambda: shutdown.cancelled).result()
        elif look == "request":
            with pytest.raises(Cancelled):
                bucket.stream("job-a").head()
        elif look == "other flag":
            assert other.cancelled

    with pytest.raises(Cancelled), shutdown:
        subscription.work(handle, on_error=lambda *it: errors.append(it), concurrency=concurrency)
    eventually("the release", GUARD_SECONDS, lambda: subscription.info().holder is None)
    has_seen_stop = look not in ("other flag", "none")
    assert (subscription.info().pending_streams, errors) == (has_seen_stop, [])


@pytest.mark.parametrize("catches", [True, False])
@pytest.mark.usefixtures("long_grace")
async def test_a_handler_that_catches_its_cancellation_acknowledges_nothing(
    async_client, name, catches
):
    bucket, subscription = await subscribe(
        async_client, name, wake_stream="wakes", lease_ms=600_000
    )

    async def handle(*_):
        worker.cancel()
        if catches:
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()

    await bucket.stream("job-a").append(1, 2)
    worker = asyncio.create_task(subscription.work(handle))
    with pytest.raises(asyncio.CancelledError):
        await worker
    while (info := await subscription.info()).holder:
        await asyncio.sleep(0.02)
    assert info.pending_streams == catches


def test_creating_a_subscription_again_is_no_contradiction(client, name):
    subscription = client.bucket("demo").subscription(name)
    for _ in range(2):
        subscription.create(pattern=f"/{name}-*/", wake_stream="/wakes/", description="")
    subscription.delete()


async def test_a_webhook_is_processed_beyond_its_lease_and_again_after_an_error(async_client, name):
    calls = []

    async def handle(stream_id, batch):
        calls.append((stream_id, batch.messages))
        if len(calls) == 1:
            raise LookupError
        await asyncio.sleep(6)

    async def receive(body, signature):
        with pytest.raises(TypeError, match=r"raw body.*parsed"):
            await async_client.verify_webhook(json.loads(body), signature)
        wake = await async_client.verify_webhook(body, signature)
        processing.append(asyncio.create_task(subscription.process(wake, handle)))

    processing = []
    async with receiver(receive) as url:
        bucket, subscription = await subscribe(async_client, name, webhook_url=url, lease_ms=5000)
        await bucket.stream("job-a").append(1)
        await acknowledged(subscription)
        await asyncio.gather(*processing)
    assert calls == [("job-a", [1])] * 2


async def test_a_subscription_refuses_the_wake_of_another(client, async_client, name):
    webhooks, calls = asyncio.Queue(), []
    async with receiver(lambda *webhook: webhooks.put(webhook)) as url:
        bucket, _ = await subscribe(async_client, name, webhook_url=url)
        await bucket.stream("job-a").append(1)
        wake = await async_client.verify_webhook(*await webhooks.get())

    def others(client):
        same_id = [
            each.subscription(wake.subscription_id) for each in (client, client.bucket("demo"))
        ]
        return [*same_id, client.bucket(name).subscription("other")]

    for other, blocking in zip(others(async_client), others(client), strict=True):
        with pytest.raises(TypeError, match="another subscription"):
            await other.process(wake, lambda *call: calls.append(call))
        with pytest.raises(TypeError, match="another subscription"):
            blocking.process(wake, lambda *call: calls.append(call))
    assert calls == []


async def test_the_key_set_is_cached_and_fetched_again_for_a_new_key(server, name, monkeypatch):
    monkeypatch.setattr(verification, "MIN_FETCH_SECONDS", 3600)
    webhooks, fetches = asyncio.Queue(), []

    async def count(request):
        fetches.extend([request] * request.url.path.endswith("jwks.json"))

    async with (
        httpx.AsyncClient(event_hooks={"request": [count]}) as http,
        AsyncHeadwater(server.url, server.token, http=http) as client,
        receiver(lambda *webhook: webhooks.put(webhook)) as url,
    ):
        bucket, subscription = await subscribe(client, name, webhook_url=url)
        await bucket.stream("job-a").append(1)
        body, signature = old = await webhooks.get()
        wake, *_ = await asyncio.gather(*(client.verify_webhook(*old) for _ in range(5)))
        for forged in [None, signature.replace("kid=", "kid=x"), signature[:-1]]:
            with refused("INVALID_SIGNATURE"):
                await client.verify_webhook(body, forged)
        assert len(fetches) == 1

        monkeypatch.setattr(verification, "MIN_FETCH_SECONDS", 0)
        await client.request("POST", "/-/webhook-keys")
        await subscription.process(wake, lambda *_: None)
        await bucket.stream("job-a").append(2)
        await client.verify_webhook(*await webhooks.get())
        assert len(fetches) == 2

        monkeypatch.setattr(verification, "MAX_AGE_SECONDS", -1)
        with refused("INVALID_SIGNATURE"):
            await client.verify_webhook(*old)


@pytest.mark.usefixtures("long_grace")
def test_a_handler_that_returns_after_a_cancellation_is_acknowledged(client, name):
    bucket, shutdown = client.bucket("demo"), Cancellation()
    job, subscription = bucket.stream(name), bucket.subscription(name)
    job.create()
    subscription.create(streams=[name], wake_stream=f"{name}-wakes")
    job.append(1)
    with pytest.raises(Cancelled), shutdown:
        subscription.work(lambda *_: shutdown.cancel())
    asyncio.run(until(lambda: not subscription.info().streams[0].pending))


@pytest.mark.usefixtures("long_grace")
async def test_a_cancelled_blocking_worker_waits_for_its_concurrent_handlers(
    client, async_client, name
):
    bucket, subscription = await subscribe(async_client, name)
    await bucket.stream("job-c").create()
    for each in "abc":
        await bucket.stream(f"job-{each}").append(1)
    cancellation = Cancellation()
    may_end = threading.Event()
    started = []

    def handle(stream_id, _):
        started.append(stream_id)
        may_end.wait()
        if stream_id == "job-b":
            raise RuntimeError("the handler fails")

    def work():
        with cancellation, pytest.raises(Cancelled):
            client.bucket(name).subscription("jobs").work(handle, concurrency=2)

    worker = asyncio.create_task(asyncio.to_thread(work))
    try:
        await until(lambda: len(started) == 2)
        cancellation.cancel()
        assert (await subscription.info()).holder
        assert not worker.done()
    finally:
        may_end.set()
    await worker
    while (info := await subscription.info()).holder:
        await asyncio.sleep(0.02)
    assert sorted(started) == ["job-a", "job-b"]
    assert [each.stream_id for each in info.streams if each.pending] == ["job-b", "job-c"]


async def test_an_exception_of_on_error_ends_the_other_handlers(async_client, name):
    bucket, subscription = await subscribe(async_client, name)
    for each in "ab":
        await bucket.stream(f"job-{each}").append(1)
    events = []

    async def handle(stream_id, _):
        if stream_id == "job-a":
            await until(lambda: events)
            raise LookupError
        events.append("started")
        try:
            await asyncio.Event().wait()
        finally:
            events.append("ended")

    def give_up(_, error):
        raise error

    with pytest.raises(LookupError):
        await subscription.work(handle, on_error=give_up, concurrency=2)
    assert events == ["started", "ended"]
    assert (await subscription.info()).pending_streams == 2

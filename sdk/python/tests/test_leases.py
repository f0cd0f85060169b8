"""The writes of `with_lease`."""

import asyncio

import pytest
from headwater_client import HeadwaterError, StateDefinition, update_all, write_answer, write_scopes
from test_pools import assert_lost, in_thread, messages_of, new_pool, watched
from test_stream import refused
from test_subscriptions import acknowledged, running

COUNT = StateDefinition(name="count", version=1, initial=0, fold=lambda count, _: count + 1)


async def claim(client, name):
    path, body = f"/-/subscriptions/{name}/agents/claim", {"worker": "test", "limit": 1}
    return (await client.request("POST", path, json=body)).json()["wakes"][0]["lease"]


@pytest.mark.parametrize("lease", [None, "", 7])
def test_a_missing_lease_is_refused(client, async_client, lease):
    for each in client, async_client:
        with pytest.raises(TypeError, match="the lease of a pool's batch"):
            each.bucket("demo").with_lease(lease)


async def test_each_write_needs_the_lease_and_nothing_else_does(async_client, name):
    bucket, agents = await new_pool(async_client, name, "ab")
    mine = bucket.with_lease(await claim(async_client, name))
    stream, other = mine.stream("session.a"), mine.stream("session.b")
    offset = (await stream.append(1)).offset
    await stream.publish_snapshot(offset, b"1")
    await other.append(1)
    ruled = mine.stream("ruled")
    await ruled.create(retention_rule="max-messages=1")
    await agents.seek({"inbox.a": "now", "inbox.b": "now"})

    async def write(**options):
        async with stream.writer(**options) as writer:
            await writer.append(1)
            await writer.append(2)

    async def tokens():
        yield "a"

    for attempt in [
        lambda: stream.append(1),
        lambda: stream.append(1, key="k"),
        lambda: stream.close(),
        lambda: stream.close(1),
        lambda: stream.delete(),
        lambda: stream.merge_attrs({"a": 1}),
        lambda: stream.set_attrs({"a": 1}),
        lambda: stream.set_retention_rule("max-age=1d"),
        lambda: other.publish_snapshot(offset, b"1"),
        lambda: stream.retain(offset),
        lambda: stream.fork(f"{name}/fork"),
        lambda: mine.stream("new").create(),
        lambda: stream.with_incarnation().append(1),
        write,
        lambda: write(producer=("p", 0)),
        lambda: write_answer(ruled, tokens()),
        lambda: write_scopes(mine.stream("scopes"), lambda: {"scopes": []}),
        lambda: mine.states(COUNT)("session.b").update(lambda _: [1]),
        lambda: mine.stream("new").state(COUNT, create=True).update(lambda _: [1]),
        lambda: ruled.state(COUNT).update(lambda _: [1]),
        lambda: update_all([stream.state(COUNT), other.state(COUNT)], lambda _: [[1], [1]]),
    ]:
        with pytest.raises(HeadwaterError, match=r"^FENCED"):
            await attempt()
    errors = []
    await other.state(COUNT, snapshots=True, snapshot_every=1, on_error=errors.append).load()
    assert [error.code for error in errors] == ["FENCED"]
    assert (await ruled.head()).snapshot_offset is None
    assert await messages_of(stream) == await messages_of(other) == [1]
    await mine.create()
    await mine.subscription("agents").pause()
    await stream.link()
    with pytest.raises(ValueError, match="the same lease"):
        update_all([stream.state(COUNT), bucket.states(COUNT)("session.b")], lambda _: [])


async def test_appends_share_requests_only_with_those_of_their_lease(server, async_client, name):
    _, agents = await new_pool(async_client, name, "ab")
    ended = await claim(async_client, name)
    await agents.seek({"inbox.a": "now", "inbox.b": "oldest"})
    shared = []

    async def record(request):
        if "/-/append" in request.url.path:
            shared.append(request.headers.get("Stream-Lease"))

    async with watched(server, record) as client:
        bucket, lease = client.bucket(name), await claim(client, name)
        handles = {"plain": bucket, "held": bucket.with_lease(lease)}
        handles["ended"] = bucket.with_lease(ended)
        kinds = [*handles] * 20
        appends = [
            handles[kind].stream("session.a").append(kind, key=f"key-{number}")
            for number, kind in enumerate(kinds)
        ]
        results = await asyncio.gather(*appends, return_exceptions=True)
        assert [getattr(it, "code", None) for it in results] == [None, None, "FENCED"] * 20
        assert sorted(await messages_of(bucket.stream("session.a"))) == sorted(
            ["held", "plain"] * 20
        )
    assert set(shared) == {None, lease, ended}


@pytest.mark.parametrize("writer_is", ["asynchronous", "blocking", "blocking like the worker"])
async def test_a_writer_is_flushed_before_the_ack(client, async_client, name, writer_is):
    bucket, agents = await new_pool(async_client, name)

    async def handle(_, batch):
        await bucket.with_lease(batch.lease).stream("session.a").writer().append(1)

    def handle_blocking(_, batch):
        client.bucket(name).with_lease(batch.lease).stream("session.a").writer().append(1)

    if writer_is == "blocking like the worker":
        worker = in_thread(client.bucket(name).subscription("agents"), handle_blocking)
    else:
        worker = running(agents.work(handle if writer_is == "asynchronous" else handle_blocking))
    async with worker:
        await acknowledged(agents)
        assert await messages_of(bucket.stream("session.a")) == [1]


async def test_a_batch_comes_again_if_its_writer_fails_unnoticed(async_client, name):
    bucket, agents = await new_pool(async_client, name)
    errors = []

    async def handle(_, batch):
        writer = bucket.with_lease(batch.lease).stream("missing").writer()
        await writer.append(1)
        if batch.attempt > 1:
            with refused("STREAM_NOT_FOUND"):
                await writer.flush()

    async with running(agents.work(handle, on_error=lambda _, error: errors.append(error.code))):
        await acknowledged(agents)
    assert errors == ["STREAM_NOT_FOUND"]


async def test_a_refused_write_cancels_its_handler(async_client, name):
    bucket, agents = await new_pool(async_client, name)
    events = []

    async def handle(_, batch):
        await agents.seek({"inbox.a": "now"})
        try:
            await bucket.with_lease(batch.lease).stream("session.a").writer().append(1)
            await asyncio.Event().wait()
        finally:
            has_ended.set()

    has_ended = asyncio.Event()
    async with running(agents.work(handle, on_error=lambda *error: events.append(error))):
        await has_ended.wait()
    assert_lost(events)
    assert await messages_of(bucket.stream("session.a")) == []

"""Times in shared reads, and projections that leave out what forks have inherited."""

import asyncio
from contextlib import AsyncExitStack, aclosing

import pytest
from headwater_client import Gap, HeadwaterError
from support import until
from test_pools import watched


@pytest.fixture
def bucket(client, name):
    (bucket := client.bucket(name)).create()
    return bucket


def filled(bucket, stream_id, *messages):
    (stream := bucket.stream(stream_id)).create()
    stream.append(*messages)
    return stream


def times_of(stream):
    return [time for batch in stream.read(times=True) for time in batch.times]


def caught_up(bucket, **options):
    """The batches of a projection until it has caught up."""

    def stop():
        raise LookupError

    batches = []
    with pytest.raises(LookupError):
        batches.extend(bucket.follow(on_caught_up=stop, **options))
    return batches


def recording(requests):
    """A hook that records shared reads."""

    async def hook(request):
        if "/-/read" in request.url.path or "long-poll" in str(request.url):
            requests.append((request.method, request.url.params.get("times")))

    return hook


async def test_a_projection_gets_a_time_for_each_json_message(server, bucket, name):
    streams = {each: filled(bucket, each, *["x" * 30_000] * 3) for each in "abc"}
    bucket.stream("text", "text/plain").create()
    bucket.stream("text", "text/plain").append("x")
    requests, found = [], {}
    async with (
        watched(server, recording(requests)) as client,
        aclosing(client.bucket(name).follow(times=True)) as batches,
    ):
        async for batch in batches:
            assert (batch.times is None) == (batch.stream_id == "text")
            found.setdefault(batch.stream_id, []).extend(batch.times or [None])
            if sum(map(len, found.values())) == 10:
                break
    assert found == {"text": [None], **{each: times_of(it) for each, it in streams.items()}}
    assert all(isinstance(time, int) for time in found["a"])
    assert len(requests) > 1


async def test_followers_with_times_share_a_second_connection(server, bucket, name):
    streams = [filled(bucket, each, 0) for each in "abc"]
    requests = []

    async def next_times(batches):
        return await anext(batch.times async for batch in batches if batch.messages)

    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(watched(server, recording(requests)))
        followers = [client.stream(f"{name}/{each}").follow(times=each != "c") for each in "abc"]
        for follower in followers:
            await anext(await stack.enter_async_context(aclosing(follower)))
        for number in 1, 2:
            waiting = asyncio.gather(*map(next_times, followers))
            await until(lambda: {("POST", "true"), ("POST", None)} <= set(requests))
            for stream in streams:
                stream.append(number)
            assert await waiting == [times_of(streams[0])[-1:], times_of(streams[1])[-1:], None]
    assert ("GET", "true") not in requests


def test_a_projection_skips_what_a_fork_has_inherited(bucket, name):
    source = filled(bucket, "a", 1, 2)
    (fork := source.fork(f"{name}/b")).append(3)
    fork.fork(f"{name}/c").append(4)
    source.fork(f"{name}/d")

    def shown(**options):
        batches = caught_up(bucket, skip_inherited=True, **options)
        return sorted((it.stream_id, it.messages, it.replaced, it.gap) for it in batches)

    own = [("a", [1, 2], False, None), ("b", [3], False, None), ("c", [4], False, None)]
    assert shown() == shown(positions={"b": f"{2:020}", "c": "oldest"}) == own
    assert sum(len(batch.messages) for batch in caught_up(bucket)) == 11
    earlier = dict.fromkeys("bd", (f"{0:020}", source.head().incarnation))
    assert shown(positions=earlier) == [
        own[0],
        ("b", [3], True, None),
        own[2],
        ("d", [], True, None),
    ]

    (last := bucket.stream("c")).publish_snapshot(end := last.head().offset, b"x")
    last.retain(end)
    assert shown(prefix="c", skip_gaps=True) == [("c", [], False, Gap(fork.head().offset, end))]
    with pytest.raises(HeadwaterError, match=f"OFFSET_TRIMMED.*{name}/c from offset"):
        shown(prefix="c")


@pytest.mark.parametrize("option", ["times", "skip_inherited"])
def test_a_bootstrap_refuses_both_options(bucket, option):
    with pytest.raises(ValueError, match=option):
        next(bucket.follow(bootstrap=True, **{option: True}))

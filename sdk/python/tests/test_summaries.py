"""The attributes that a state stores with its events, and the lists that show them."""

import asyncio
import itertools
import subprocess
import sys
from contextlib import aclosing
from dataclasses import replace
from decimal import Decimal

import pytest
from headwater_client import Headwater, HeadwaterError, StateDefinition, update_all
from support import until
from test_pools import messages_of, watched
from test_stream import refused

COUNT = StateDefinition(
    name="count",
    version=1,
    initial=0,
    fold=lambda count, _: count + 1,
    attrs=lambda count: {"count": count, "odd": True if count % 2 else None},
)

# Updates streams until it is killed.
WRITER = """
import sys, threading
from headwater_client import Headwater, StateDefinition
count = StateDefinition(
    name="count", version=1, initial=0, fold=lambda n, _: n + 1, attrs=lambda n: {"count": n}
)
job = Headwater(sys.argv[1], sys.argv[2]).bucket(sys.argv[3]).states(count, create=True)
def write(name):
    while True:
        if job(name).update(lambda _: [1]).state % 5 == 0:
            print(flush=True)
for name in "abcd":
    threading.Thread(target=write, args=[name]).start()
"""


@pytest.fixture
def bucket(client, name):
    (bucket := client.bucket(name)).create()
    return bucket


def one_event(_):
    return [1]


def test_an_update_changes_the_attributes_that_it_names(bucket):
    job = bucket.states(COUNT, create={"attrs": {"title": "x"}})
    job("a").update(one_event, key="first")
    assert bucket.stream("a").attrs() == {"title": "x", "count": 1, "odd": True}
    update_all([job("a"), job("b")], lambda _: [[1], [1]])
    assert job("a").update(one_event, key="first").duplicate
    assert bucket.states(COUNT)("a").update(one_event, key="first").duplicate
    assert [each.attrs for each in bucket.list(attrs=True)] == [
        {"title": "x", "count": 2},
        {"title": "x", "count": 1, "odd": True},
    ]
    assert [each.stream_id for each in bucket.list(attr="odd=true")] == ["b"]


@pytest.mark.parametrize(
    ("attrs", "error"),
    [
        (lambda _: 1 / 0, ZeroDivisionError),
        (lambda _: None, TypeError),
        (lambda _: {"ids": {1}}, TypeError),
        (lambda _: {"text": "x" * 20_000}, HeadwaterError),
    ],
)
def test_nothing_is_stored_with_a_bad_summary(bucket, attrs, error):
    (stream := bucket.stream("a")).create()
    with pytest.raises(error):
        stream.state(replace(COUNT, attrs=attrs)).update(one_event)
    assert (int(stream.head().offset), stream.attrs()) == (0, {})


def test_the_summary_cannot_change_the_state(bucket):
    events = StateDefinition(
        name="events",
        version=1,
        initial=list,
        fold=lambda events, event: [*events, event],
        attrs=lambda events: {"last": events.pop()},
    )
    assert bucket.states(events, create=True)("a").update(one_event).state == [1]


def test_a_summary_needs_the_action_create(server, client, bucket, name):
    (stream := bucket.stream("a")).create()
    key = client.create_key([f"{name}:read,append"])
    with Headwater(server.url, key.token) as limited, refused("FORBIDDEN") as failure:
        limited.bucket(name).states(COUNT)("a").update(one_event)
    assert "create" in str(failure.value)
    assert int(stream.head().offset) == 0


@pytest.mark.parametrize("is_refused", [False, True])
async def test_summaries_share_requests_and_take_no_other_route(server, bucket, name, is_refused):
    for each in range(8):
        bucket.stream(each).create()
    posts = []

    async def record(request):
        if request.method == "POST":
            posts.append(request.url.path)
            if is_refused:
                request.url = request.url.copy_with(path="/-/missing")

    async with watched(server, record) as client:
        jobs = list(map(client.bucket(name).states(COUNT), range(8)))
        await asyncio.gather(*(job.load() for job in jobs))
        updates = [job.update(one_event) for job in jobs]
        results = await asyncio.gather(*updates, return_exceptions=True)
    assert set(posts) == {f"/-/append/{name}"}
    assert {isinstance(each, HeadwaterError) for each in results} == {is_refused}
    assert is_refused or len(posts) < 8
    assert {(each.attrs or {}).get("count") for each in bucket.list(attrs=True)} == {
        None if is_refused else 1
    }


async def test_attributes_equal_the_summary_through_kills(server, async_client, bucket, name):
    command = [sys.executable, "-c", WRITER, server.url, server.token, name]
    for kills_server in False, True:
        with subprocess.Popen(command, stdout=subprocess.PIPE) as writer:
            try:
                assert len(list(itertools.islice(writer.stdout, 8))) == 8
                if kills_server:
                    server.kill()
            finally:
                writer.kill()
        if kills_server:
            server.start()
        for entry in bucket.list(attrs=True):
            # A request of the killed writer can still be stored, but behind this entry's offset.
            events = await messages_of(async_client.stream(f"{name}/{entry.stream_id}"))
            count = (entry.attrs or {}).get("count", 0)
            assert events[:count] == [1] * count
            assert int(entry.offset) == count * len("1,")


async def test_the_feed_has_the_attributes_of_each_change(async_client, client, bucket, name):
    job, found = bucket.states(COUNT, create=True), {}
    job("a").update(one_event)

    async def follow():
        async with aclosing(async_client.bucket(name).changes(attrs=True)) as feed:
            async for changes in feed:
                found.update({each.stream_id: each.attrs for each in changes.streams})
                found.update(dict.fromkeys(changes.deleted, "deleted"))

    following = asyncio.create_task(follow())
    await until(lambda: found == {"a": {"count": 1, "odd": True}})
    job("a").update(one_event)
    await until(lambda: found == {"a": {"count": 2}})
    bucket.stream("a").delete()
    bucket.stream("b").create()
    digits, json = "9" * 5000, {"Content-Type": "application/json"}
    client.request("PUT", f"/{name}/b/attrs", headers=json, content=f'{{"n":{digits}}}'.encode())
    await until(lambda: found == {"a": "deleted", "b": {"n": Decimal(digits)}})
    following.cancel()
    assert next(bucket.changes(attrs=True)).streams[0].attrs == found["b"]
    assert next(bucket.changes()).streams[0].attrs is None


async def test_the_feed_fails_if_the_server_ignores_attrs(server, bucket, name):
    bucket.stream("a").create()

    async def ignore_attrs(request):
        request.url = request.url.copy_remove_param("attrs")

    async with watched(server, ignore_attrs) as client:
        with pytest.raises(HeadwaterError, match="no attrs"):
            await anext(client.bucket(name).changes(attrs=True))

"""What an application has stored without a state handle, and values of the wrong type."""

import io
import pickle
from dataclasses import replace
from uuid import UUID

import httpx
import pytest
from headwater_client import Headwater, StateDefinition
from test_state import LIST, SUM, withdraw
from test_state_snapshots import Model, snapshot
from test_stream import messages, refused


@pytest.fixture
def path(name):
    return f"demo/{name}"


@pytest.mark.parametrize("is_trimmed", [False, True])
@pytest.mark.parametrize(
    ("stored", "received"),
    [
        (b'{"total":7}', {"total": 7}),
        (b"total=7", b"total=7"),
        (pickle.dumps(7), pickle.dumps(7)),
        # As UTF-32, this would be JSON.
        (b"\0\0\x007", b"\0\0\x007"),
        (b"", b""),
    ],
)
def test_migrate_gets_any_snapshot_of_the_application(stream, stored, received, is_trimmed):
    offset = stream.append("old").offset
    stream.publish_snapshot(offset, stored)
    if is_trimmed:
        stream.retain(offset)
    stream.append("new")
    migrating = replace(LIST, migrate={0: lambda value: [value]})
    assert stream.state(migrating).load().state == [received, "new"]


@pytest.mark.parametrize("change", [{"version": 2, "migrate": {1: print}}, {"decode": print}])
def test_a_snapshot_does_not_become_an_initial_state_of_none(stream, change):
    order = StateDefinition(name="order", version=1, initial=None, fold=lambda _, event: event)
    stream.state(order, snapshot_every=1).update(lambda _: [{"item": "lamp"}])
    with pytest.raises(TypeError, match="has returned nothing"):
        stream.state(replace(order, **change)).update(lambda _: pytest.fail("a second order"))


def test_a_state_of_none_can_have_its_own_encoding(stream):
    codec = {"encode": lambda state: [state], "decode": lambda value: value[0]}
    order = StateDefinition(name="order", version=1, initial=None, fold=lambda *_: None, **codec)
    stream.state(order, snapshot_every=1).update(lambda _: ["viewed"])
    assert snapshot(stream) == [None]
    assert stream.state(order).load().state is None


def test_a_migrated_snapshot_is_replaced_and_its_keys_stay(stream):
    stream.append(100)
    offset = stream.append(-80, key="pay-10").offset
    stream.publish_snapshot(offset, pickle.dumps(20))
    stream.retain(offset)
    with refused("OFFSET_TRIMMED") as raised:
        stream.state(SUM).load()
    raised.match("add migrate=.0: convert")
    with pytest.raises(TypeError, match="migrate has returned nothing"):
        stream.state(replace(SUM, migrate={0: lambda _: None})).load()
    handle = stream.state(replace(SUM, migrate={0: pickle.loads}), snapshots=True)
    assert handle.update(withdraw, key="pay-10").duplicate
    assert handle.update(lambda _: [1]).state == snapshot(stream) == 21


def test_one_event_is_not_taken_apart(stream):
    for event in ({"type": "paid"}, "paid", b"paid", Model()):
        with pytest.raises(TypeError, match="list of events"):
            stream.state(SUM).update(lambda _, event=event: event)
    assert messages(stream.read()) == []


def test_any_collection_has_events_and_anything_false_refuses(stream):
    for decision in ((1,), {2}, iter([3]), {"a": 4}.values(), "a", None, False, {}, ""):
        stream.state(LIST).update(lambda _, decision=decision: decision)
    assert messages(stream.read()) == [1, 2, 3, 4, "a"]


@pytest.mark.parametrize("state", [{"item": "tea"}, [("item", "tea")], {1}, {}, [], None, 7])
async def test_a_state_that_is_not_encoded_is_no_snapshot(async_client, stream, path, state):
    offset = stream.append(1).offset
    with pytest.raises(TypeError, match="a snapshot is bytes"):
        await async_client.stream(path).publish_snapshot(offset, state)
    with pytest.raises(TypeError, match="a snapshot is bytes"):
        stream.publish_snapshot(offset, state)
    assert stream.head().snapshot_offset is None


@pytest.mark.parametrize("missing", [None, False, b"a", {}, len])
def test_a_missing_value_names_nothing(client, missing):
    bucket = client.bucket("demo")
    for handle_of in (client.bucket, client.stream, client.subscription, bucket.stream):
        with pytest.raises(TypeError, match="must be a str"):
            handle_of(missing)
    with pytest.raises(TypeError, match="must be a str"):
        bucket.subscription(missing)
    with pytest.raises(TypeError):
        bucket.states(SUM)(missing)
    for start in (bucket.list, bucket.changes, bucket.follow):
        with pytest.raises(TypeError, match="a prefix"):
            next(start(prefix=missing))


def test_a_number_or_a_uuid_names_a_stream(client, name):
    bucket = client.bucket(name)
    bucket.create()
    for stream_id in (7, UUID(int=0)):
        bucket.stream(stream_id).create()
    assert [entry.stream_id for entry in bucket.list()] == [str(UUID(int=0)), "7"]


def test_headers_are_not_a_function(server):
    with pytest.raises(TypeError, match="token function"):
        Headwater(server.url, headers=dict)


def test_a_retry_publishes_the_whole_snapshot(stream, route):
    def fail(send):
        send().close()
        return httpx.Response(502)

    for body in ("ab", [b"a", b"b"], iter([b"a", b"b"]), io.BytesIO(b"ab")):
        route.intercept("PUT", fail)
        stream.publish_snapshot(stream.append(1).offset, body)
        assert next(stream.read(bootstrap=True)).snapshot == b"ab"

"""`Stream.update` and `publish_snapshot` with repeated keys, declined snapshots and wrong types."""

import io
import json
import pickle
from operator import add

import httpx
import pytest
from test_state import SUM, withdraw
from test_state_snapshots import Model
from test_stream import messages, refused


@pytest.fixture
def path(name):
    return f"demo/{name}"


@pytest.fixture
def paid(stream):
    stream.append(100)
    stream.append(-80, key="pay-10")
    return stream


def last_event(stream, restore):
    return stream.update(None, lambda _, event: event, lambda _: [], restore=restore)


def test_a_stored_key_is_a_success(paid):
    assert paid.update(0, add, withdraw, key="pay-10") == 20
    with pytest.raises(LookupError):
        paid.update(0, add, withdraw, key="pay-1")
    assert paid.update(0, add, lambda _: paid.append(1, key="race") and [], key="race") == 21
    paid.close()
    assert paid.update(0, add, lambda _: [5], key="pay-10") == 21
    with refused("STREAM_CLOSED"):
        paid.update(0, add, lambda _: [5], key="pay-1")


def test_the_question_for_a_key_outlasts_an_outage(paid, route):
    def decide(total):
        route.intercept("GET", lambda _: httpx.Response(502), times=4)
        return withdraw(total)

    assert paid.update(0, add, decide, key="pay-10") == 20


@pytest.mark.parametrize("status", [200, 403, 404, 500, None])
def test_a_refusal_stays_if_the_route_does_not_pass_on_the_question(paid, route, status):
    def answer(_):
        assert status, "a mock does not expect this request"
        return httpx.Response(status, json=[])

    route.intercept("/producers", answer, times=10)
    assert paid.update(0, add, withdraw, key="pay-10") == 20
    route.intercept("/bootstrap", answer, times=10)
    with pytest.raises(LookupError):
        paid.update(0, add, withdraw, key="pay-10")
    assert set(route.methods) == {"GET"}


def test_one_event_is_not_taken_apart(stream):
    for event in ({"type": "paid"}, "paid", b"paid", Model()):
        for update in (stream.state(SUM).update, lambda decide: stream.update(0, add, decide)):
            with pytest.raises(TypeError, match="list of events"):
                update(lambda _, event=event: event)
    assert messages(stream.read()) == []


def test_any_collection_has_events_and_anything_false_refuses(stream):
    for decision in ((1,), {2}, iter([3]), {"a": 4}.values(), "a", None, False, {}, ""):
        stream.update(0, lambda *_: 0, lambda _, decision=decision: decision)
    assert messages(stream.read()) == [1, 2, 3, 4, "a"]


def test_a_declined_snapshot_needs_the_history(stream, caplog):
    offset = stream.append("placed", "paid").offset
    stream.publish_snapshot(offset, b'{"version":1,"last":"paid"}')
    assert last_event(stream, lambda _: None) == "paid"
    assert "None is taken as the state" not in caplog.text
    stream.retain(offset)
    assert last_event(stream, lambda _: None) is None
    assert "None is taken as the state" in caplog.text


@pytest.mark.parametrize(
    ("snapshot", "restore"),
    [
        (b"null", json.loads),
        (b"", lambda data: data or None),
        (b'{"owner":null}', lambda data: json.loads(data)["owner"]),
        (b'{"version":2}', lambda data: json.loads(data).get("owner")),
        (pickle.dumps(None), pickle.loads),
    ],
)
def test_a_state_can_be_none(stream, snapshot, restore):
    offset = stream.append("Zoë", None).offset
    stream.publish_snapshot(offset, snapshot)
    assert last_event(stream, restore) is None
    stream.retain(offset)
    assert last_event(stream, restore) is None


@pytest.mark.parametrize("is_trimmed", [False, True])
def test_functions_without_results_can_fill_an_object(stream, is_trimmed, caplog):
    offset = stream.append(1, 2).offset
    stream.publish_snapshot(offset, b"[1,2]")
    if is_trimmed:
        stream.retain(offset)
    stream.append(3)
    seen = []

    def restore(snapshot):
        seen[:] = json.loads(snapshot)

    stream.update(None, lambda _, it: seen.append(it), lambda _: [sum(seen)], restore=restore)
    assert seen == [1, 2, 3, 6]
    assert ("restore has to reset it" in caplog.text) != is_trimmed


async def test_a_state_that_is_not_encoded_causes_a_warning(async_client, stream, path, caplog):
    for state in ({"item": "tea"}, [("item", "tea")]):
        caplog.clear()
        await async_client.stream(path).publish_snapshot(stream.append(1).offset, state)
        assert "a snapshot is bytes" in caplog.text
        assert next(stream.read(bootstrap=True)).snapshot == b"item=tea"


async def test_an_empty_collection_is_an_empty_snapshot(async_client, stream, path):
    for state in ({}, []):
        await async_client.stream(path).publish_snapshot(stream.append(1).offset, state)
        assert next(stream.read(bootstrap=True)).snapshot == b""


def test_a_retry_publishes_the_whole_snapshot(stream, route):
    def fail(send):
        send().close()
        return httpx.Response(502)

    for body in ("ab", [b"a", b"b"], iter([b"a", b"b"]), io.BytesIO(b"ab")):
        route.intercept("PUT", fail)
        stream.publish_snapshot(stream.append(1).offset, body)
        assert next(stream.read(bootstrap=True)).snapshot == b"ab"

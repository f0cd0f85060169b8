"""The snapshots of a state handle, and their versions."""

import json
from collections import Counter
from copy import copy
from dataclasses import asdict, dataclass, replace
from datetime import date
from http import HTTPStatus
from operator import attrgetter, itemgetter

import httpx
import pydantic
import pytest
from headwater_client import Headwater, HeadwaterError, StateDefinition
from test_retention_and_incarnation import ZERO, trim
from test_state import LIST
from test_stream import messages, refused

LARGE = "x" * 8192
COUNT = StateDefinition(name="count", version=1, initial=0, fold=lambda count, _: count + 1)
TENS = StateDefinition(name="count", version=2, initial=0, fold=lambda count, _: count + 10)


@pytest.fixture
def path(name):
    return f"demo/{name}"


@dataclass
class Cart:
    items: object


class Plain:
    def __init__(self, items):
        self.items = items


class Model(pydantic.BaseModel):
    items: set[int] = set()
    total: float = 0


def store(handle, event):
    return handle.update(lambda _: [event])


def hide(header):
    def handler(send):
        response = send()
        del response.headers[header]
        return response

    return handler


def snapshot(stream):
    with stream.bootstrap() as start:
        return start.snapshot and json.loads(start.snapshot)


def test_a_snapshot_is_due_when_the_events_outweigh_it(stream):
    stream.publish_snapshot(ZERO, b"")
    handle = stream.state(LIST, snapshots=True)
    sizes = []
    for event in ("a", LARGE * 2, LARGE, LARGE * 2):
        updated = store(handle, event)
        sizes.append(len(snapshot(stream) or []))
    assert sizes == [0, 2, 2, 4]
    assert stream.head().snapshot_offset == updated.offset
    assert stream.state(replace(LIST, fold=pytest.fail)).load().state == messages(stream.read())


@pytest.mark.parametrize("surface", ["", "ds/"])
def test_a_rule_waits_for_the_first_snapshot(client, stream, path, surface):
    stream.set_retention_rule("delete-after=1d")
    stream.state(COUNT, snapshots=True).load()
    assert stream.head().snapshot_offset is None
    stream.set_retention_rule("max-messages=1")
    handle = client.stream(surface + path).state(COUNT, snapshots=True)
    handle.update(lambda _: ["a", "b"])
    assert (stream.head().snapshot_offset, messages(stream.read())) == (ZERO, ["a", "b"])
    assert store(handle, LARGE).state == snapshot(stream) == 3


@pytest.mark.parametrize("snapshots", [False, True])
def test_a_handle_makes_a_rule_wait_with_one_request(stream, route, snapshots):
    stream.set_retention_rule("max-messages=1")
    route.methods.clear()
    handle = stream.state(COUNT, snapshots=snapshots)
    assert [store(handle, "a").state for _ in range(2)] == [1, 2]
    assert route.methods == ["GET", "PUT", "POST", "POST"]
    assert stream.head().snapshot_offset == ZERO


def test_making_a_rule_wait_outlasts_an_outage(stream, route):
    stream.set_retention_rule("max-age=1d")
    route.intercept("PUT", lambda _: httpx.Response(503), times=2)
    assert store(stream.state(COUNT), "a").state == 1
    assert stream.head().snapshot_offset == ZERO


def test_nothing_is_appended_that_a_rule_could_discard(server, client, stream, path):
    stream.append("a", key="stored")
    key = client.create_key([f"{path}:read,append"])
    with Headwater(server.url, key.token) as narrow:
        assert store(narrow.stream(path).state(COUNT), "b").state == 2
        stream.set_retention_rule("max-age=1d")
        handle = narrow.stream(path).state(COUNT)
        assert handle.load().state == handle.update(lambda _: []).state == 2
        for _ in range(2):
            with refused("FORBIDDEN") as raised:
                store(handle, "c")
            raised.match("allow the action publish")
        assert handle.update(lambda _: ["a"], key="stored").duplicate
        assert messages(stream.read()) == ["a", "b"]
        stream.publish_snapshot(ZERO, b"")
        assert store(narrow.stream(path).state(COUNT), "c").state == 3


def test_a_handle_protects_the_stream_that_has_the_name_now(stream):
    stream.set_retention_rule("max-age=1d")
    handle = stream.state(COUNT)
    handle.load()
    stream.delete()
    stream.create(retention_rule="max-age=1d")
    assert (store(handle, "a").state, stream.head().snapshot_offset) == (1, ZERO)


def test_a_kept_state_is_not_extended_after_a_rule_has_discarded_its_events(stream):
    stream.set_retention_rule("max-age=1d")
    stream.append(7)
    handle = stream.state(COUNT)
    handle.load()
    trim(stream)
    with refused("OFFSET_TRIMMED"):
        store(handle, "a")
    assert messages(stream.read("oldest")) == [9]


def test_the_rule_is_asked_for_only_if_a_proxy_hides_it(stream, route):
    route.methods.clear()
    store(stream.state(COUNT, snapshots=True), "a")
    assert route.methods == ["GET", "POST"]
    stream.set_retention_rule("max-age=1d")
    route.intercept("/bootstrap", hide("Stream-Retention"))
    stream.state(COUNT, snapshots=True).load()
    assert stream.head().snapshot_offset == ZERO


def test_a_known_placeholder_is_replaced_at_once(stream, route):
    handle = stream.state(COUNT, snapshots=True)
    store(handle, LARGE[20:])
    route.intercept("/retention-rule", lambda send: handle.load() and send())
    trim(stream)
    # This makes a publish due, whose refusal shows the placeholder.
    store(handle, LARGE[:20])
    assert handle.load().state == snapshot(stream) == 4


def test_a_snapshot_and_a_trim_just_after_a_declined_snapshot_are_no_error(stream, route):
    def replace_and_trim(send):
        stream.retain(store(stream.state(COUNT, snapshots=True), "b").offset)
        return send()

    stream.publish_snapshot(stream.append("a").offset, b"unknown")
    route.intercept(f"offset={ZERO}", replace_and_trim)
    assert stream.state(COUNT).load().state == 2


def test_a_template_without_a_version_needs_a_migration(client, stream, path):
    client.stream(f"ds/{path}").publish_snapshot(ZERO, b"100")
    stream.append("a")
    with refused("OFFSET_TRIMMED"):
        stream.state(COUNT).load()
    assert stream.state(replace(COUNT, migrate={0: int})).load().state == 101


def test_loading_and_following_publish_only_on_request(stream):
    store(stream.state(COUNT), LARGE)
    assert snapshot(stream) is None
    assert stream.state(COUNT, snapshots=True).load().state == snapshot(stream) == 1
    states = stream.state(COUNT, snapshots=True).follow()
    next(states)
    stream.append(LARGE)
    assert next(states).state == snapshot(stream) == 2


@pytest.mark.parametrize("parameter", ["", "; state-version=1"])
def test_a_higher_version_repairs_a_snapshot_with_the_next_event(stream, parameter, caplog):
    stream.publish_snapshot(stream.append("a").offset, b"bad", f"application/json{parameter}")
    handle = stream.state(TENS, snapshots=True)
    assert handle.load().state == 10
    assert store(handle, "b").state == snapshot(stream) == 20
    assert caplog.messages == []


def test_without_the_history_another_version_needs_a_migration(stream):
    stream.retain(store(stream.state(COUNT, snapshots=True), LARGE).offset)
    with refused("OFFSET_TRIMMED") as raised:
        stream.state(TENS).load()
    raised.match("version 2 .* version 1.* migrate")
    migrating = replace(TENS, migrate={1: lambda count: 10 * count})
    assert store(stream.state(migrating, snapshots=True), "a").state == snapshot(stream) == 20


@pytest.mark.parametrize("surface", ["", "ds/"])
@pytest.mark.parametrize("first", ["a", LARGE], ids=["first", "later"])
def test_older_code_never_replaces_a_newer_snapshot(client, stream, path, surface, first, caplog):
    old = client.stream(surface + path).state(COUNT, snapshots=True)
    store(old, first)
    stream.publish_snapshot(store(old, "b").offset, b"20", "application/json; state-version=2")
    assert [store(old, LARGE).state for _ in range(2)] == [3, 4]
    assert (snapshot(stream), caplog.messages) == (20, [])


def test_a_handle_publishes_again_after_a_lost_race(stream, caplog):
    handle = stream.state(COUNT, snapshots=True)
    handle.load()
    store(stream.state(COUNT, snapshots=True), LARGE)
    store(handle, "a")
    assert snapshot(stream) == 1
    store(handle, LARGE)
    assert (snapshot(stream), caplog.messages) == (3, [])


def test_a_failed_publish_is_reported_and_waits_for_more_events(stream, route, caplog):
    route.intercept("PUT", lambda _: httpx.Response(403), times=3)
    errors = []
    handle = stream.state(COUNT, snapshots=True, on_error=errors.append)
    assert [store(handle, event).state for event in (LARGE, "a")] == [1, 2]
    assert [error.status for error in errors] == [403]
    for on_error in (None, lambda _: 1 / 0):
        assert stream.state(COUNT, snapshots=True, on_error=on_error).load().state == 2
    assert [record.levelname for record in caplog.records] == ["WARNING", "ERROR"]
    assert store(handle, LARGE).state == snapshot(stream) == 3


def test_a_snapshot_with_a_hidden_version_is_neither_trusted_nor_replaced(stream, route):
    offset = store(stream.state(TENS, snapshots=True), LARGE).offset
    route.intercept("/bootstrap", hide("Stream-Snapshot-Content-Type"), times=3)
    route.intercept("/info", lambda _: httpx.Response(404), times=3)
    assert store(stream.state(COUNT, snapshots=True), LARGE).state == 2
    stream.retain(offset)
    with pytest.raises(HeadwaterError, match="Stream-Snapshot-Content-Type"):
        stream.state(TENS).load()
    assert stream.state(TENS).load().state == 20


def publish(stream, state, **codec):
    """The errors of a handle that has to publish this state."""
    errors = []
    definition = StateDefinition(
        name="count", version=1, initial=state, fold=lambda same, _: same, **codec
    )
    store(stream.state(definition, snapshots=True, on_error=errors.append), LARGE)
    return errors


def test_a_state_that_json_would_change_is_not_published(stream):
    for value in ({1}, (1,), {1: 2}, float("nan"), Counter("a"), HTTPStatus.OK, date.min, Cart(1)):
        errors = publish(stream, {"items": [value]})
        for kind in (Cart, Plain):
            errors += publish(stream, kind(value), encode=lambda each: each.items, decode=kind)
        assert ["encode and decode" in str(error) for error in errors] == [True] * 3
    assert snapshot(stream) is None


@pytest.mark.parametrize(
    ("state", "encode", "decode"),
    [
        ({1}, sorted, set),
        (date.min, str, date.fromisoformat),
        (Cart([1]), asdict, lambda value: Cart(**value)),
        (Plain([1]), vars, lambda value: Plain(**value)),
        (Model(items={1}), lambda model: model.model_dump(mode="json"), Model.model_validate),
    ],
)
def test_encode_and_decode_let_other_types_be_published(stream, state, encode, decode):
    assert publish(stream, state, encode=encode, decode=decode) == []
    assert snapshot(stream) == encode(state)


@pytest.mark.parametrize(
    ("initial", "items_of"),
    [
        ({"items": []}, itemgetter("items")),
        ([[]], itemgetter(0)),
        (Cart([]), attrgetter("items")),
        (Plain([]), attrgetter("items")),
    ],
)
def test_a_fold_may_return_a_shallow_copy_of_the_initial_state(stream, initial, items_of):
    def fold(state, event):
        items_of(state).append(event)
        return copy(initial) if event == "clear" else state

    stream.append("clear", "tea", "clear", "milk")
    loaded = stream.state(
        StateDefinition(name="count", version=1, initial=initial, fold=fold)
    ).load()
    assert (items_of(loaded.state), items_of(initial)) == (["milk"], [])

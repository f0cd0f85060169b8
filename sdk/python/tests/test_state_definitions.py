"""Names, initial states, failing folds, copies and the options of a state handle."""

import pickle
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from datetime import date
from http import HTTPStatus
from typing import ClassVar
from uuid import UUID

import httpx
import pydantic
import pytest
from headwater_client import Appended, Conflict, HeadwaterError, Loaded, Response, StateDefinition
from support import until
from test_retention_and_incarnation import ZERO
from test_state import LIST, SUM, push, withdraw
from test_state_snapshots import COUNT, LARGE, TENS, snapshot, store
from test_stream import messages, refused

OTHER = replace(TENS, name="Tens ü", version=1)


@pytest.fixture
def path(name):
    return f"demo/{name}"


@pytest.fixture
def label(client, path):
    """The parameters of the snapshot's content type."""
    return lambda: (
        client.request("GET", f"/{path}/snapshot").headers["Content-Type"].split("; ")[1:]
    )


@pytest.mark.parametrize("version", [1, 2])
def test_a_snapshot_with_another_name_is_neither_used_nor_replaced(stream, label, version):
    errors = []
    second = replace(COUNT, version=version, migrate={1: int})
    running = stream.state(second, snapshots=True, on_error=errors.append)
    running.load()
    offset = store(stream.state(OTHER, snapshots=True), LARGE).offset
    assert [store(running, LARGE).state for _ in range(3)] == [2, 3, 4]
    assert stream.state(second, snapshots=True).load().state == 4
    assert (snapshot(stream), label()[1], len(errors)) == (10, "state-name=%54ens%20%c3%bc", 1)
    stream.retain(offset)
    with refused("OFFSET_TRIMMED") as raised:
        stream.state(second).load()
    raised.match("'Tens ü', not 'count'")


def test_a_snapshot_without_a_name_counts_only_without_the_history(stream):
    offset = stream.append("a").offset
    stream.publish_snapshot(offset, b"99", "application/json; state-version=1")
    assert stream.state(COUNT).load().state == 1
    stream.retain(offset)
    assert stream.state(COUNT).load().state == stream.state(OTHER).load().state == 99


@pytest.mark.parametrize("surface", ["", "ds/"])
def test_a_snapshot_without_a_name_is_replaced(client, stream, path, surface, label, caplog):
    same = client.stream(surface + path)
    same.publish_snapshot(stream.append("a").offset, b"1", "application/json; state-version=1")
    assert store(same.state(COUNT, snapshots=True), "b").state == snapshot(stream) == 2
    assert (label(), caplog.messages) == (["state-version=1", "state-name=count"], [])


@pytest.mark.parametrize("odd", ['a";\n\ud83d', "ü" * 500], ids=range(2))
def test_no_name_prevents_snapshots(stream, odd):
    store(stream.state(replace(COUNT, name=odd), snapshots=True), LARGE)
    assert stream.state(replace(COUNT, name=odd, fold=pytest.fail)).load().state == 1


def forgetful(count, event):
    return None if event == "unknown" else (count or 0) + 1


@pytest.mark.parametrize("initial", [0, None])
def test_a_fold_without_a_result_fails_and_stores_nothing(stream, path, initial):
    definition = replace(COUNT, initial=initial, fold=forgetful)
    handle = stream.state(definition, snapshot_every=1)
    offset = store(handle, "a").offset
    with pytest.raises(TypeError, match="fold has returned nothing"):
        store(handle, "unknown")
    stream.append("unknown", "b")
    for operation in (stream.state(definition).load, lambda: store(handle, "c")):
        with pytest.raises(TypeError) as raised:
            operation()
        assert f"offset {offset} of {path}" in str(raised.value)
    assert (snapshot(stream), messages(stream.read())) == (1, ["a", "unknown", "b"])


def test_a_state_can_be_none_until_its_first_event(stream):
    stream.append("unknown")
    handle = stream.state(replace(COUNT, initial=None, fold=forgetful))
    assert (handle.load().state, store(handle, "a").state) == (None, 1)


def test_the_error_of_a_fold_names_its_event(stream, path, caplog):
    priced = replace(SUM, name="sum", fold=lambda total, event: total + event["cents"])
    kept, following = stream.state(priced), stream.state(priced).follow()
    assert kept.load() == next(following)
    offset = stream.append(*[{"cents": 1, "note": f"ü{LARGE}"}] * 20).offset
    stream.append({}, {"cents": 1})
    for operation in (stream.state(priced).load, lambda: store(kept, {}), lambda: list(following)):
        with pytest.raises(KeyError) as raised:
            operation()
        assert raised.value.args == ("cents",)
        assert raised.value.__notes__ == [f"fold failed on the event at offset {offset} of {path}"]
    assert offset in caplog.text


def test_an_initial_function_keeps_streams_apart(client, stream, path):
    def empty():
        return {"cart": {"items": []}}

    def fold(state, event):
        state["cart"]["items"].append(event)
        return empty() if event == "reset" else state

    cart = StateDefinition(name="cart", version=1, initial=empty, fold=fold)
    stream.append("reset", "tea")
    assert stream.state(cart).load().state == {"cart": {"items": ["tea"]}}
    assert stream.fork(f"{path}-2", ZERO).state(cart).load().state == empty()


@dataclass
class Paid:
    details: object = None


class Phase:
    pass


class Idle(Phase):
    pass


def test_a_callable_state_is_not_called(stream):
    for initial, state in [(dict, {}), (Paid, Paid()), (Idle, Idle), (withdraw, withdraw)]:
        assert stream.state(replace(COUNT, initial=initial)).load().state == state


@pytest.mark.parametrize("follows", [False, True])
def test_a_running_handle_does_not_publish_a_purged_secret(stream, follows):
    handle = stream.state(LIST, snapshot_every=3)
    states = handle.follow() if follows else iter(handle.load, None)
    offset = stream.append("secret", "nothing").offset
    next(states)
    stream.publish_snapshot(offset, b"[]", "application/json; state-version=1; state-name=list")
    stream.retain(offset)
    for number in range(3):
        stream.append(number)
        last = next(states).state
        assert "secret" not in snapshot(stream)
    assert last == snapshot(stream) == [0, 1, 2]


class Watched:
    steps: ClassVar = []

    def __getstate__(self):
        self.steps.append("dump")
        return True

    def __setstate__(self, _):
        self.steps.append("load")


@pytest.mark.parametrize(("immutable", "steps"), [(True, ""), (False, "load load dump load load")])
def test_an_immutable_state_is_not_copied_and_another_is_pickled_once(stream, immutable, steps):
    definition = replace(COUNT, initial=[Watched()], fold=lambda state, event: [*state, event])
    handle = stream.state(replace(definition, immutable=immutable))
    handle.load()
    Watched.steps.clear()
    results = store(handle, 1), next(handle.follow())
    assert Watched.steps == steps.split()
    assert [each.state[0] is definition.initial[0] for each in results] == [immutable] * 2


@pytest.mark.parametrize("is_kept", [True, False])
def test_a_number_of_events_causes_a_snapshot(stream, is_kept):
    kept, published = stream.state(COUNT, snapshot_every=3), []
    for _ in range(7):
        store(kept if is_kept else stream.state(COUNT, snapshot_every=3), "a")
        published.append(snapshot(stream))
    assert published == [None, None, 3, 3, 3, 6, 6]
    store(stream.state(COUNT, snapshots=False, snapshot_every=1), LARGE)
    assert snapshot(stream) == 6


def test_a_failed_publish_waits_for_that_number_again(stream, route):
    route.intercept("PUT", lambda _: httpx.Response(403))
    handle = stream.state(COUNT, snapshot_every=2)
    assert [store(handle, "a") and snapshot(stream) for _ in range(4)] == [None, None, None, 4]


def test_only_an_accepted_command_creates_its_stream(client, path):
    stream, seen = client.stream(path), []
    options = {"attrs": {"a": 1}, "retention_rule": "max-messages=1"}
    handle = stream.state(SUM, create=options, snapshots=True)
    assert handle.update(lambda _: [], key="a").state == 0
    with pytest.raises(LookupError):
        handle.update(withdraw)
    for operation in (handle.load, lambda: store(stream.state(SUM), 1)):
        with refused("STREAM_NOT_FOUND"):
            operation()
    assert handle.update(lambda total: push(seen, total) and [1, 2]).state == 3
    assert (seen, stream.attrs(), stream.head().snapshot_offset) == ([0], {"a": 1}, ZERO)
    pinned = stream.with_incarnation(stream.head().incarnation).state(SUM, create=True)
    stream.delete()
    with refused("STREAM_NOT_FOUND"):
        store(pinned, 1)
    assert store(handle, 5).state == 5


def test_one_of_several_first_commands_wins(client, path):
    def open_account(_):
        handle = client.stream(path).state(LIST, create=True)
        return handle.update(lambda events: [] if events else push(events, "opened")).state

    with ThreadPoolExecutor(8) as pool:
        assert list(pool.map(open_account, range(8))) == [["opened"]] * 8


def test_a_wrong_option_is_refused(stream):
    for option, value in [("snapshot_every", 0), ("snapshot_every", True), ("create", {"ttl": 1})]:
        with pytest.raises((TypeError, ValueError), match=option):
            stream.state(COUNT, **{option: value})


def test_models_and_dataclasses_are_events(stream):
    class Placed(pydantic.BaseModel):
        due_on: date = pydantic.Field(alias="dueOn")

    events = [Placed(dueOn=date.min), Paid([Paid(date.min), UUID(int=0), HTTPStatus.OK])]
    stored = [
        {"dueOn": "0001-01-01"},
        {"details": [{"details": "0001-01-01"}, str(UUID(int=0)), 200]},
    ]
    updated = stream.state(LIST).update(lambda _: events)
    assert updated.state == updated.events == stored
    for wrong in (Paid(), [Paid], [Paid(object())]):
        with pytest.raises(TypeError):
            stream.state(LIST).update(lambda _, wrong=wrong: wrong)
    stream.append(*events)
    assert messages(stream.read()) == 2 * stored


def test_stored_pickles_find_their_classes():
    modules = {
        "_results": Appended,
        "_errors": Conflict,
        "_http": Response,
        "_state.definition": Loaded,
    }
    for module, kind in modules.items():
        assert pickle.loads(f"cheadwater_client.{module}\n{kind.__name__}\n.".encode()) is kind
    assert pickle.loads(b"cheadwater_client._state.definition\n_unchanged\n.") is COUNT.encode


def test_a_coroutine_never_becomes_a_state(stream):
    async def later(value):
        return value

    with pytest.raises(TypeError, match="fold has returned a coroutine"):
        stream.state(replace(SUM, fold=lambda total, _: later(total))).update(lambda _: [1])
    assert messages(stream.read()) == []
    stream.publish_snapshot(stream.append(1).offset, b"1")
    with pytest.raises(TypeError, match="migrate has returned a coroutine"):
        stream.state(replace(SUM, migrate={0: lambda total: later(total)})).load()


async def test_at_a_gap_a_state_handle_does_not_advise_to_skip_it(client, name):
    stream = client.stream(f"demo/{name}")
    stream.create(retention_rule="max-messages=1")
    stream.append(1, 2, 3)
    await until(lambda: stream.head().snapshot_is_placeholder)
    with pytest.raises(HeadwaterError, match="skip_gaps=True"):
        next(stream.read(bootstrap=True))
    with pytest.raises(HeadwaterError, match=r"covers them \(stream [^)]*\)$"):
        stream.state(SUM).load()

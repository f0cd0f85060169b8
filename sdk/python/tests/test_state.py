"""The state handle: load, update and follow."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from operator import add

import httpx
import pytest
from headwater_client import ClientClosed, StateDefinition
from test_retention_and_incarnation import recreate, trim
from test_stream import messages, refused


def push(items, event):
    items.append(event)
    return items


SUM = StateDefinition(name="sum", version=1, initial=0, fold=add)
LIST = StateDefinition(name="list", version=1, initial=[], fold=push)


def withdraw(total):
    if total < 80:
        raise LookupError("no funds")
    return [-80]


def lose_answer(meanwhile):
    def handler(send):
        send().close()
        meanwhile()
        raise httpx.ReadError("lost")

    return handler


def test_a_kept_state_needs_one_request_unless_another_writer_came_first(stream, route):
    handle = stream.state(SUM)
    appended = stream.append(1, 2)
    loaded = handle.load()
    assert (loaded.state, loaded.offset) == (3, appended.offset)
    assert loaded.incarnation == appended.incarnation
    route.methods.clear()
    assert handle.update(lambda total: [total, 1]).state == 7
    assert route.methods == ["POST"]
    stream.append(3)
    route.methods.clear()
    updated = handle.update(lambda total: [total])
    assert route.methods == ["POST", "GET", "POST"]
    assert (updated.state, updated.events, updated.offset) == (20, [10], stream.head().offset)


@pytest.mark.parametrize("decide", [withdraw, lambda total: [-80] * (total >= 80)])
def test_neither_an_old_state_nor_a_stored_key_is_refused(stream, decide):
    handle = stream.state(SUM)
    handle.load()
    stream.append(100)
    assert not handle.update(decide, key="für 10").duplicate
    for each in (handle, stream.state(SUM)):
        repeated = each.update(decide, key="für 10")
        assert (repeated.state, repeated.events, repeated.duplicate) == (20, [-80], True)
    with pytest.raises(LookupError):
        handle.update(withdraw, key="für 1")
    assert messages(stream.read()) == [100, -80]


def test_a_stored_key_has_the_events_of_the_first_time(stream):
    handle = stream.state(SUM)
    stream.append(1)
    handle.load()
    stream.append(2, 3, key="a")
    stream.append(4)
    repeated = handle.update(lambda _: [9], key="a")
    assert (repeated.state, repeated.events, repeated.duplicate) == (10, [2, 3], True)
    stream.close()
    assert handle.update(lambda _: [9], key="a").duplicate
    with refused("STREAM_CLOSED"):
        handle.update(lambda _: [9], key="b")
    stream.publish_snapshot(repeated.offset, b"10", "application/json; state-version=1")
    stream.retain(repeated.offset)
    assert handle.update(withdraw, key="a") == replace(repeated, events=[])


def test_a_lost_answer_hides_no_event_of_another_writer(stream, route):
    route.intercept("POST", lose_answer(lambda: stream.append(2)))
    updated = stream.state(LIST).update(lambda _: [1])
    assert (updated.state, updated.events, updated.duplicate) == ([1, 2], [1], False)


def test_own_events_are_folded_as_a_reader_gets_them(client, name, route):
    for kind, event, read in [("application/json", {1: (2,)}, {"1": [2]}), ("text/x", "a", b"a")]:
        stream = client.stream(f"demo/{name}{len(kind)}", kind)
        stream.create()
        route.methods.clear()
        assert stream.state(LIST).update(lambda _, event=event: [event]).state == [read]
        assert route.methods == ["GET", "POST"]


def test_the_application_cannot_change_a_kept_or_an_earlier_state(stream):
    initial = []

    def fold(items, event):
        return initial if event == "reset" else push(items, event)

    handle = stream.state(replace(LIST, initial=initial, fold=fold))
    first = handle.update(lambda _: ["reset", [1]])
    first.events[1].clear()
    handle.load().state[0].clear()
    assert handle.update(lambda items: items.clear() or [2]).state == [[1], 2]
    assert (first.state, initial) == ([[1]], [])


def test_a_failed_fold_leaves_the_state_and_stores_nothing(stream):
    failures = [2, 2]

    def fold(items, event):
        items.append(event)
        if event in failures:
            raise LookupError(failures.pop())
        return items

    handle = stream.state(replace(LIST, fold=fold))
    with pytest.raises(LookupError):
        handle.update(lambda _: [1, 2])
    stream.append(1, 2)
    with pytest.raises(LookupError):
        handle.load()
    assert handle.load().state == [1, 2]


def test_a_recreated_stream_is_loaded_anew_unless_it_is_pinned_or_followed(stream):
    stream.append(1)
    handles = [stream.state(SUM) for _ in range(3)]
    pinned = stream.with_incarnation().state(SUM)
    states = handles[0].follow()
    assert [each.load().state for each in (*handles, pinned)] == [next(states).state] * 4
    recreate(stream)
    assert handles[0].load().state == 7
    assert handles[1].update(lambda _: []).state == 7
    assert handles[2].update(lambda total: [total]).state == 14
    for operation in (pinned.load, lambda: pinned.update(lambda _: [1]), lambda: next(states)):
        with refused("STREAM_REPLACED"):
            operation()


def test_an_update_that_may_be_stored_is_not_repeated_on_a_new_stream(stream, route):
    handle = stream.state(SUM)
    route.intercept("POST", lose_answer(lambda: recreate(stream)))
    with refused("STREAM_REPLACED"):
        handle.update(lambda _: [1])
    assert handle.load().state == 7


def test_following_goes_on_through_a_trim_and_a_crash(server, stream):
    handle = stream.state(SUM)
    states = stream.state(SUM).follow()
    assert next(states).state == handle.load().state == 0
    offset = stream.append(1, 2).offset
    stream.publish_snapshot(offset, b"3", 'application/json;a=b; State-Version="1"')
    stream.retain(offset)
    assert next(states).state == 3
    server.restart()
    assert handle.update(lambda total: [total]).state == next(states).state == 6
    stream.close(1)
    assert [each.state for each in states] == [7]


def test_a_gap_is_an_error(stream):
    handle = stream.state(SUM)
    states = handle.follow()
    next(states)
    trim(stream)
    for operation in (handle.load, lambda: handle.update(lambda _: [1]), lambda: next(states)):
        with refused("OFFSET_TRIMMED"):
            operation()


def test_threads_take_turns(stream, route):
    handle = stream.state(SUM)
    with ThreadPoolExecutor(10) as pool:
        results = list(pool.map(handle.update, [lambda _: [1]] * 50))
    assert sorted(each.state for each in results) == list(range(1, 51))
    assert route.methods == ["GET", *["POST"] * 50]
    assert handle.update(lambda _: [handle.load().state]).state == 100
    with pytest.raises(RuntimeError, match="inside another"):
        handle.update(lambda _: handle.update(pytest.fail))


async def test_tasks_take_turns_in_order_beside_a_follower(async_client, path):
    async def hang(_):
        deciding.set()
        await asyncio.Event().wait()

    async def last_state():
        return [each.state async for each in handle.follow()][-1]

    stream = async_client.stream(path)
    await stream.create()
    handle = stream.state(LIST)
    deciding = asyncio.Event()
    following = asyncio.create_task(last_state())
    stuck = [asyncio.create_task(handle.update(hang)) for _ in range(2)]
    updates = asyncio.gather(*(handle.update(lambda _, n=n: [n]) for n in range(20)))
    await deciding.wait()
    for task in stuck:
        task.cancel()
    assert [each.state for each in await updates] == [list(range(n + 1)) for n in range(20)]
    with pytest.raises(RuntimeError, match="inside another"):
        await handle.update(lambda _: handle.update(pytest.fail))
    await stream.close()
    assert await following == list(range(20))
    await async_client.close()
    with pytest.raises(ClientClosed):
        await handle.update(pytest.fail)


@pytest.mark.parametrize(
    "change",
    [
        {"name": None},
        {"name": ""},
        {"name": 7},
        {"version": 0},
        {"version": "1"},
        {"migrate": {"1": int}},
        {"fold": asyncio.sleep},
    ],
)
def test_a_wrong_definition_is_refused(change):
    with pytest.raises((TypeError, ValueError), match=next(iter(change))):
        replace(SUM, **change)

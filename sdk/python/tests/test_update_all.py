"""`bucket.states`, and what `update_all` has beyond the shared scenarios."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import pytest
from headwater_client import Headwater, StateDefinition, update_all

SUM = StateDefinition(name="sum", version=1, initial=0, fold=lambda total, cents: total + cents)
LIST = StateDefinition(name="list", version=1, initial=list, fold=lambda seen, new: [*seen, new])


@dataclass
class Paid:
    cents: int


@pytest.fixture
def bucket(client, name):
    client.bucket(name).create()
    return client.bucket(name)


def states_of(handles):
    return [handle.load().state for handle in handles]


def test_the_handles_have_different_definitions_and_content_types(client, path):
    handles = [
        client.stream(f"{path}-text", "text/plain").state(LIST, create=True),
        client.stream(f"{path}-sum").state(SUM, create=True),
        client.stream(f"{path}-list").state(LIST, create=True),
    ]
    threads = set()

    def decide(states):
        assert isinstance(states, tuple)
        threads.add(threading.get_ident())
        return ["a"], (states[1] + 1,), [Paid(5)]

    update_all(handles, decide)
    updated = update_all(handles, decide, key="k")
    assert isinstance(updated.results, tuple)
    expected = [[b"a", b"a"], 3, 2 * [{"cents": 5}]]
    assert [each.state for each in updated.results] == states_of(handles) == expected
    assert [each.offset for each in updated.results] == [each.load().offset for each in handles]
    assert update_all(handles, decide, key="k").duplicate
    assert states_of(handles) == expected
    assert threads == {threading.get_ident()}


def test_wrong_arguments_and_decisions_store_nothing(server, async_client, bucket):
    handles = list(map(bucket.states(SUM, create=True), "ab"))
    update_all(handles, lambda _: [[1], [1]])
    with (
        Headwater(server.url, server.token) as other,
        pytest.raises(ValueError, match="one client"),
    ):
        update_all([handles[0], other.bucket(bucket.id).stream("b").state(SUM)], pytest.fail)
    for wrong in bucket.stream("b"), async_client.bucket(bucket.id).stream("b").state(SUM):
        with pytest.raises(TypeError, match="list of state handles"):
            update_all([handles[0], wrong], pytest.fail)
    for wrong in [1, 1], ["a", "b"], [{"a": 1}, {"b": 1}], [[1]], [[1], None], {"a": 1, "b": 1}:
        with pytest.raises(TypeError, match="events for each of 2 handles"):
            update_all(handles, lambda _, wrong=wrong: wrong)
    with pytest.raises(ValueError, match=f"no event for /{bucket.id}/b"):
        update_all(handles, lambda _: [[1], []])
    with pytest.raises(TypeError, match="unsupported operand"):
        update_all(handles, lambda _: [[1], ["no number"]])
    with pytest.raises(RuntimeError, match="inside another"):
        update_all(handles, lambda _: handles[1].update(lambda _: [1]))
    with pytest.raises(RuntimeError, match="inside another"):
        handles[1].update(lambda _: update_all(handles, lambda _: [[1], [1]]))
    assert states_of(handles) == [1, 1]


def test_each_handle_holds_back_its_rule_and_publishes_its_snapshots(bucket):
    account = bucket.states(SUM, create={"retention_rule": "max-age=1h"}, snapshot_every=2)
    updated = update_all([account("a"), account("b")], lambda _: [[1], [1, 2]])
    offsets = [int(bucket.stream(each).head().snapshot_offset) for each in "ab"]
    assert offsets == [0, int(updated.results[1].offset)]


async def test_decide_can_be_async_and_cannot_wait_for_its_own_handles(async_client, bucket):
    account = async_client.bucket(bucket.id).states(SUM, create=True)
    handles = [account("a"), account("b")]

    async def decide(states):
        await asyncio.sleep(0)
        with pytest.raises(RuntimeError, match="inside another"):
            await account("b").update(lambda _: [1])
        return [[states[1] + 1], [2]]

    await asyncio.gather(update_all(handles, decide), update_all(handles, decide))
    assert [(await handle.load()).state for handle in handles] == [4, 4]


@pytest.mark.parametrize("kind", ["client", "async_client"])
def test_states_keeps_the_handles_that_were_used_last(request, kind):
    bucket = request.getfixturevalue(kind).bucket("demo")
    account = bucket.states(SUM, max_handles=2)
    first = account("a")
    second = account("b")
    assert account("a") is first
    account("c")
    assert account("a") is first
    assert account("b") is not second
    for wrong in 0, 1.5, None:
        with pytest.raises(ValueError, match="max_handles"):
            bucket.states(SUM, max_handles=wrong)


def test_threads_share_the_handles_of_states(bucket):
    account = bucket.states(SUM, create=True)
    decisions = []

    def decide(states):
        decisions.append(states)
        return [[-1], [1]]

    def transfer(number):
        update_all([account(each) for each in ("ab" if number % 2 else "ba")], decide)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(transfer, range(24)))
    assert states_of([account("a"), account("b")]) == [0, 0]
    assert len(decisions) == 24

"""What `write_scopes` has beyond the shared scenarios."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import pytest
from headwater_client import Cancellation, Cancelled, ClientClosed, Conflict, Share, write_scopes
from support import GUARD_SECONDS


@dataclass
class Document:
    title: str


def reading(*names):
    return {"scopes": [Share(stream=name, actions=["read"]) for name in names]}


@pytest.fixture
def path(name):
    return f"demo/scopes.{name} ü%41"


@pytest.fixture
def last(client, path):
    return lambda: next(client.stream(path).read(last=1)).messages[0]


class HungLoad:
    def __init__(self):
        self.has_begun = asyncio.Event()

    async def __call__(self):
        self.has_begun.set()
        await asyncio.Event().wait()


def test_load_runs_in_the_calling_thread_and_can_return_models(client, path, last):
    def load():
        return reading("a") | {"documents": [Document("Plan")], "thread": threading.get_ident()}

    write_scopes(client.stream(path, "text/plain"), load)
    members = {"documents": [{"title": "Plan"}], "thread": threading.get_ident()}
    assert last() == {"scopes": ["demo/a:read"], **members}


@pytest.mark.parametrize("loaded", [None, [], {}, {"scopes": "a"}, {"scopes": ["demo/b:read"]}])
def test_nothing_is_stored_without_a_list_of_shares(client, path, last, loaded):
    write_scopes(client.stream(path), lambda: reading("a"))
    with pytest.raises(TypeError, match="nothing was stored"):
        write_scopes(client.stream(path), lambda: loaded)
    assert last() == {"scopes": ["demo/a:read"]}


def test_a_conflict_of_the_database_is_not_taken_for_one_of_the_scope_stream(client, path):
    errors = [Conflict("of the database")]

    def load():
        raise errors.pop()

    with pytest.raises(Conflict, match="of the database"):
        write_scopes(client.stream(path), load)


@pytest.mark.parametrize(
    "share",
    [
        None,
        {"actions": ["read"]},
        {"stream": 7, "actions": ["read"]},
        {"stream": "b", "prefix": "b", "actions": ["read"]},
        {"stream": "b", "actions": "read"},
        {"stream": "b", "actions": [["read"]]},
        {"stream": "\ud83d", "actions": ["read"]},
    ],
)
def test_a_malformed_share_is_left_out(client, path, last, share):
    with pytest.raises(TypeError, match=r"without scopes\[0\]"):
        write_scopes(client.stream(path), lambda: {"scopes": [share, *reading("a")["scopes"]]})
    assert last() == {"scopes": ["demo/a:read"]}


@pytest.mark.parametrize(
    ("member", "error"),
    [(object, TypeError), ("x" * 2**18, ValueError)],
    ids=["no JSON", "too long"],
)
def test_further_members_that_cannot_be_stored_are_left_out(client, path, last, member, error):
    with pytest.raises(error, match="further members"):
        write_scopes(client.stream(path), lambda: reading("a") | {"member": member})
    assert last() == {"scopes": ["demo/a:read"]}


async def test_the_calls_that_wait_share_the_newest_load(async_client, path, last):
    loads = set()

    def call(number):
        stream = async_client.stream(f"ds/{path}" if number % 2 else path)
        return write_scopes(stream, lambda: loads.add(number) or reading(str(number)))

    await asyncio.gather(*map(call, range(100)))
    assert (loads, last()) == ({0, 99}, {"scopes": ["demo/99:read"]})


async def test_a_later_list_also_ends_a_call_whose_load_hangs(async_client, path, last):
    stream, load = async_client.stream(path), HungLoad()
    hung = asyncio.create_task(write_scopes(stream, load))
    await load.has_begun.wait()
    await write_scopes(stream, reading)
    await hung
    assert last() == {"scopes": []}


async def test_a_cancelled_call_leaves_its_attempt_to_the_others(async_client, path, last):
    stream, load = async_client.stream(path), HungLoad()
    loads = [reading, lambda: reading("a"), load]
    *others, newest = [asyncio.create_task(write_scopes(stream, each)) for each in loads]
    await load.has_begun.wait()
    newest.cancel()
    await asyncio.gather(*others)
    assert newest.cancelled()
    assert last() == {"scopes": ["demo/a:read"]}


async def test_closing_the_client_ends_all_calls(async_client, path):
    stream, load = async_client.stream(path), HungLoad()
    calls = [asyncio.create_task(write_scopes(stream, load)) for _ in range(3)]
    await load.has_begun.wait()
    await async_client.close()
    errors = await asyncio.gather(*calls, return_exceptions=True)
    assert list(map(type, errors)) == [ClientClosed] * 3


def test_a_thread_that_is_cancelled_in_its_load_stores_nothing(client, path, last):
    cancellation, has_begun, may_end = Cancellation(), threading.Event(), threading.Event()

    def load():
        has_begun.set()
        assert may_end.wait(GUARD_SECONDS)
        return reading("stale")

    def write():
        with cancellation:
            write_scopes(client.stream(path), load)

    with ThreadPoolExecutor() as pool:
        cancelled = pool.submit(write)
        assert has_begun.wait(GUARD_SECONDS)
        cancellation.cancel()
        write_scopes(client.stream(path), reading)
        may_end.set()
        with pytest.raises(Cancelled):
            cancelled.result()
    assert last() == {"scopes": []}

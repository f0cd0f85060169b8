"""`Bucket.follow`, and the SQLite projection of the guide for events."""

import asyncio
import os
import signal
import sqlite3
import subprocess
import sys
import threading
import time
from contextlib import aclosing, closing, suppress
from itertools import islice
from pathlib import Path

import httpx
import pytest
from headwater_client import AsyncHeadwater, Headwater, HeadwaterError
from headwater_client._projection import snapshots
from server import eventually
from support import GUARD_SECONDS, other_tasks, until

EXAMPLE = Path(__file__).parents[3] / "examples/orders/projection.py"

# Runs the example, and sends itself SIGKILL before the third statement that begins with a word.
KILLED_EXAMPLE = """
import itertools, os, runpy, sqlite3, sys
db, count = sqlite3.connect("orders.db"), itertools.count(1)
db.set_trace_callback(
    lambda sql: sql.startswith(sys.argv[2]) and next(count) == 3 and os.kill(os.getpid(), 9)
)
sqlite3.connect = lambda _: db
runpy.run_path(sys.argv[1], run_name="__main__")
"""


class Route(httpx.HTTPTransport):
    """Records paths, answers those with `missing` by 404, and can shorten listings."""

    def __init__(self):
        super().__init__()
        self.paths, self.missing, self.has_short_listings = [], None, False

    def handle_request(self, request):
        self.paths.append(request.url.path)
        if self.missing and self.missing in request.url.path:
            return httpx.Response(404)
        if self.has_short_listings:
            limit = "max_listing" if "max_listing" in request.url.params else "limit"
            request.url = request.url.copy_set_param(limit, 2)
        return super().handle_request(request)


@pytest.fixture
def route():
    return Route()


@pytest.fixture
def bucket(server, name, route):
    with (
        httpx.Client(transport=route) as http,
        Headwater(server.url, lambda: server.token, http=http) as client,
    ):
        client.bucket(name).create()
        yield client.bucket(name)


def append(server, bucket_id, messages):
    appends = [{"stream": id, "create": True, "messages": each} for id, each in messages.items()]
    url, headers = f"{server.url}/-/append/{bucket_id}", {"Authorization": f"Bearer {server.token}"}
    for start in range(0, len(appends), 1000):
        body = {"appends": appends[start : start + 1000]}
        httpx.post(url, headers=headers, json=body, timeout=GUARD_SECONDS).raise_for_status()


def summary(batch):
    flags = [flag for flag in ("deleted", "replaced", "gap", "snapshot") if getattr(batch, flag)]
    return " ".join([batch.stream_id, *flags, *map(str, batch.messages)])


def take(batches, count):
    return [summary(batch) for batch in islice(batches, count)]


def test_streams_share_requests_and_come_whole_from_small_pages(server, name, bucket, route):
    messages = {f"s{number}": [number] * 20 for number in range(1002)}
    append(server, name, messages)
    assert {it.stream_id: it.messages for it in islice(bucket.follow(), 1002)} == messages
    assert route.paths[1:] == [f"/-/changes/{name}"] + 3 * [f"/-/read/{name}"]


@pytest.mark.parametrize("missing", [None, "/-/read"])
def test_snapshots_gaps_and_bytes(server, name, bucket, route, missing):
    route.missing = missing
    append(server, name, {"a": [1], "b": [2]})
    bucket.stream("a").publish_snapshot("2", b"state")
    bucket.stream("a").retain("2")
    binary = bucket.stream("c", "application/octet-stream")
    binary.create()
    binary.append(b"\xff")
    assert take(bucket.follow(skip_gaps=True), 3) == ["a gap", "b 2", r"c b'\xff'"]
    for positions in ({}, {"a": "0"}):
        assert take(bucket.follow(positions=positions, bootstrap=True), 2) == ["a snapshot", "b 2"]
    with pytest.raises(HeadwaterError, match=f"OFFSET_TRIMMED.*{name}/a from offset 0{{20}}"):
        next(bucket.follow())
    with pytest.raises(TypeError, match="a position is"):
        next(bucket.follow(positions={"a": 2}))
    assert route.paths.count(f"/-/read/{name}") == (1 if missing else 4)


def test_a_stream_that_is_only_a_snapshot_comes_once_and_an_empty_one_never(server, name, bucket):
    append(server, name, {"other": [0]})
    for stream_id in ("empty", "empty-snapshot", "imported"):
        bucket.stream(stream_id).create()
    bucket.stream("empty-snapshot").publish_snapshot("0", b"")
    bucket.stream("imported").publish_snapshot("0", b"state")
    batches = bucket.follow(bootstrap=True)
    assert take(batches, 2) == ["imported snapshot", "other 0"]
    assert take(bucket.follow(), 1) == ["other 0"]
    assert take(bucket.follow(positions={"imported": "0"}, bootstrap=True), 1) == ["other 0"]

    bucket.stream("empty").publish_snapshot("0", b"state")
    assert take(batches, 1) == ["empty snapshot"]
    bucket.stream("imported").append(1)
    assert take(batches, 1) == ["imported 1"]


def test_the_later_snapshot_of_a_recreated_stream_comes(server, name, bucket):
    append(server, name, {"note": [0]})
    batches, stream = bucket.follow(bootstrap=True, deletions=True), bucket.stream("note")
    assert take(batches, 1) == ["note 0"]
    stream.delete()
    assert next(batches).deleted
    stream.create()
    assert next(batches).replaced
    stream.publish_snapshot("0", b"state")
    stream.append(5)
    assert take(batches, 1) == ["note snapshot 5"]


def fill_with_snapshots(server, name, bucket, count, size):
    """Each stream has a snapshot of `size` bytes, and its number after it."""
    append(server, name, {f"s{number:02}": [0, number] for number in range(count)})
    for number in range(count):
        bucket.stream(f"s{number:02}").publish_snapshot("2", bytes(size))


def test_snapshots_are_read_at_the_same_time_and_come_in_order(server, name, bucket, route):
    fill_with_snapshots(server, name, bucket, 20, 1)
    together, send = threading.Barrier(16, timeout=GUARD_SECONDS), route.handle_request

    def hold(request):
        if request.url.path.endswith("/bootstrap") and seen == ["s00", 0]:
            together.wait()
        return send(request)

    route.handle_request, seen = hold, []
    for batch in bucket.follow(bootstrap=True):
        seen += ([batch.stream_id] if batch.snapshot else []) + batch.messages
        if seen == ["s00", 0]:
            bucket.stream("s03").delete()
        if seen[-1] == 19:
            break
    assert seen == [it for number in range(20) if number != 3 for it in (f"s{number:02}", number)]


def test_snapshots_for_discarded_positions_are_read_ahead_too(server, name, bucket, route):
    fill_with_snapshots(server, name, bucket, 3, 1)
    positions = {"s00": "0", "s01": "0", "s02": "0"}
    for stream_id in positions:
        bucket.stream(stream_id).retain("2")
    batches = bucket.follow(positions=positions, bootstrap=True)
    assert next(batch for batch in batches if batch.stream_id == "s01").snapshot == bytes(1)
    assert sum(path.endswith("/bootstrap") for path in route.paths) == 3


def test_fewer_large_snapshots_are_read_at_once(server, name, bucket, route):
    fill_with_snapshots(server, name, bucket, 4, 6 << 20)
    next(batch for batch in bucket.follow(bootstrap=True) if batch.stream_id == "s01")
    assert sum(path.endswith("/bootstrap") for path in route.paths) == 3


class Metered(httpx.SyncByteStream):
    """Passes on the snapshot of a bootstrap in small chunks, and the rest unless `is_cut`."""

    def __init__(self, body, is_cut):
        self.body, self.is_cut, self.bytes, self.is_closed = body, is_cut, 0, False

    def __iter__(self):
        end = 4 + int.from_bytes(self.body[:4], "big")
        while self.bytes < end:
            chunk = self.body[self.bytes : min(self.bytes + (64 << 10), end)]
            self.bytes += len(chunk)
            yield chunk
        if self.is_cut:
            raise httpx.ReadError("cut")
        yield self.body[end:]

    def close(self):
        self.is_closed = True


def meter(route, is_cut=False):
    """Returns the bodies of all later bootstraps."""
    bodies, send = [], route.handle_request

    def handle(request):
        response = send(request)
        if not request.url.path.endswith("/bootstrap"):
            return response
        body = Metered(response.read(), is_cut)
        bodies.append(body)
        return httpx.Response(200, headers=response.headers, stream=body)

    route.handle_request = handle
    return bodies


def contents(batches, last):
    seen = []
    while last not in seen:
        batch = next(batches)
        seen += ([len(batch.snapshot)] if batch.snapshot else []) + batch.messages
    return seen


@pytest.mark.parametrize(("is_cut", "requests"), [(False, 5), (True, 10)])
def test_a_stream_with_a_snapshot_takes_one_request(server, name, bucket, route, is_cut, requests):
    fill_with_snapshots(server, name, bucket, 5, 9)
    meter(route, is_cut)
    route.paths.clear()
    assert contents(bucket.follow(bootstrap=True), 4) == [9, 0, 9, 1, 9, 2, 9, 3, 9, 4]
    assert sum(f"/{name}/s0" in path for path in route.paths) == requests


@pytest.mark.parametrize("end", ["turn", "deadline", "close"])
def test_only_the_beginning_of_a_large_snapshot_is_read_before_its_turn(
    server, name, bucket, route, monkeypatch, end
):
    monkeypatch.setattr(snapshots, "MAX_STALL_SECONDS", 0 if end == "deadline" else 3600)
    append(server, name, {f"s{number}": [0, number] for number in range(4)})
    for number, size in enumerate([9, 3 << 20, 3 << 20, 3 << 20]):
        bucket.stream(f"s{number}").publish_snapshot("2", bytes(size))
    bodies, batches = meter(route), bucket.follow(bootstrap=True)
    assert contents(batches, 1) == [9, 0, 3 << 20, 1]
    waiting = [body for body in bodies[1:] if body.bytes < 3 << 20]
    assert {body.bytes for body in waiting} == {1 << 20}
    if end == "close":
        batches.close()
    if end != "turn":
        eventually("their end", GUARD_SECONDS, lambda: all(body.is_closed for body in waiting))
    if end != "close":
        assert contents(batches, 3) == [3 << 20, 2, 3 << 20, 3]
    assert (len(bodies) > 4) == (end == "deadline")


def test_a_long_listing_comes_in_pages_if_it_can(server, name, bucket, route):
    append(server, name, {"a": [1], "b": [2], "c": [3], "d": [4]})
    options = {"positions": {"d": "2", "gone": "2"}, "deletions": True}
    route.has_short_listings, route.missing = True, "/streams"
    assert take(bucket.follow(**options), 4) == ["gone deleted", "a 1", "b 2", "c 3"]
    route.missing = None
    paged = bucket.follow(**options)
    assert take(paged, 2) == ["a 1", "b 2"]
    bucket.stream("a").delete()
    bucket.stream("b").append(9)
    server.restart()
    assert set(take(paged, 4)) == {"gone deleted", "c 3", "a deleted", "b 9"}


async def test_deletions_come_on_request(server, name, async_client):
    bucket = async_client.bucket(name)
    await bucket.create()
    append(server, name, {"s1": [1]})
    before = asyncio.all_tasks()
    options = {"prefix": "s", "positions": {"s1": ("2", "earlier"), "s9": "2", "other": "2"}}
    async with aclosing(bucket.follow(**options)) as batches:
        assert summary(await anext(batches)) == "s1 replaced 1"
    async with aclosing(bucket.follow(**options, deletions=True)) as batches:
        assert summary(await anext(batches)) == "s9 deleted"
        assert summary(await anext(batches)) == "s1 replaced 1"
        await bucket.stream("s1").delete()
        assert summary(await anext(batches)) == "s1 deleted"
        await bucket.stream("s1").create()
        assert summary(await anext(batches)) == "s1 replaced"
    await until(lambda: not other_tasks(before))


def rows(folder, table):
    with closing(sqlite3.connect(folder / "orders.db")) as db, suppress(sqlite3.OperationalError):
        return set(db.execute(f"SELECT * FROM {table}"))


def orders_at(positions, folder, environment):
    """Runs the example until it has these positions."""
    deadline = time.monotonic() + GUARD_SECONDS
    with subprocess.Popen([sys.executable, EXAMPLE], cwd=folder, env=environment) as process:
        try:
            # Before the log exists, a reader could make the change of the journal mode fail.
            while not (folder / "orders.db-wal").exists() or rows(folder, "positions") != positions:
                assert process.poll() is None and time.monotonic() < deadline
                time.sleep(0.05)
        finally:
            process.kill()
    return rows(folder, "orders")


def test_the_example_equals_its_rebuild_after_kill_9(server, client, tmp_path_factory):
    bucket = client.bucket("demo")
    killed, rebuilt = tmp_path_factory.mktemp("killed"), tmp_path_factory.mktemp("rebuilt")
    key = client.create_key(["demo/order-*:read"])
    environment = os.environ | {"STREAM_URL": server.url, "STREAM_KEY": key.token}

    def run_until(statement):
        command = [sys.executable, "-c", KILLED_EXAMPLE, EXAMPLE, statement]
        ended = subprocess.run(command, cwd=killed, env=environment, timeout=GUARD_SECONDS)
        assert ended.returncode == -signal.SIGKILL

    lamp = {"type": "placed", "item": "Lamp", "cents": 1}
    append(server, "demo", {f"order-{number}": [lamp, {"type": "paid"}] for number in range(6)})
    run_until("REPLACE")
    run_until("COMMIT")
    assert len(rows(killed, "orders")) == 4
    for number in range(3):
        bucket.stream(f"order-{number}").delete()
    append(server, "demo", {"order-2": [lamp | {"item": "Desk"}], "order-3": [{"type": "shipped"}]})
    run_until("DELETE")

    tails = {(it.stream_id, it.offset, it.incarnation) for it in bucket.list(prefix="order-")}
    for folder in (killed, rebuilt):
        assert orders_at(tails, folder, environment) == {
            ("order-2", "Desk", 1, "placed"),
            ("order-3", "Lamp", 1, "shipped"),
            ("order-4", "Lamp", 1, "paid"),
            ("order-5", "Lamp", 1, "paid"),
        }


@pytest.mark.parametrize("has_short_listings", [False, True])
def test_a_reader_learns_that_it_has_caught_up(server, name, bucket, route, has_short_listings):
    def caught_up():
        seen.append("caught up")
        bucket.stream("a").append(len(seen))

    append(server, name, {"a": [0], "b": [0], "c": [0]})
    route.has_short_listings, seen = has_short_listings, []
    for batch in islice(bucket.follow(on_caught_up=caught_up), 5):
        seen.append(summary(batch))
    assert seen == ["a 0", "b 0", "c 0", "caught up", "a 4", "caught up", "a 6"]


async def test_a_reader_of_an_empty_bucket_has_caught_up(server, name, bucket, async_client):
    async def caught_up():
        append(server, name, {"a": [1]})

    assert summary(await anext(async_client.bucket(name).follow(on_caught_up=caught_up))) == "a 1"


@pytest.mark.parametrize(
    ("failing", "status", "shared", "alone"),
    [(1, 502, 3, 1), (1, 408, 1, 20), (1, None, 1, 20), (2, 408, 3, 1)],
)
async def test_a_failed_group_is_repeated_unless_its_body_is_lost(
    server, name, bucket, monkeypatch, failing, status, shared, alone
):
    class Gateway(httpx.AsyncHTTPTransport):
        async def handle_async_request(self, request):
            requests.append(request.url.path.rpartition("/")[0])
            if request.method == "POST" and requests.count("/-/read") == failing:
                return httpx.Response(status) if status else await asyncio.Event().wait()
            return await super().handle_async_request(request)

    if status is None:
        monkeypatch.setattr("headwater_client._projection.group.FIRST_RESPONSE_SECONDS", 0.5)
    requests = []
    async with (
        httpx.AsyncClient(transport=Gateway()) as http,
        AsyncHeadwater(server.url, server.token, http=http) as client,
    ):
        batches = client.bucket(name).follow()
        for number in (1, 2):
            append(server, name, {f"s{each}": [number] for each in range(10)})
            assert [(await anext(batches)).messages for _ in range(10)] == [[number]] * 10
    assert (requests.count("/-/read"), requests.count(f"/{name}")) == (shared, alone)

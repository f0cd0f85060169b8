"""`submit` and `work`. tests/agents has the tests with frameworks and with TypeScript."""

import asyncio
import json
import threading
from contextlib import aclosing, asynccontextmanager, suppress
from dataclasses import dataclass

import httpx
import pytest
from headwater_client import (
    AsyncHeadwater,
    AsyncRunStore,
    Cancellation,
    Cancelled,
    Conflict,
    HeadwaterError,
    RunStore,
    finish_interrupted,
)
from support import GUARD_SECONDS, until


class Setup:
    """A bucket of its own, because a bucket has one function for `work`."""

    def __init__(self, server, async_client, name):
        self.server, self.name = server, name
        self.bucket = async_client.bucket(name)
        self.pool = self.bucket.subscription("hw-runs")
        self.errors, self.calls, self.cancelled = [], [], []
        self.runs = self.store()

    def store(self, **options):
        return AsyncRunStore(self.bucket, on_error=lambda *all: self.errors.append(all), **options)

    async def echo(self, _thread_id, _run_id, input):
        """For the input `silent`, it waits after its event until it is cancelled."""
        yield input
        try:
            if input == "silent":
                await asyncio.Event().wait()
        except asyncio.CancelledError:
            self.cancelled.append(input)
            raise

    @asynccontextmanager
    async def worker(self, agent=None, **options):
        def record(*arguments):
            self.calls.append(arguments)
            return (agent or self.echo)(*arguments)

        task = asyncio.create_task(self.runs.work(record, **options))
        try:
            yield
        finally:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task

    def inputs(self):
        return [input for _, _, input in self.calls]

    async def stored(self, name):
        batches = self.bucket.stream(name).read(skip_gaps=True)
        return [message async for batch in batches for message in batch.messages]

    async def tails(self):
        return {entry.stream_id: entry.offset async for entry in self.bucket.list()}

    async def is_idle(self):
        info = await self.pool.info()
        return not (info.pending_streams or info.leased_streams)

    async def end_leases(self):
        """Has the effect of their expiry, without the wait."""
        cursors = (await self.pool.info()).streams
        await self.pool.seek({each.stream_id: each.acked_offset for each in cursors})

    async def crash(self, run, times):
        """Appends what so many killed workers leave."""
        markers = [{"type": "resumed" if index else "start"} for index in range(times)]
        await self.bucket.stream(f"run-{run.id}").append(*markers)

    def admin(self, method, path, body):
        headers = {"Authorization": f"Bearer {self.server.token}"}
        httpx.request(method, self.server.url + path, json=body, headers=headers).raise_for_status()


@pytest.fixture
def setup(server, client, async_client, name):
    client.bucket(name).create()
    return Setup(server, async_client, name)


def label(item):
    return item.get("reason") or item.get("event", item["type"])


async def shown(run):
    return [label(item) async for item in run.follow()]


async def has_events(run, count=1):
    async with aclosing(run.follow()) as items:
        while count:
            count -= (await anext(items))["type"] == "event"


async def eventually(condition):
    """The test's own timeout ends the wait."""
    while not await condition():
        await asyncio.sleep(0.02)


def finish(*_):
    return ["finished"]


async def test_the_runs_of_a_thread_execute_one_at_a_time_and_in_order(setup):
    @dataclass
    class Question:
        text: str

    inputs = [None, {"type": "end"}, "ü" * 100_000, 3]
    runs = [await setup.runs.submit("a ü?", each) for each in [*inputs, Question("a")]]
    assert await runs[0].status() == "queued"
    assert (await setup.runs.newest("a ü?")).id == runs[-1].id

    async def agent(thread_id, run_id, input):
        index = len(setup.calls) - 1
        assert (thread_id, run_id) == ("a ü?", runs[index].id)
        assert [await run.status() for run in runs[:index]] == ["complete"] * index
        yield input

    async with setup.worker(agent, concurrency=3), setup.worker(agent, concurrency=3):
        for run, input in zip(runs, [*inputs, {"text": "a"}], strict=True):
            assert await shown(run) == [input, "complete"]
    assert setup.errors == []


async def test_a_key_gives_the_same_run_while_it_is_queued_open_or_ended(setup):
    async def submit():
        return (await setup.runs.submit("a", "silent", key="ü")).id

    ids = await asyncio.gather(*(submit() for _ in range(8)))
    async with setup.worker():
        await has_events(setup.runs.get(ids[0]))
        ids.append(await submit())
        await setup.runs.stop("a")
        ids.append(await submit())
        await (await setup.runs.submit("a", "next")).wait()
    # The TypeScript package's tests expect the same id.
    assert set(ids) == {"a.hw-q607474ca475a972"}
    assert setup.inputs() == ["silent", "next"]


async def test_concurrent_first_submissions_have_one_order(setup):
    await asyncio.gather(*(setup.runs.submit("a", input) for input in range(20)))
    queue = await setup.stored("hw-queue-a")
    assert sorted(each["input"] for each in queue) == list(range(20))
    assert await setup.stored("thread-a") == [{"run": each["run"]} for each in queue]


async def test_a_refused_submission_stores_nothing(setup):
    for thread_id, input, key in [
        ("a/b", 1, None),
        ("a", 1, ""),
        ("a", 1, 1),
        ("a", object(), None),
    ]:
        with pytest.raises((TypeError, ValueError)):
            await setup.runs.submit(thread_id, input, key=key)
    with pytest.raises(HeadwaterError, match="INVALID_STREAM_ID"):
        await setup.runs.submit("a" * 80, 1)
    with pytest.raises(TypeError):
        await setup.runs.work([])
    with pytest.raises(TypeError):
        RunStore(setup.bucket)
    assert await setup.tails() == {}


async def test_a_thread_uses_either_start_or_submit_until_it_is_deleted(setup):
    await (await setup.runs.start("a", [])).wait()
    with pytest.raises(Conflict, match="STREAM_EXISTS"):
        await setup.runs.submit("a", 1)
    await setup.runs.delete("a")
    await setup.runs.submit("a", 1)
    with pytest.raises(Conflict, match="STREAM_EXISTS"):
        await setup.runs.start("a", [])


async def test_a_stop_covers_all_unfinished_runs_and_none_of_them_starts(setup):
    runs = [await setup.runs.submit("a", "silent") for _ in range(40)]
    await runs[0].stop()
    await runs[-1].stop()
    async with setup.worker():
        await has_events(runs[1])
        await setup.runs.stop("a")
        assert {await run.status() for run in runs} == {"stopped"}
        await eventually(setup.is_idle)
        assert (setup.calls, setup.cancelled) == ([("a", runs[1].id, "silent")], ["silent"])
    assert setup.errors == []


async def test_a_failure_ends_its_run_and_the_next_one_starts(setup):
    agents = [lambda: 1 / 0, lambda: [object()], lambda: "text", list]
    runs = [await setup.runs.submit("a", index) for index in range(4)]
    async with setup.worker(lambda _, __, index: agents[index]()):
        assert [await run.wait() for run in runs] == ["error", "error", "error", "complete"]
    assert [run_id for _, run_id in setup.errors] == [run.id for run in runs[:3]]
    assert isinstance(setup.errors[0][0], ZeroDivisionError)


async def test_a_run_that_has_ended_is_not_executed_again(setup):
    ended = await setup.runs.submit("a", "ended")
    await setup.crash(ended, 1)
    await setup.bucket.stream(f"run-{ended.id}").close({"type": "end", "reason": "complete"})
    async with setup.worker():
        await (await setup.runs.submit("a", "next")).wait()
    assert setup.inputs() == ["next"]


@pytest.mark.usefixtures("long_grace")
async def test_any_number_of_stopping_workers_hand_a_run_over_at_once(setup):
    await setup.pool.create(pattern="hw-queue-*", pool=True, lease_ms=600_000)
    run = await setup.runs.submit("a", "silent")
    for count in range(1, 8):
        async with setup.worker():
            await has_events(run, count)
        assert len(setup.cancelled) == count
    async with setup.worker(finish):
        assert await shown(run) == ["silent", "resumed"] * 7 + ["finished", "complete"]
    assert (setup.calls, setup.errors) == ([("a", run.id, "silent")] * 8, [])


@pytest.mark.parametrize("late", ["yields", "raises", "ends"])
async def test_a_frozen_worker_adds_nothing_after_its_successor_has_begun(setup, late):
    # With this lease, no heartbeat tells the old worker of its loss.
    await setup.pool.create(pattern="hw-queue-*", pool=True, lease_ms=600_000)
    thaw = asyncio.Event()

    async def frozen(*_):
        yield "old"
        await thaw.wait()
        if late == "raises":
            raise RuntimeError("stale")
        if late == "yields":
            yield "stale"

    run = await setup.runs.submit("a", "silent")
    async with setup.worker(frozen):
        await has_events(run)
        await setup.end_leases()
        async with setup.worker():
            await has_events(run, 2)
            thaw.set()
            # The old worker has the only free slot, once it has given up the first run.
            await has_events(await setup.runs.submit("b", 1))
            stored = [label(each) for each in await setup.stored(f"run-{run.id}")]
            assert stored == ["queued", "start", "old", "resumed", "silent"]
            assert await run.status() == "open"


async def test_five_crashes_interrupt_a_run_and_two_isolate_it(setup, caplog):
    deadly, following = await setup.runs.submit("a", "deadly"), await setup.runs.submit("a", "next")
    await setup.crash(deadly, 5)
    for thread_id, times in [("b", 2), ("c", 4)]:
        await setup.crash(await setup.runs.submit(thread_id, "silent"), times)
    async with setup.worker(concurrency=2):
        assert [await deadly.wait(), await following.wait()] == ["interrupted", "complete"]
        await until(lambda: "a delay" in caplog.text and len(setup.calls) > 1)
        assert await (await setup.runs.submit("d", "other")).wait() == "complete"
        assert sorted(setup.inputs()) == ["next", "other", "silent"]
        await setup.runs.stop(setup.calls[setup.inputs().index("silent")][0])
        await until(lambda: setup.inputs().count("silent") == 2)
    assert [run_id for _, run_id in setup.errors] == [deadly.id]


async def test_silence_ends_no_run_and_appends_nothing_but_a_waiting_run_expires(setup):
    runs = setup.store(ttl_seconds=10)
    async with setup.worker(concurrency=2):
        await (await runs.submit("idle", 1)).wait()
        unread = await runs.submit("a", "silent")
        await has_events(unread)
        queued = await runs.submit("a", "followed")
        reading = asyncio.create_task(shown(queued))
        # It outlasts the time after which a reader would have ended a started run.
        expiring = await setup.store(ttl_seconds=12).submit("a", "expires")
        before = await setup.tails()
        await finish_interrupted(setup.bucket, "", silence=0)

        async def has_expired():
            return f"run-{expiring.id}" not in await setup.tails()

        await eventually(has_expired)
        assert (await setup.tails()).items() < before.items()
        assert await unread.status() == "open"
        await unread.stop()
        assert await reading == ["followed", "complete"]
        await eventually(setup.is_idle)
    assert [(error.code, id) for error, id in setup.errors] == [("STREAM_NOT_FOUND", expiring.id)]
    assert "expires" not in setup.inputs()


async def test_a_queue_discards_only_finished_inputs(setup):
    runs = [await setup.runs.submit("a", each) for each in ["done", "silent", "waits"]]
    assert (await setup.bucket.stream("hw-queue-a").head()).retention_rule is None
    async with setup.worker():
        await has_events(runs[1])
    assert (await setup.pool.info()).lease_ms == 30_000

    async def has_only_unfinished():
        return [each["input"] for each in await setup.stored("hw-queue-a")] == ["silent", "waits"]

    await eventually(has_only_unfinished)


async def test_deleting_a_thread_cancels_its_runs_and_removes_their_inputs(setup):
    run = await setup.runs.submit("a", "silent", key="1")
    await setup.runs.submit("a", "deleted", key="2")
    async with setup.worker():
        await has_events(run)
        await setup.runs.delete("a")
        assert await setup.tails() == {}
        await setup.runs.submit("a", "new 1", key="1")
        assert await shown(await setup.runs.submit("a", "new 2", key="2")) == ["new 2", "complete"]
    assert (setup.inputs(), setup.errors) == (["silent", "new 1", "new 2"], [])


async def test_after_a_redaction_a_run_can_be_stopped_and_an_input_has_no_secret(setup):
    run = await setup.runs.submit("a", "silent")
    async with setup.worker():
        await has_events(run)
        # A worker could still have an earlier input from the page that began its turn.
        waiting = await setup.runs.submit("a", "secret")
        for name, text in [(f"run-{run.id}", "silent"), ("hw-queue-a", "secret")]:
            offset = json.dumps(await setup.stored(name), separators=(",", ":")).index(text) - 1
            ranges = [{"offset": offset, "length": 6}]
            setup.admin("POST", f"/{setup.name}/{name}/redactions", {"ranges": ranges})
        await run.stop()
        assert await shown(waiting) == ["xxxxxx", "complete"]


async def test_a_run_that_a_full_bucket_has_refused_goes_on_when_there_is_room(setup, caplog):
    async def agent(*_):
        if len(setup.calls) == 1:
            setup.admin("PUT", f"/-/limits/{setup.name}", {"max_bytes": 1})
        yield "answer"

    run = await setup.runs.submit("a", 1)
    async with setup.worker(agent):
        await until(lambda: "BUCKET_BYTES_LIMIT" in caplog.text)
        setup.admin("PUT", f"/-/limits/{setup.name}", {"max_bytes": 1 << 30})
        assert await shown(run) == ["resumed", "answer", "complete"]


async def test_a_revoked_key_ends_its_worker_but_not_the_run(setup, async_client):
    key = await async_client.create_key([f"{setup.name}:admin"])
    run = await setup.runs.submit("a", "silent")
    async with AsyncHeadwater(setup.server.url, key.token) as revoked:
        work = AsyncRunStore(revoked.bucket(setup.name)).work(setup.echo, concurrency=2)
        worker = asyncio.create_task(work)
        await has_events(run)
        await async_client.revoke_key(key.key_id)
        with pytest.raises(HeadwaterError) as refusal:
            await worker
    assert (refusal.value.status, setup.cancelled) == (401, ["silent"])
    await setup.end_leases()
    async with setup.worker(finish):
        assert await shown(run) == ["silent", "resumed", "finished", "complete"]


@pytest.mark.parametrize("concurrency", [1, 2])
@pytest.mark.parametrize("at_stop", ["goes on", "returns", "raises"])
def test_a_blocking_worker_hands_its_run_over(client, name, pool, concurrency, at_stop):
    client.bucket(name).create()
    errors = []
    runs = RunStore(client.bucket(name), on_error=lambda *all: errors.append(all))
    old, new = Cancellation(), Cancellation()

    def endless(*_):
        while at_stop == "goes on" or not old.cancelled:
            yield "old"
            threading.Event().wait(0.01)
        if at_stop == "raises":
            raise RuntimeError("the worker stops")

    def work(agent, stop):
        with stop, pytest.raises(Cancelled):
            runs.work(agent, concurrency=concurrency)

    run, stopped, failing = (runs.submit("a", each, key=str(each)) for each in [1, 2, 0])
    assert (run.status(), runs.newest("a").id) == ("queued", failing.id)
    stopped.stop()
    workers = [pool.submit(work, endless, old)]
    try:
        items = runs.get(run.id).follow()
        assert label(next(items)) == "old"
        workers.append(pool.submit(work, lambda _, __, input: [1 / input], new))
        old.cancel()
        assert [label(item) for item in items][-3:] == ["resumed", 1, "complete"]
        assert (stopped.wait(), failing.wait()) == ("stopped", "error")
        assert runs.submit("a", 3).wait() == "complete"
    finally:
        old.cancel()
        new.cancel()
    for worker in workers:
        worker.result(GUARD_SECONDS)
    assert [run_id for _, run_id in errors] == [failing.id]
    assert run.link().token
    queued = runs.submit("a", 4)
    runs.stop("a")
    assert queued.status() == "stopped"
    runs.delete("a")
    assert (runs.newest("a"), list(client.bucket(name).list())) == (None, [])

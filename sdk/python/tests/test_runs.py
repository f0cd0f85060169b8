"""Runs and threads. tests/agents has those with frameworks and with the TypeScript package."""

import asyncio
import threading
import time
from contextlib import aclosing, closing
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import date

import pydantic
import pytest
from headwater_client import (
    AsyncHeadwater,
    AsyncRunStore,
    ClientClosed,
    Conflict,
    HeadwaterError,
    _runtime,
    ai,
    drain_answers,
    finish_interrupted,
    stop_answer,
    write_answer,
)
from headwater_client._answers import answer
from headwater_client._runs.worker import _Worker
from support import GUARD_SECONDS, until

KEY = "0" * 16


class Agent:
    """Is silent between two events, until `finish` is set."""

    def __init__(self):
        self.finish = asyncio.Event()
        self.was_called = self.was_cancelled = False

    async def events(self):
        self.was_called = True
        yield "a"
        try:
            await self.finish.wait()
        except asyncio.CancelledError:
            self.was_cancelled = True
            raise
        yield "b"


@pytest.fixture
def bucket(async_client):
    return async_client.bucket("demo")


@pytest.fixture
def errors():
    return {}


@pytest.fixture
def runs(bucket, errors):
    return AsyncRunStore(bucket, on_error=lambda error, run_id: errors.update({run_id: error}))


async def shown(run):
    return [item.get("reason") or item["event"] async for item in run.follow()]


async def ids_with(bucket, prefix):
    return [entry.stream_id async for entry in bucket.list(prefix=prefix)]


async def create(bucket, name, *messages):
    await bucket.stream(name).create()
    await bucket.stream(name).append(*messages)


async def dead_run(bucket, thread):
    """What a killed worker leaves."""
    await create(bucket, f"run-{thread}.hw-{KEY}", {"type": "start"}, {"type": "event", "event": 1})
    await create(bucket, f"thread-{thread}", {"run": KEY})
    return await AsyncRunStore(bucket).newest(thread)


async def test_any_json_value_is_an_event(runs, name):
    events = [None, 0, "", [1, [2]], {"type": "heartbeat"}, {"type": "end", "reason": "error"}]
    assert await runs.newest(name) is None
    await runs.stop(name)
    first = await runs.start(name, events)
    assert await first.wait() == "complete"
    second = await runs.start(name, [])
    assert (await runs.newest(name)).id == second.id
    assert await shown(runs.get(first.id)) == [*events, "complete"]
    assert await shown(second) == ["complete"]


async def test_a_run_stores_models_as_append_does(runs, bucket, name):
    class Usage(pydantic.BaseModel):
        total_tokens: int = pydantic.Field(alias="totalTokens")

    @dataclass
    class Step:
        day: date
        usage: Usage

    usage = Usage(totalTokens=7)
    events = [usage, Step(date(2020, 1, 2), usage), {"nested": [usage]}]
    await create(bucket, name, *events)
    appended = [each async for batch in bucket.stream(name).read() for each in batch.messages]
    assert await shown(await runs.start(name, events)) == [*appended, "complete"]


@pytest.mark.parametrize("kind", ["run", "asynchronous run", "answer"])
async def test_a_blocking_generator_stores_events_and_is_stopped(runs, bucket, client, name, kind):
    steps, threads = [], set()

    def events():
        stream = client.bucket("demo").stream(name if kind == "answer" else f"run-{run.id}")
        try:
            for step in range(200):
                steps.append(step)
                yield "a"
                time.sleep(0.05)
                if not stream.head().closed and any("a" in each.values() for each in read(stream)):
                    stream.close({"type": "end", "reason": "stopped"})
        finally:
            threads.add(threading.current_thread())

    def read(stream):
        return [each for batch in stream.read() for each in batch.messages]

    async def blocking_events():
        with closing(events()) as items:
            for item in items:
                yield item

    if kind == "answer":
        await bucket.stream(name).create()
        reason = await write_answer(bucket.stream(name), events())
    else:
        run = await runs.start(name, events() if kind == "run" else blocking_events())
        reason = await run.wait()
    assert (reason, len(steps) < 50, threads) == ("stopped", True, {threading.current_thread()})


async def test_a_fast_generator_shares_requests_between_its_events(runs, async_client, name):
    before = async_client._session.writes
    run = await runs.start(name, (number for number in range(20_000)))
    assert await shown(run) == [*range(20_000), "complete"]
    assert async_client._session.writes - before < 5000


@pytest.mark.parametrize("closes_client", [True, False])
@pytest.mark.parametrize("progress", ["none", "an event", "the end"])
def test_a_run_that_ends_with_its_client_or_loop_is_reported(server, name, closes_client, progress):
    errors = []

    async def on_error(error, _run_id):
        errors.append(type(error))

    async def main():
        client = AsyncHeadwater(server.url, server.token)
        runs = AsyncRunStore(client.bucket("demo"), on_error=on_error)
        run = await runs.start(name, ["a"] if progress == "the end" else Agent().events())
        if progress == "the end":
            await shown(run)
        elif progress == "an event":
            async with aclosing(run.follow()) as items:
                await anext(items)
        if closes_client:
            await client.close()

    asyncio.run(main())
    assert errors == ([] if progress == "the end" else [ClientClosed])


@pytest.mark.parametrize("end", ["stop", "delete", "follow", "wait"])
async def test_a_run_that_has_ended_is_no_error_when_its_client_closes(server, runs, name, end):
    errors = []
    async with AsyncHeadwater(server.url, server.token) as client:
        own = AsyncRunStore(client.bucket("demo"), on_error=lambda error, _: errors.append(error))
        run = await own.start(name, Agent().events())
        if end == "stop":
            await own.stop(name)
        elif end == "delete":
            await own.delete(name)
        else:
            await runs.get(run.id).stop()
            await (shown(run) if end == "follow" else own.get(run.id).wait())
    assert errors == []


@pytest.mark.parametrize("end", ["stop", "drain"])
@pytest.mark.usefixtures("long_grace")
async def test_wait_and_a_drain_cover_the_finally_of_an_agent(runs, bucket, name, end):
    progress = []

    async def events():
        try:
            progress.append("begun")
            yield await asyncio.Event().wait()
        finally:
            progress.append(await asyncio.sleep(0.2, "saved"))

    run = await runs.start(name, events())
    await until(lambda: progress)
    if end == "stop":
        await run.stop()
        await run.wait()
    else:
        await drain_answers(bucket, timeout=0)
    assert progress == ["begun", "saved"]


@pytest.mark.parametrize("kind", ["run", "answer", "chat"])
async def test_a_stop_lets_the_finally_of_a_streaming_agent_finish(
    runs, bucket, name, monkeypatch, kind
):
    """A refused append closes the generator, and the writer's watch sees the stop only later."""
    saved, has_noticed = asyncio.get_running_loop().create_future(), asyncio.Event()

    def stop_copying(task):
        _runtime.stop_copying(task)
        has_noticed.set()

    async def events():
        try:
            (open_stream,) = [each async for each in bucket.list(prefix=prefix)]
            await stop_answer(bucket.stream(open_stream.stream_id))
            # Without a pause, the generator is at a `yield` when the refusal arrives.
            while True:
                yield "a" if kind != "chat" else {"type": "source-url", "url": "a" * 1000}
        finally:
            try:
                await has_noticed.wait()
                saved.set_result(await asyncio.sleep(0, "saved"))
            except asyncio.CancelledError:
                saved.set_result("cancelled")
                raise

    for module in (answer, ai):
        monkeypatch.setattr(module, "stop_copying", stop_copying)
    monkeypatch.setattr(ai, "HEARTBEAT_SECONDS", 0.5)
    prefix = f"{'run' if kind == 'run' else 'answer'}-{name}"
    if kind == "run":
        await (await runs.start(name, events())).wait()
    elif kind == "answer":
        await bucket.stream(prefix).create()
        assert await write_answer(bucket.stream(prefix), events()) == "stopped"
    else:
        question = {"id": "q", "role": "user", "parts": []}
        await ai.AsyncChatStore(bucket).respond(name, [question], events())
    assert await saved == "saved"


async def test_one_of_many_starts_calls_its_agent(runs, bucket, name):
    agents = [Agent() for _ in range(8)]
    starts = (runs.start(name, agent.events()) for agent in agents)
    results = await asyncio.gather(*starts, return_exceptions=True)
    assert [each.code for each in results if isinstance(each, Conflict)] == ["THREAD_BUSY"] * 7
    assert len(await ids_with(bucket, f"run-{name}")) == 1
    assert sum(agent.was_called for agent in agents) == 1


async def test_a_stop_cancels_the_tool_and_a_reader_does_not(runs, errors, name):
    agent = Agent()
    run = await runs.start(name, agent.events())
    async with aclosing(run.follow()) as items:
        await anext(items)
        for waiting in (anext(items), run.wait()):
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(waiting, 0.05)
    assert (await run.status(), agent.was_cancelled) == ("open", False)
    await runs.stop(name)
    assert (await run.wait(), agent.was_cancelled, errors) == ("stopped", True, {})


async def test_silence_ends_only_the_runs_of_dead_workers(server, runs, bucket, name):
    agent = Agent()
    living = asyncio.create_task(shown(await runs.start(name, agent.events())))
    read, linked, replaced = [await dead_run(bucket, f"{name}-{each}") for each in "abc"]
    async with AsyncHeadwater(server.url, (await linked.link()).token) as visitor:
        view = AsyncRunStore(visitor.bucket("demo")).get(linked.id)
        *seen, new = await asyncio.gather(shown(read), shown(view), runs.start(f"{name}-c", []))
    assert seen == [[1, "interrupted"]] * 2
    statuses = [await run.status() for run in (read, linked, replaced)]
    assert (statuses, await new.wait()) == (["interrupted", "open", "interrupted"], "complete")
    with pytest.raises(Conflict):
        await runs.start(name, [])
    agent.finish.set()
    assert await living == ["a", "b", "complete"]


async def test_a_tool_that_blocks_the_event_loop_has_heartbeats(runs, client, name):
    async def events():
        stream = client.bucket("demo").stream(f"run-{run.id}")
        before, deadline = stream.head().offset, time.monotonic() + GUARD_SECONDS
        while stream.head().offset == before and time.monotonic() < deadline:
            time.sleep(0.2)
        yield stream.head().offset != before

    run = await runs.start(name, events())
    assert await shown(run) == [True, "complete"]


async def test_a_failure_ends_the_run_and_is_reported(runs, errors, name):
    for events, kind in [((1 / n for n in [0]), ZeroDivisionError), ([object()], TypeError)]:
        run = await runs.start(name, events)
        assert (await run.wait(), type(errors[run.id])) == ("error", kind)


async def test_deleting_a_thread_cancels_its_run(runs, bucket, errors, name):
    agent, other = Agent(), await runs.start(f"{name}.hw-x", [])
    await (await runs.start(name, [])).wait()
    run = await runs.start(name, agent.events())
    await runs.delete(name)
    with pytest.raises(HeadwaterError, match="STREAM_NOT_FOUND"):
        await run.wait()
    assert (agent.was_cancelled, errors) == (True, {})
    assert await ids_with(bucket, f"run-{name}") == [f"run-{other.id}"]
    assert await ids_with(bucket, f"thread-{name}") == [f"thread-{name}.hw-x"]
    assert await (await runs.start(name, [])).wait() == "complete"


async def test_a_run_has_a_ttl_and_a_thread_outlasts_it(async_client, bucket, name):
    runs = AsyncRunStore(bucket, ttl_seconds=600)
    await create(bucket, f"thread-{name}", {"run": KEY})
    assert await runs.newest(name) is None
    run = await runs.start(name, [])
    response = await async_client.request("HEAD", f"/demo/run-{run.id}")
    assert response.headers["Stream-TTL"] == "600"


async def test_a_drain_interrupts_a_run(runs, bucket, name):
    agent = Agent()
    run = await runs.start(name, agent.events())
    await until(lambda: agent.was_called)
    await drain_answers(bucket, timeout=0)
    assert await shown(run) == ["a", "interrupted"]


async def test_a_revoked_key_cancels_a_silent_agent(server, async_client, runs, name):
    agent, errors = Agent(), []
    key = await async_client.create_key(["demo:read,create,append"])
    async with AsyncHeadwater(server.url, key.token) as worker:
        store = AsyncRunStore(worker.bucket("demo"), on_error=lambda error, _: errors.append(error))
        run = await store.start(name, agent.events())
        async with aclosing(runs.get(run.id).follow()) as items:
            await anext(items)
        await async_client.revoke_key(key.key_id)
        await until(lambda: errors)
        assert (errors[0].status, agent.was_cancelled) == (401, True)


async def test_finish_interrupted_spares_a_thread(runs, bucket, name):
    await (await runs.start(name, [])).wait()
    await create(bucket, f"thread-{name}-answer", {"type": "start"})
    await finish_interrupted(bucket, f"thread-{name}", silence=0)
    assert [entry.closed async for entry in bucket.list(prefix=f"thread-{name}")] == [False, True]


async def test_a_thread_goes_on_after_an_older_package_has_closed_it(runs, bucket, name):
    run = await runs.start(name, Agent().events())
    await bucket.stream(f"thread-{name}").close({"type": "end", "reason": "interrupted"})
    assert (await runs.newest(name)).id == run.id
    with pytest.raises(Conflict):
        await runs.start(name, [])
    await runs.stop(name)
    assert await shown(await runs.start(name, [1])) == [1, "complete"]


async def test_bare_events_are_readable(runs, bucket, name):
    events = [{"type": "start"}, {"type": "end"}]
    await create(bucket, f"run-{name}", *events)
    await bucket.stream(f"run-{name}").close()
    assert await shown(runs.get(name)) == [*events, "complete"]


async def test_each_caller_acts_with_its_own_scopes(server, async_client, name):
    token, agent = ContextVar("token"), Agent()

    async def sign_in(user):
        scopes = [f"demo/{kind}-{user}.*:read,create,append" for kind in ("thread", "run")]
        token.set((await async_client.create_key(scopes)).token)

    async with AsyncHeadwater(server.url, token.get) as shared:
        runs = AsyncRunStore(shared.bucket("demo"))
        await sign_in("ada")
        run = await runs.start(f"ada.{name}", agent.events())
        await sign_in("bob")
        for call in (runs.newest(f"ada.{name}"), run.stop(), shown(run)):
            with pytest.raises(HeadwaterError, match="FORBIDDEN"):
                await call
        agent.finish.set()
        await sign_in("ada")
        assert await shown(run) == ["a", "b", "complete"]


async def test_bad_input_changes_nothing(runs, bucket, client, name):
    for thread in ("", None, f"{name}/a"):
        with pytest.raises(ValueError, match="id of a thread"):
            await runs.start(thread, [])
    for events in ("text", {"a": 1}, None, Agent().events):
        with pytest.raises(TypeError):
            await runs.start(name, events)
    with pytest.raises(TypeError):
        AsyncRunStore(client.bucket("demo"))
    with pytest.raises(ValueError, match="ttl_seconds"):
        AsyncRunStore(bucket, ttl_seconds=1)
    await create(bucket, f"thread-{name}", "of the application")
    for call in (runs.start(name, []), runs.delete(name)):
        with pytest.raises(ValueError, match="not of an AsyncRunStore"):
            await call
    assert await ids_with(bucket, f"run-{name}") == []


async def test_a_run_can_be_stopped_in_a_full_bucket(async_client, server, monkeypatch):
    watch, has_stopped = _Worker._watch, asyncio.Event()

    async def watch_after_the_stop(worker):
        """A worker that notices a refused append first ends its run with `error`."""
        await has_stopped.wait()
        await watch(worker)

    monkeypatch.setattr(_Worker, "_watch", watch_after_the_stop)
    bucket = async_client.bucket("full-runs")
    await bucket.create()
    runs = AsyncRunStore(bucket, on_error=lambda *_: None)
    run = await runs.start("thread", Agent().events())
    headers = {"Authorization": f"Bearer {server.token}", "Content-Type": "application/json"}
    assert server.ask("PUT", "/-/limits/full-runs", '{"max_bytes":1}', headers).status == 200
    await runs.stop("thread")
    has_stopped.set()
    assert await run.wait() == "stopped"

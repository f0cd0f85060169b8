"""How a worker calls its handler for the batches of a backlog."""

import asyncio
import math
import time
from contextvars import ContextVar

import pytest
from headwater_client import Cancellation, Cancelled, Headwater, RetryAfter
from support import until
from test_pools import in_thread, new_pool
from test_subscriptions import acknowledged, running

customer = ContextVar("customer", default=None)


async def backlog(client, name):
    """A pool whose stream has the messages 1 to 5."""
    bucket, agents = await new_pool(client, name)
    await bucket.stream("inbox.a").append(2, 3, 4, 5)
    return agents


def blocking(client, name):
    return client.bucket(name).subscription("agents")


async def test_cut_batches_have_their_own_records_and_offsets(async_client, name):
    agents, batches = await backlog(async_client, name), []
    async with running(agents.work(lambda _, batch: batches.append(batch), max_batch=2)):
        await acknowledged(agents)
    outlines = [(it.messages, it.record, int(it.offset), it.up_to_date) for it in batches]
    assert outlines == [([1, 2], 0, 4, False), ([3, 4], 2, 8, False), ([5], 4, 10, True)]


@pytest.mark.parametrize("kind", ["blocking", "plain", "async"])
@pytest.mark.parametrize("is_pool", [True, False])
async def test_context_variables_reach_no_other_stream(server, async_client, name, kind, is_pool):
    (_, agents), seen = await new_pool(async_client, name, "abcde"), []
    if not is_pool:
        await agents.delete()
        await agents.create(pattern="inbox.*", wake_stream="wakes")
        await agents.seek({f"inbox.{each}": "oldest" for each in "abcde"})
    customer.set("of the worker")

    def handle(stream_id, _):
        seen.append(customer.get())
        customer.set(stream_id)

    async def handle_later(stream_id, batch):
        handle(stream_id, batch)
        await asyncio.sleep(0)
        assert customer.get() == stream_id

    with Headwater(server.url, server.token) as client:
        async with (
            in_thread(blocking(client, name), handle)
            if kind == "blocking"
            else running(agents.work(handle if kind == "plain" else handle_later))
        ):
            await acknowledged(agents)
    assert seen == ["of the worker"] * 5


@pytest.mark.usefixtures("long_grace")
async def test_no_batch_follows_the_one_that_stops_the_worker(server, async_client, name):
    agents, seen, shutdown = await backlog(async_client, name), [], Cancellation()

    def handle(_, batch):
        seen.extend(batch.messages)
        if seen == [1, 2]:
            shutdown.cancel()

    def work():
        with Headwater(server.url, server.token) as client, pytest.raises(Cancelled), shutdown:
            blocking(client, name).work(handle, max_batch=1)

    await asyncio.to_thread(work)
    assert (seen, int((await agents.info()).streams[0].acked_offset)) == ([1, 2], 4)


@pytest.mark.parametrize(("awaits_first", "lease_ms"), [(False, 4500), (True, 3000)])
async def test_handlers_that_together_block_for_longer_than_a_lease_get_through(
    async_client, name, awaits_first, lease_ms
):
    _, agents = await new_pool(async_client, name, "abcdefghijklmnop", lease_ms=lease_ms)
    calls, have_started = [], asyncio.Event()

    async def handle(stream_id, _):
        calls.append(stream_id)
        if awaits_first:
            await until(have_started.is_set)
        time.sleep(lease_ms / 1000 / 12)

    async with running(agents.work(handle, concurrency=16, on_error=lambda *_: None)):
        await until(lambda: len(calls) >= 16)
        have_started.set()
        await acknowledged(agents)
    assert awaits_first or len(calls) == 16


async def test_the_log_names_the_stream_and_the_attempt(async_client, name, caplog):
    _, agents = await new_pool(async_client, name)
    async with running(agents.work(lambda *_: 1 / 0)):
        await until(lambda: "'inbox.a', attempt 2" in caplog.text)


@pytest.mark.parametrize("seconds", [-1, math.nan, "5", None])
def test_retry_after_refuses_what_is_no_delay(seconds):
    with pytest.raises(ValueError, match="number of seconds"):
        RetryAfter(seconds)


async def test_a_message_that_python_cannot_hold_fails_no_ack_that_returns_it(
    server, async_client, name
):
    _, agents = await new_pool(async_client, name, "a")
    for stream, body in ("inbox.b", b"9" * 5000), ("inbox.c", b"3"):
        headers = {"Content-Type": "application/json"}
        await async_client.request("PUT", f"/{name}/{stream}", headers=headers, content=body)
    seen, errors = [], []
    work = agents.work(lambda name, _: seen.append(name), on_error=lambda *it: errors.append(it))
    async with running(work):
        await until(lambda: len(seen) == 2 and errors)
    assert sorted(seen) == ["inbox.a", "inbox.c"]
    assert {(name, type(error)) for name, error in errors} == {("inbox.b", ValueError)}


async def test_by_default_a_delay_is_logged_in_one_line(async_client, name, caplog):
    _, agents = await new_pool(async_client, name)

    def handle(*_):
        raise RetryAfter(600)

    async with running(agents.work(handle)):
        await until(lambda: caplog.records)
    assert [(it.levelname, it.exc_info) for it in caplog.records] == [("WARNING", None)]
    assert caplog.messages[0].startswith("a delay of 'inbox.a', attempt 1: ")


async def test_the_default_log_cuts_a_huge_error(async_client, name, caplog):
    _, agents = await new_pool(async_client, name)

    def handle(*_):
        raise ValueError("x" * 1_000_000)

    async with running(agents.work(handle)):
        await until(lambda: caplog.records)
    text = caplog.handler.format(caplog.records[0])
    assert len(text) < 20_000
    assert "in handle" in text
    assert "ValueError: xxx" in text

"""Finalizers, signal handlers and log handlers that use the blocking client while it is busy."""

import gc
import io
import logging
import signal
import sys
import threading
import weakref
from contextvars import ContextVar

import httpx
import pytest
from headwater_client import Headwater
from headwater_client._blocking.runtime import BlockingRuntime
from headwater_client._blocking.threads import threads
from headwater_client._write.outbox import MAX_QUEUED_MESSAGES
from server import eventually
from support import GUARD_SECONDS
from test_blocking import ended
from test_stream import messages


@pytest.fixture
def path(name):
    return f"demo/{name}"


@pytest.fixture
def only_explicit_collections():
    gc.collect()
    gc.disable()
    yield
    gc.enable()


@pytest.fixture
def collect_on_loop(only_explicit_collections):
    def collect():
        has_collected = threading.Event()
        threads().loop.call_soon_threadsafe(lambda: (gc.collect(), has_collected.set()))
        assert has_collected.wait(GUARD_SECONDS)

    return collect


class Garbage(io.TextIOBase):
    """Only the collector closes it. Python hides the errors of that call."""

    def __init__(self, finalizer):
        self.finalizer, self.cycle = finalizer, self

    def close(self):
        self.finalizer()


def wait_for_record(caplog, text):
    eventually(text, GUARD_SECONDS, lambda: text in caplog.text)


def test_finalizers_append_and_close_in_order(stream, collect_on_loop):
    finalized = []

    def finalize():
        finalized.append(len(finalized))
        stream.append(finalized[-1])

    stream.append("before")
    for _ in range(200):
        Garbage(finalize)
    collect_on_loop()
    stream.append("after")
    Garbage(lambda: stream.close("last"))
    collect_on_loop()
    assert messages(stream.follow()) == ["before", *range(200), "after", "last"]


def test_the_callback_of_a_weak_reference_appends(stream, collect_on_loop):
    weakref.finalize(Garbage(bool), stream.close, "last")
    collect_on_loop()
    assert messages(stream.follow()) == ["last"]


def test_the_collector_closes_a_generator_with_a_writer_and_a_reader(
    stream, collect_on_loop, monkeypatch
):
    def generate(_cycle):
        with stream.writer() as writer, stream.bootstrap():
            try:
                yield from stream.follow()
            finally:
                for number in range(MAX_QUEUED_MESSAGES + 1):
                    writer.append(number)

    monkeypatch.setattr(sys, "unraisablehook", (errors := []).append)
    (cycle := []).append(generate(cycle))
    next(cycle[0])
    del cycle
    collect_on_loop()
    expected = list(range(MAX_QUEUED_MESSAGES + 1))
    eventually("the messages", GUARD_SECONDS, lambda: messages(stream.read()) == expected)
    assert errors == []


def test_a_finalizer_appends_and_closes_its_client(server, stream, path, collect_on_loop):
    own = Headwater(server.url, server.token)
    Garbage(lambda: (own.stream(path).close("last"), own.close()))
    collect_on_loop()
    eventually("the end of the client", GUARD_SECONDS, lambda: own._client._session.is_closed)
    assert messages(stream.follow()) == ["last"]


def test_another_call_of_a_finalizer_is_logged(stream, collect_on_loop, caplog):
    Garbage(stream.head)
    collect_on_loop()
    wait_for_record(caplog, "a blocking call is refused")


def test_the_failure_of_a_queued_append_is_logged(client, path, collect_on_loop, caplog):
    Garbage(lambda: client.stream(path).append(1))
    collect_on_loop()
    wait_for_record(caplog, "was queued, and may be missing: STREAM_NOT_FOUND")


def test_a_queued_append_does_not_take_the_token_of_the_call_that_it_interrupts(
    server, stream, path, collect_on_loop, caplog
):
    token = ContextVar("token", default="nobody")
    with Headwater(server.url, token.get) as client:
        token.set(server.token)
        Garbage(lambda: client.stream(path).append(1))
        collect_on_loop()
        wait_for_record(caplog, "was queued, and may be missing")
    assert messages(stream.read()) == []


@pytest.mark.usefixtures("only_explicit_collections")
@pytest.mark.parametrize("place", ["httpx", "token function"])
def test_a_finalizer_does_not_wait_for_the_append_whose_thread_it_has(server, stream, path, place):
    def collect_in(present):
        if present == place:
            gc.collect()
        return server.token

    options = {"cache_token": True, "timeout": GUARD_SECONDS, "retry_for": 0}
    with (
        httpx.Client(event_hooks={"request": [lambda _: collect_in("httpx")]}) as http,
        Headwater(server.url, lambda: collect_in("token function"), http=http, **options) as client,
    ):
        Garbage(lambda: client.stream(path).close("finalized"))
        client.stream(path).append("interrupted")
        assert messages(stream.follow()) == ["interrupted", "finalized"]


def test_a_finalizer_appends_while_its_writer_ends_sending(stream, monkeypatch):
    end_writing, pending = BlockingRuntime.end_writing, [2]

    def interrupted(runtime, outbox):
        if pending:
            writer.append(pending.pop())
        end_writing(runtime, outbox)

    monkeypatch.setattr(BlockingRuntime, "end_writing", interrupted)
    (writer := stream.writer()).append(1)
    eventually("both messages", GUARD_SECONDS, lambda: messages(stream.read()) == [1, 2])


def test_a_signal_handler_flushes_the_writer_whose_append_it_interrupts(stream, monkeypatch):
    start_writing, seen = BlockingRuntime.start_writing, []

    def interrupted(*arguments):
        start_writing(*arguments)
        signal.raise_signal(signal.SIGUSR1)

    def handle(*_):
        writer.flush()
        seen.extend(messages(stream.read()))

    monkeypatch.setattr(BlockingRuntime, "start_writing", interrupted)
    previous = signal.signal(signal.SIGUSR1, handle)
    try:
        with stream.writer() as writer:
            writer.append(1)
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert seen == [1]


def test_frequent_signals_lose_no_message_of_a_writer(stream, program):
    process = program("""
        import signal

        def handle(*_):
            writer.append("signal")
            writer.flush()
            signal.setitimer(signal.ITIMER_REAL, 0.001)

        writer = stream.writer()
        signal.signal(signal.SIGALRM, handle)
        signal.setitimer(signal.ITIMER_REAL, 0.001)
        for number in range(20_000):
            writer.append(number)
        signal.signal(signal.SIGALRM, lambda *_: None)
        signal.setitimer(signal.ITIMER_REAL, 0)
    """)
    assert ended(process) == (0, "")
    assert [each for each in messages(stream.read()) if each != "signal"] == list(range(20_000))


@pytest.mark.parametrize("logger", ["headwater_client", "asyncio", "aiohttp.client"])
def test_the_loop_does_not_wait_for_a_log_handler_that_waits_for_it(stream, pool, logger):
    class Shipper(logging.Handler):
        def emit(self, record):
            if record.msg == "of the application":
                threads().loop.call_soon_threadsafe(lambda: [log.error(each) for each in "abc"])
            stream.append(record.msg)

    log, handler = logging.getLogger(logger), Shipper()
    log.addHandler(handler)
    try:
        pool.submit(log.error, "of the application").result(GUARD_SECONDS)
        expected = ["of the application", *"abc"]
        eventually("all records", GUARD_SECONDS, lambda: messages(stream.read()) == expected)
    finally:
        log.removeHandler(handler)

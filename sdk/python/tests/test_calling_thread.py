"""What the thread that calls the blocking client can do while it waits."""

import asyncio
import logging
import signal
import threading
import time

import httpx
import pytest
from headwater_client import Cancellation, Cancelled, ClientClosed, Headwater, HeadwaterError
from headwater_client._errors import ignoring
from support import GUARD_SECONDS
from test_stream import messages

CREATED = b"HTTP/1.1 201 Created\r\nContent-Length: 0\r\nSet-Cookie: user=1\r\n\r\n"


@pytest.fixture
def path(name):
    return f"demo/{name}"


@pytest.fixture
def connected(silent, pool):
    """A client that has had a response, and the server's end of its connection."""
    with Headwater(silent.url) as client:
        creating = pool.submit(client.stream("demo/a").create)
        connection = silent.next_request()
        connection.sendall(CREATED)
        creating.result(GUARD_SECONDS)
        yield client, connection


@pytest.mark.parametrize("error", [Cancelled, ClientClosed])
def test_another_thread_ends_the_wait_for_a_response(connected, pool, error):
    (client, connection), cancellation = connected, Cancellation()

    def head():
        with cancellation:
            client.stream("demo/a").head()

    waiting = pool.submit(head)
    assert b"cookie" not in connection.recv(1 << 16).lower()
    (cancellation.cancel if error is Cancelled else client.close)()
    assert type(waiting.exception(GUARD_SECONDS)) is error
    assert connection.recv(1) == b""


@pytest.mark.parametrize("error", [KeyboardInterrupt, TimeoutError, ClientClosed])
def test_a_signal_handler_ends_the_wait_for_a_response(connected, pool, error):
    client, connection = connected
    has_ended, signals = threading.Event(), []

    def handle(*_):
        signals.append(1)
        if len(signals) == 1 and error is not ClientClosed:
            raise error
        client.close()

    def interrupt():
        connection.recv(1 << 16)
        # A signal that arrives just before the system call does not end it.
        for _ in range(GUARD_SECONDS * 10):
            if has_ended.wait(0.1) or signals:
                return
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    previous = signal.signal(signal.SIGUSR1, handle)
    try:
        interrupting = pool.submit(interrupt)
        with pytest.raises(error):
            client.stream("demo/a").head()
    finally:
        has_ended.set()
        interrupting.result(GUARD_SECONDS)
        signal.signal(signal.SIGUSR1, previous)
    assert connection.recv(1) == b""


@pytest.mark.parametrize("method", ["append", "close"])
def test_a_signal_handler_does_not_wait_for_the_append_that_it_interrupts(
    server, stream, path, method
):
    def token():
        if not calls:
            calls.append(time.monotonic())
            signal.raise_signal(signal.SIGUSR1)
        return server.token

    calls = []
    previous = signal.signal(signal.SIGUSR1, lambda *_: getattr(own, method)("of the handler"))
    try:
        with Headwater(server.url, token, retry_for=GUARD_SECONDS) as client:
            own = client.stream(path)
            with ignoring("STREAM_CLOSED"):
                own.append("interrupted")
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert time.monotonic() - calls[0] < GUARD_SECONDS
    assert messages(stream.read())[0] == "of the handler"


def test_a_handler_of_the_log_does_not_wait_for_the_append_that_is_retried(
    server, stream, path, route, pool, caplog
):
    class Shipper(logging.Handler):
        def emit(self, record):
            own.append("retried")

    route.intercept("POST", lambda _: httpx.Response(503))
    log, handler = logging.getLogger("headwater_client"), Shipper()
    log.addHandler(handler)
    try:
        with Headwater(server.url, lambda: server.token) as client:
            own = client.stream(path)
            with caplog.at_level(logging.INFO, log.name):
                pool.submit(own.append, "interrupted").result(GUARD_SECONDS)
    finally:
        log.removeHandler(handler)
    assert messages(stream.read()) == ["retried", "interrupted"]


def test_code_that_runs_inside_an_operation_can_use_the_client(stream):
    class Model:
        def model_dump(self, **_):
            with stream.writer() as writer:
                writer.append(1)
            return 2

    stream.append(Model())
    assert messages(stream.read()) == [1, 2]


@pytest.mark.parametrize("method", ["append", "close", "set_attrs"])
def test_an_interrupt_inside_an_operation_leaves_the_client_usable(stream, method):
    class Model:
        def model_dump(self, **_):
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        getattr(stream, method)({"model": Model()})
    stream.append(1)
    assert messages(stream.read()) == [1]


def test_a_handler_of_the_log_can_use_a_client_whose_request_is_retried(
    stream, silent, pool, caplog
):
    unreachable, records = Headwater(silent.url), []

    def fail_twice_and_refuse():
        for response in [b"this is not HTTP", b"this is not HTTP", b"HTTP/1.1 403 Forbidden"]:
            silent.next_request().sendall(response + b"\r\n\r\n")

    class Shipper(logging.Handler):
        def emit(self, record):
            records.append(record.getMessage())
            if len(records) == 1:
                with pytest.raises(HeadwaterError):
                    unreachable.stream("demo/a").head()
            else:
                stream.append(record.getMessage())

    log, handler = logging.getLogger("headwater_client"), Shipper()
    log.addHandler(handler)
    try:
        with unreachable, caplog.at_level(logging.INFO, log.name):
            pool.submit(fail_twice_and_refuse)
            log.info("the first record")
    finally:
        log.removeHandler(handler)
    assert "retried" in records[1]
    assert messages(stream.read()) == records[1:]


def test_a_follower_outlives_an_event_loop_of_its_thread(stream):
    async def begin():
        next(batches)

    batches = stream.follow()
    asyncio.run(begin())
    stream.close(1)
    assert messages(batches) == [1]


def test_further_plain_connections_leave_openssl_alone(silent, pool, monkeypatch):
    """A child that is forked while another thread is inside OpenSSL would wait for its lock."""
    with Headwater(silent.url) as client:
        monkeypatch.setattr("ssl.SSLContext.__new__", lambda *_: pytest.fail("a new context"))
        creating = [pool.submit(client.stream(f"demo/{name}").create) for name in "ab"]
        for connection in [silent.next_request() for _ in creating]:
            connection.sendall(CREATED)
        for each in creating:
            each.result(GUARD_SECONDS)

"""The blocking client with threads, event loops, cancellation and processes."""

import asyncio
import math
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import httpx
import httpx2
import pytest
from headwater_client import (
    Cancellation,
    Cancelled,
    ClientClosed,
    Headwater,
    HeadwaterError,
    drain_answers,
    finish_interrupted,
)
from server import eventually
from support import GUARD_SECONDS, shown, without_delays
from test_stream import SUM, messages, total_after


@pytest.fixture
def stream(client, name):
    stream = client.stream(f"demo/{name}")
    stream.create()
    return stream


def ended(process):
    errors = process.communicate(timeout=GUARD_SECONDS)[1]
    return process.returncode, without_delays(errors)


def test_a_large_append_causes_no_warning(stream, program):
    process = program("""
        import warnings

        warnings.simplefilter("error")
        stream.append("x" * (3 << 20))
        client.close()
    """)
    assert ended(process) == (0, "")
    assert messages(stream.read()) == ["x" * (3 << 20)]


@pytest.mark.parametrize("token", ["hw_secret", "hwl_secret"])
def test_the_errors_after_a_malformed_response_lack_the_token(silent, pool, token):
    with Headwater(silent.url, token, retry_for=0) as client:
        heading = pool.submit(client.stream("demo/a").head)
        silent.next_request().sendall(b"this is not HTTP\r\n\r\n")
        error = heading.exception(GUARD_SECONDS)
    assert isinstance(error, HeadwaterError)
    while error:
        assert "secret" not in repr(error)
        error = error.__cause__ or error.__context__


def test_nest_asyncio_works_or_is_named_as_the_cause(stream, program):
    status, errors = ended(program("import nest_asyncio; nest_asyncio.apply(); stream.append(1)"))
    if sys.version_info < (3, 14):
        assert (status, messages(stream.read())) == (0, [1])
    else:
        assert "nest_asyncio.apply() causes that" in errors


def test_writers_start_no_thread_for_a_token_or_a_writer(stream, monkeypatch):
    started, start = [], threading.Thread.start
    monkeypatch.setattr(threading.Thread, "start", lambda self: (started.append(1), start(self)))
    writers = [stream.writer() for _ in range(30)]
    for writer in writers * 2:
        writer.append(1)
        writer.flush()
    assert len(started) <= 2
    assert len(messages(stream.read())) == 60


def test_threads_share_a_writer_and_keep_their_order(stream):
    with stream.writer() as writer, ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda who: [writer.append([who, n]) for n in range(2000)], range(4)))
    stored = messages(stream.read())
    for who in range(4):
        assert [number for each, number in stored if each == who] == list(range(2000))


def test_the_client_works_in_the_thread_of_a_running_event_loop(stream):
    async def main():
        stream.append(1)
        return total_after(stream, lambda total: [total])

    assert asyncio.run(main()) == 2


def test_each_request_has_the_token_of_its_thread(server, stream, name):
    user = threading.local()

    def append(token):
        user.token = token
        try:
            return client.stream(f"demo/{name}").append(1) and 200
        except HeadwaterError as error:
            return error.status

    with Headwater(server.url, lambda: user.token) as client, ThreadPoolExecutor(8) as pool:
        assert list(pool.map(append, [server.token, "wrong"] * 10)) == [200, 401] * 10


def test_the_functions_of_an_update_run_in_its_thread_and_their_errors_end_it(stream):
    def decide(threads):
        assert threads == [threading.current_thread()]
        raise LookupError

    threads = replace(SUM, fold=lambda *_: [threading.current_thread()], immutable=True)
    stream.append(1)
    with pytest.raises(LookupError):
        stream.state(threads).update(decide)


def test_a_cancellation_ends_only_its_operation_and_closes_its_connection(silent):
    cancellation = Cancellation()

    def cancellable():
        with cancellation:
            stream.head()

    with ThreadPoolExecutor() as pool, Headwater(silent.url) as client:
        stream = client.stream("demo/a")
        first = pool.submit(cancellable)
        connection = silent.next_request()
        second = pool.submit(stream.head)
        other_connection = silent.next_request()
        cancellation.cancel()
        assert type(first.exception(GUARD_SECONDS)) is Cancelled
        assert connection.recv(1) == b""
        with pytest.raises(Cancelled):
            cancellable()
        assert not second.done()
        client.close()
        assert type(second.exception(GUARD_SECONDS)) is ClientClosed
        assert other_connection.recv(1) == b""


def test_an_explicit_retry_for_limits_live_readers_unless_the_call_has_its_own(
    server, stream, name
):
    with ThreadPoolExecutor() as pool, Headwater(server.url, server.token, retry_for=0.1) as client:
        limited = client.stream(f"demo/{name}")
        failing = [limited.follow(), client.bucket("demo").changes(prefix=name)]
        lasting = [limited.follow(retry_for=math.inf), stream.follow()]
        for reader in failing + lasting:
            next(reader)
        failures = [pool.submit(list, reader) for reader in failing]
        results = [pool.submit(messages, reader) for reader in lasting]
        server.kill()
        try:
            assert [each.exception(GUARD_SECONDS).status for each in failures] == [None, None]
        finally:
            server.start()
            stream.close(1)
        assert [each.result(GUARD_SECONDS) for each in results] == [[1], [1]]


@pytest.mark.parametrize("library", [httpx, httpx2])
def test_network_failures_of_a_token_function_and_an_own_client_are_retried(
    server, stream, name, library
):
    failures = {"token": [library.ConnectError("refused")], "http": [library.ReadTimeout("slow")]}

    def fail_once(where):
        if failures[where]:
            raise failures[where].pop()
        return server.token

    with (
        library.Client(event_hooks={"request": [lambda _: fail_once("http")]}) as http,
        Headwater(server.url, lambda: fail_once("token"), http=http) as client,
    ):
        client.stream(f"demo/{name}").head()
    assert failures == {"token": [], "http": []}


def test_a_client_of_httpx2_has_the_timeout_and_is_cancelled(silent):
    with ThreadPoolExecutor() as pool, httpx2.Client(timeout=None) as http:
        with Headwater(silent.url, http=http) as client:
            waiting = pool.submit(client.stream("demo/a").head)
            connection = silent.next_request()
        assert type(waiting.exception(GUARD_SECONDS)) is ClientClosed
        assert connection.recv(1) == b""
        with (
            Headwater(silent.url, http=http, timeout=0.05, retry_for=0) as client,
            pytest.raises(HeadwaterError, match="Timeout"),
        ):
            client.stream("demo/a").head()


def test_states_and_projections_are_imported_at_their_first_use():
    program = "import sys; from headwater_client import Headwater; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert "headwater_client._state.handle" not in modules
    assert "headwater_client._projection.follower" not in modules


def test_the_package_does_not_import_httpx2():
    program = "import sys, headwater_client; assert 'httpx2' not in sys.modules"
    subprocess.run([sys.executable, "-c", program], check=True, timeout=GUARD_SECONDS)


@pytest.mark.parametrize("library", [httpx, httpx2])
def test_an_own_http_client_is_used_and_left_open(server, stream, name, library):
    seen = []
    with library.Client(event_hooks={"request": [seen.append]}) as http:
        with Headwater(server.url, server.token, http=http) as client:
            client.stream(f"demo/{name}").head()
        assert (len(seen), http.is_closed) == (1, False)


def test_queued_messages_are_stored_before_the_program_exits(stream, program):
    process = program("""
        writer = stream.writer()
        for number in range(5000):
            writer.append(number)
        unfinished = stream.follow()
        next(unfinished)
    """)
    assert ended(process) == (0, "")
    assert messages(stream.read()) == list(range(5000))


@pytest.mark.parametrize("patch", ["", "import eventlet; eventlet.monkey_patch()"])
def test_queued_messages_that_are_refused_at_the_exit_are_logged(program, patch):
    process = program(f"{patch}\nwriter = stream.writer(); writer.append(1)")
    assert "1 queued messages may be missing" in ended(process)[1]


def test_a_refusal_during_another_exit_handler_is_logged_once(program):
    process = program("""
        import eventlet; eventlet.monkey_patch()
        import atexit, time, weakref
        from headwater_client._blocking.threads import threads

        writer = stream.writer()

        @atexit.register
        def write():
            writer.append(1)
            while threads().exit_guard._writers:
                time.sleep(0.01)

        # The exit handler of `weakref` then runs before `write`.
        atexit.register(weakref.finalize._exitfunc)
    """)
    assert ended(process)[1].count("1 queued messages may be missing") == 1


@pytest.mark.parametrize(
    "start", ["atexit.register(write)", "threading.Thread(target=write_after_main).start()"]
)
def test_a_program_looks_up_its_server_while_it_exits(server, stream, name, program, start):
    process = program(f"""
        import atexit, threading

        client = Headwater({server.url.replace("127.0.0.1", "localhost")!r}, {server.token!r})

        def write():
            client.stream("demo/{name}").append("last")

        def write_after_main():
            threading.main_thread().join()
            write()

        {start}
    """)
    assert ended(process) == (0, "")
    assert messages(stream.read()) == ["last"]


def test_a_child_that_exits_leaves_its_parents_connections_alone(stream, program):
    process = program("""
        import os, sys, warnings

        warnings.simplefilter("ignore", DeprecationWarning)
        batches = stream.follow()
        next(batches)
        stream.append(1)
        next(batches)
        if not os.fork():
            sys.exit()
        os.wait()
        stream.close(2)
        assert [each for batch in batches for each in batch.messages][-1] == 2
    """)
    assert ended(process) == (0, "")


def test_messages_that_a_worker_process_has_lost_are_logged_at_its_end(program):
    process = program("""
        import multiprocessing, time

        def work():
            writer.append(1)
            while not writer._outbox.error:
                time.sleep(0.01)

        writer = stream.writer()
        multiprocessing.get_context("fork").Process(target=work).start()
    """)
    assert "1 queued messages may be missing" in ended(process)[1]


def test_a_client_and_its_writer_work_in_parent_and_children_after_a_fork(stream, program):
    process = program("""
        import multiprocessing

        def work(who):
            for number in range(10):
                stream.append(f"{who}-{number}")
            writer.append(f"{who}-queued")

        stream.append("first")
        writer, batches = stream.writer(), stream.follow()
        next(batches)
        stream.append("second")
        next(batches)
        writer.append("before")
        fork = multiprocessing.get_context("fork")
        children = [fork.Process(target=work, args=[who]) for who in range(3)]
        for child in children:
            child.start()
        work(3)
        for child in children:
            child.join()
            assert child.exitcode == 0
        stream.append("last")
        assert any("last" in batch.messages for batch in batches)
    """)
    status, errors = ended(process)
    assert status == 0, errors
    expected = [f"{who}-{what}" for who in range(4) for what in [*range(10), "queued"]]
    assert sorted(messages(stream.read())) == sorted(
        [*expected, "first", "second", "before", "last"]
    )


def test_ctrl_c_ends_an_answer_and_leaves_the_client_usable(stream, program):
    process = program("""
        import signal, threading

        def model():
            yield "a"
            threading.Event().wait()

        signal.signal(signal.SIGINT, signal.default_int_handler)
        try:
            write_answer(stream, model())
        except KeyboardInterrupt:
            stream.set_attrs({"interrupted": True})
    """)
    eventually("the first token", GUARD_SECONDS, lambda: stream.head().next_record == 2)
    process.send_signal(signal.SIGINT)
    assert ended(process) == (0, "")
    assert shown(messages(stream.read())) == "start,a,stopped"
    assert stream.attrs() == {"interrupted": True}


@pytest.mark.parametrize("has_own_http", [False, True])
def test_durations_can_be_infinite(server, stream, name, has_own_http):
    options = {"timeout": math.inf, "retry_for": math.inf}
    with (
        httpx.Client() as http,
        Headwater(
            server.url, server.token, http=http if has_own_http else None, **options
        ) as client,
    ):
        patient = client.stream(f"demo/{name}")
        batches = patient.follow()
        next(batches)
        patient.close("a" * 100_000)
        assert len(messages(batches)) == 1
        drain_answers(client.bucket("demo"), timeout=math.inf)
        finish_interrupted(client.bucket("demo"), name, silence=math.inf)

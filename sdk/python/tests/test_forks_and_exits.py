"""Programs that fork or end around the thread of the blocking client."""

import textwrap

import pytest
from test_blocking import ended
from test_stream import messages

FORKS = {
    "os.fork": "os.fork",
    # uWSGI forks like this, without Python's hooks.
    "the fork of C": "ctypes.PyDLL(None).fork",
}
SHIPPER = """
    import logging

    class Shipper(logging.Handler):
        def emit(self, record):
            if record.name == "shop":
                stream.append(record.msg)

    logging.basicConfig(level=logging.DEBUG, handlers=[Shipper()])
"""


@pytest.fixture
def path(name):
    return f"demo/{name}"


@pytest.fixture
def run(program):
    """Runs pieces of code, and returns what they have printed as errors."""

    def run(*pieces):
        start = """
            import atexit, ctypes, gc, os, sys, time, warnings
            from operator import attrgetter

            warnings.simplefilter("ignore", DeprecationWarning)

            def wait_for_child():
                assert os.wait()[1] == 0
        """
        status, errors = ended(program("".join(map(textwrap.dedent, [start, *pieces]))))
        assert status == 0, errors
        return errors

    return run


def test_a_client_works_after_a_fork_without_hooks(stream, run):
    errors = run("""
        writer = stream.writer()
        writer._outbox._unsent.append(b'"queued in the parent"')
        # A child without the hooks would wait for a thread that has asked for the GIL.
        running = None
        while running != {"<module>", "select", "_work"}:
            time.sleep(0.01)
            running = set(map(attrgetter("f_code.co_name"), sys._current_frames().values()))
        if not ctypes.PyDLL(None).fork():
            assert writer.unsent() == []
            stream.append("appended")
            writer.append("queued")
            sys.exit()
        wait_for_child()
        stream.append("parent")
    """)
    assert (errors, messages(stream.read())) == ("", ["appended", "queued", "parent"])


@pytest.mark.parametrize("fork", FORKS.values(), ids=FORKS)
def test_a_child_cannot_set_the_alarm_of_its_parents_batch(client, name, run, fork):
    (bucket := client.bucket(name)).create()
    bucket.stream("job").create()
    bucket.stream("job").append(1)
    errors = run(f"""
        def handle(_, batch):
            if not {fork}():
                try:
                    batch.set_alarm(None)
                except TypeError:
                    os._exit(0)
                os._exit(1)
            os._exit(bool(os.wait()[1]))

        sys.setswitchinterval(3600)
        pool = client.bucket("{name}").subscription("jobs")
        pool.create(pattern="job", pool=True)
        pool.work(handle)
    """)
    assert errors == ""


def test_a_log_handler_appends_in_a_child_at_the_level_debug(stream, run):
    errors = run(
        SHIPPER,
        """
        if not os.fork():
            logging.getLogger("shop").info("of the child")
            sys.exit()
        wait_for_child()
        """,
    )
    assert (errors, messages(stream.read())) == ("", ["of the child"])


def test_a_child_of_a_callback_can_use_the_client_but_not_continue_the_call(stream, run):
    errors = run("""
        def decide(_):
            if os.fork():
                wait_for_child()
            else:
                stream.append("of the child")
            return []

        parent = os.getpid()
        count = StateDefinition(name="count", version=1, initial=0, fold=lambda n, _: n + 1)
        try:
            stream.state(count).update(decide)
        except RuntimeError as error:
            assert os.getpid() != parent and "fork" in str(error)
        else:
            assert os.getpid() == parent
    """)
    assert (errors, messages(stream.read())) == ("", ["of the child"])


def test_a_child_of_a_concurrent_handler_calls_its_own_token_function(
    server, client, stream, name, path, run
):
    (bucket := client.bucket(name)).create()
    bucket.stream("job").create()
    bucket.stream("job").append(1)
    errors = run(f"""
        import multiprocessing

        def write():
            own = Headwater({server.url!r}, lambda: {server.token!r})
            with own.stream("{path}").writer() as writer:
                writer.append("of the child")

        def handle(*_):
            (child := multiprocessing.get_context("fork").Process(target=write)).start()
            child.join()
            stop.cancel()

        pool = client.bucket("{name}").subscription("jobs")
        pool.create(pattern="job", pool=True)
        try:
            with Cancellation() as stop:
                pool.work(handle, concurrency=2)
        except Cancelled:
            pass
    """)
    assert (errors, messages(stream.read())) == ("", ["of the child"])


def test_a_daemon_that_has_forked_twice_uses_the_client(stream, run):
    errors = run("""
        for generation in range(3):
            stream.append(generation)
            if generation < 2 and os.fork():
                wait_for_child()
                break
    """)
    assert (errors, messages(stream.read())) == ("", [0, 1, 2])


@pytest.mark.parametrize("collect", ["", "threads().loop.call_soon_threadsafe(gc.collect)"])
def test_the_appends_of_garbage_are_stored_before_the_exit(stream, run, collect):
    errors = run(f"""
        from headwater_client._blocking.threads import threads

        class Garbage:
            def __del__(self):
                stream.append("finalized")

        gc.disable()
        for _ in range(20):
            garbage = Garbage()
            garbage.cycle = garbage
        del garbage
        {collect}
        stream.head()
    """)
    assert (errors, messages(stream.read())) == ("", ["finalized"] * 20)


def test_the_appends_of_a_worker_process_are_stored_before_its_end(stream, run):
    errors = run("""
        import multiprocessing, threading
        from headwater_client._blocking.threads import threads

        def work():
            is_queued = threading.Event()
            threads().loop.call_soon_threadsafe(lambda: (stream.append("queued"), is_queued.set()))
            is_queued.wait()

        multiprocessing.get_context("fork").Process(target=work).start()
    """)
    assert (errors, messages(stream.read())) == ("", ["queued"])


@pytest.mark.parametrize("target", ["stream", "stream.writer()"])
def test_an_append_during_the_shutdown_of_python_is_logged_and_does_not_hang(stream, run, target):
    errors = run(f"""
        import io

        class Output(io.TextIOBase):
            def close(self, append={target}.append):
                append("too late")

        output = Output()
    """)
    assert "a blocking call is refused: Python is shutting down" in errors


def test_a_log_handler_stores_the_last_records_of_the_loop(stream, run):
    errors = run(
        SHIPPER.replace('"shop"', '"asyncio"'),
        """
        from headwater_client._blocking.threads import threads

        log = logging.getLogger("asyncio")
        threads().loop.call_soon_threadsafe(lambda: [log.error(each) for each in "abc"])
        stream.head()
        """,
    )
    assert (errors, messages(stream.read())) == ("", [*"abc"])

"""Answers whose model fails, is silent or is cancelled."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import anyio
import pytest
from headwater_client import (
    AsyncHeadwater,
    Conflict,
    drain_answers,
    finish_interrupted,
    stop_answer,
    write_answer,
)
from support import GUARD_SECONDS, collect, other_tasks, shown, until
from test_stream import messages, refused


class Model:
    """Yields a token, and is then silent."""

    def __init__(self):
        self.is_silent = self.has_ended = False

    async def tokens(self):
        try:
            yield "a"
            self.is_silent = True
            await asyncio.Event().wait()
        finally:
            self.has_ended = True


async def silent_answer(client, name):
    stream, model = client.stream(f"demo/{name}"), Model()
    await stream.create()
    answer = asyncio.create_task(write_answer(stream, model.tokens()))
    await until(lambda: model.is_silent)
    return stream, model, answer


async def test_a_cancelled_answer_ends_its_model_and_stores_its_end(async_client, name):
    before = asyncio.all_tasks()
    stream, model, answer = await silent_answer(async_client, name)
    answer.cancel()
    with pytest.raises(asyncio.CancelledError):
        await answer
    assert model.has_ended
    assert shown(await collect(stream.follow())) == "start,a,stopped"
    await until(lambda: not other_tasks(before))


async def test_an_answer_stores_its_end_if_each_wait_is_cancelled_as_in_starlette(
    async_client, name
):
    stream, model = async_client.stream(f"demo/{name}"), Model()
    await stream.create()
    async with anyio.create_task_group() as group:
        group.start_soon(write_answer, stream, model.tokens())
        await until(lambda: model.is_silent)
        group.cancel_scope.cancel()
    assert shown(await collect(stream.follow())) == "start,a,stopped"
    assert model.has_ended


async def test_an_answer_fails_and_ends_its_silent_model_if_the_stream_is_deleted(
    async_client, name
):
    stream, model, answer = await silent_answer(async_client, name)
    await stream.delete()
    with refused("STREAM_NOT_FOUND"):
        await answer
    assert model.has_ended


async def test_an_answer_ends_with_error_if_its_model_raises(async_client, name):
    async def model():
        yield "a"
        raise LookupError

    stream = async_client.stream(f"demo/{name}")
    await stream.create()
    with pytest.raises(LookupError):
        await write_answer(stream, model())
    assert shown(await collect(stream.follow())) == "start,a,error"


def test_a_blocking_answer_ends_with_error_if_its_model_raises(client, name):
    stream = client.stream(f"demo/{name}")
    stream.create()
    with pytest.raises(ZeroDivisionError):
        write_answer(stream, (str(1 // number) for number in [1, 0]))
    assert shown(messages(stream.follow())) == "start,1,error"


def test_a_stop_ends_a_blocking_model_that_never_pauses(client, name):
    stream, has_ended = client.stream(f"demo/{name}"), threading.Event()

    def model():
        try:
            stop_answer(stream)
            while True:
                yield "a"
        finally:
            has_ended.set()

    stream.create()
    assert write_answer(stream, model()) == "stopped"
    assert has_ended.wait(GUARD_SECONDS)
    assert shown(messages(stream.follow())) == "start,stopped"


# The writer notices a stop after a second, so that `finally` has to take longer.
@pytest.mark.parametrize(("way", "seconds"), [("stop", 1.3), ("drain", 0.3)])
@pytest.mark.usefixtures("long_grace")
def test_a_blocking_answer_waits_for_the_finally_of_its_model(client, name, way, seconds):
    bucket, has_begun = client.bucket("demo"), threading.Event()
    stream, turns = bucket.stream(name), bucket.stream(f"{name}-turns")

    def model():
        try:
            while True:
                yield "a"
                has_begun.set()
                time.sleep(0.05)
        finally:
            time.sleep(seconds)
            turns.append("saved")

    stream.create()
    turns.create()
    with ThreadPoolExecutor() as pool:
        answer = pool.submit(write_answer, stream, model())
        assert has_begun.wait(GUARD_SECONDS)
        if way == "stop":
            stop_answer(stream)
            answer.result(GUARD_SECONDS)
        else:
            drain_answers(bucket, timeout=0)
        assert messages(turns.read()) == ["saved"]
    assert answer.result() == "stopped"


def test_a_blocking_answer_returns_although_its_stopped_model_stays_silent(client, name):
    stream, may_go_on = client.stream(f"demo/{name}"), threading.Event()
    waits = []

    def model():
        stop_answer(stream)
        waits.append(may_go_on.wait(GUARD_SECONDS))
        yield "a"

    stream.create()
    assert write_answer(stream, model()) == "stopped"
    assert waits == []
    may_go_on.set()


def test_the_model_of_a_second_writer_is_closed(client, name):
    stream, model = client.stream(f"demo/{name}"), (text for text in "ab")
    stream.create()
    stream.append({"type": "start"})
    with pytest.raises(Conflict):
        write_answer(stream, model)
    assert list(model) == []


def test_finish_interrupted_ends_only_started_open_answers_with_the_prefix(client, name):
    bucket = client.bucket("demo")
    names = [f"{name}-open", f"{name}-empty", f"{name}-done", f"other-{name}"]
    started, _, done, other = streams = [bucket.stream(each) for each in names]
    for stream in streams:
        stream.create()
    started.append({"type": "start"})
    other.append({"type": "start"})
    write_answer(done, [])
    finish_interrupted(bucket, name, silence=0)
    expected = ["start,interrupted", "", "start,complete", "start"]
    assert [shown(messages(stream.read())) for stream in streams] == expected


@pytest.mark.parametrize("is_async", [False, True])
async def test_a_model_that_blocks_the_event_loop_does_not_look_dead(
    async_client, client, name, is_async
):
    def model():
        finish_interrupted(client.bucket("demo"), name)
        yield "a"

    async def async_model():
        # After the first block, the watchdog also serves an asynchronous model.
        time.sleep(4.1)
        # The writer notices the block in these turns of the loop, which no request fits into.
        for _ in range(8):
            await asyncio.sleep(0)
        yield next(model())

    stream = async_client.stream(f"demo/{name}")
    await stream.create()
    assert await write_answer(stream, async_model() if is_async else model()) == "complete"
    assert shown(await collect(stream.read())) == "start,a,complete"


def test_half_an_emoji_goes_with_the_next_token(client, name):
    stream = client.stream(f"demo/{name}")
    stream.create()
    assert write_answer(stream, ["a\ud83d", "\ude00b", "\ud83d"]) == "complete"
    texts = [event.get("text") for event in messages(stream.read())]
    assert texts == [None, "a", "😀b", "", "\ud83d", None]


def test_a_token_that_is_none_is_stored_as_empty_text_and_other_types_raise(client, name):
    stream = client.stream(f"demo/{name}")
    stream.create()
    with pytest.raises(TypeError):
        write_answer(stream, ["a", None, 7])
    assert [event.get("text") for event in messages(stream.read())] == [None, "a", "", None]


@pytest.mark.parametrize("first", [RuntimeError("the token endpoint has failed"), "expired"])
async def test_an_answer_outlasts_a_bad_first_token(server, client, name, first):
    results = [first]

    def token():
        result = results.pop() if results else server.token
        if isinstance(result, Exception):
            raise result
        return result

    stream = client.stream(f"demo/{name}")
    stream.create()
    async with AsyncHeadwater(server.url, token) as backend:
        assert await write_answer(backend.stream(f"demo/{name}"), ["a"]) == "complete"
    assert shown(messages(stream.read())) == "start,a,complete"

"""Errors about a stream name it."""

import pytest
from headwater_client import HeadwaterError, update_all
from test_stream import SUM


def assert_named(name, code, call):
    with pytest.raises(HeadwaterError) as failure:
        call()
    assert failure.value.code == code
    assert str(failure.value).count(f" (stream {name})") == 1


def name_of(path):
    return path.removeprefix("ds/").removeprefix("/v1/stream")


def test_a_missing_stream(client, path):
    stream = client.stream(path)
    for call in [
        stream.attrs,
        stream.state(SUM).load,
        lambda: stream.append(1),
        lambda: next(stream.read()),
        lambda: stream.retain("1"),
    ]:
        assert_named(name_of(path), "STREAM_NOT_FOUND", call)


def test_the_stream_that_refuses_a_fork(client, path, name):
    source, fork = client.stream(path), f"demo/{name}"
    assert_named(name_of(path), "FORK_SOURCE_NOT_FOUND", lambda: source.fork(fork))
    source.create()
    client.stream(fork).create()
    assert_named(fork, "STREAM_EXISTS", lambda: source.fork(fork))


def test_a_replaced_stream(stream, path):
    pinned = stream.with_incarnation(stream.head().incarnation)
    stream.delete()
    stream.create()
    for call in [pinned.head, lambda: pinned.append(1)]:
        assert_named(name_of(path), "STREAM_REPLACED", call)


def test_the_stream_that_refuses_an_atomic_update(client, name):
    first, second = (client.stream(f"demo/{name}-{number}") for number in range(2))
    first.create()
    second.create()

    def close_second(*_):
        second.close()
        return [[1], [1]]

    handles = [first.state(SUM), second.state(SUM)]
    assert_named(f"demo/{name}-1", "STREAM_CLOSED", lambda: update_all(handles, close_second))
    second.delete()
    handles = [first.state(SUM), second.state(SUM)]
    assert_named(f"demo/{name}-1", "STREAM_NOT_FOUND", lambda: update_all(handles, close_second))

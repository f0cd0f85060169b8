"""Streams on each surface, even across `kill -9` and lost answers."""

import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from dataclasses import make_dataclass, replace
from datetime import date, datetime, timezone
from decimal import Decimal
from enum import Enum
from operator import add
from uuid import UUID

import httpx
import pytest
from headwater_client import Conflict, HeadwaterError, StateDefinition

SUM = StateDefinition(name="sum", version=1, initial=0, fold=add, migrate={0: int})


def total_after(stream, decide, **options):
    return stream.state(SUM).update(decide, **options).state


def messages(batches):
    return [message for batch in batches for message in batch.messages]


def refused(code):
    return pytest.raises(HeadwaterError, check=lambda error: error.code == code)


@pytest.fixture
def lost_requests(send_with):
    """The server carries out each request, but every other answer is lost."""
    send, lost = httpx.HTTPTransport.handle_request, []
    is_lost = False

    def lossy(transport, request):
        nonlocal is_lost
        response, is_lost = send(transport, request), not is_lost
        if is_lost:
            response.close()
            lost.append(request)
            raise httpx.ReadError("lost")
        return response

    send_with(lossy)
    return lost


def test_from_creation_to_deletion(client, path):
    stream = client.stream(path)
    stream.create(ttl_seconds=3600, retention_rule="max-messages=9")
    with refused("STREAM_EXISTS"):
        stream.create()
    assert stream.head().retention_rule == "max-messages=9"
    stream.set_retention_rule("none")
    first = stream.append([1, 2], None)
    last = stream.append("ü")
    stream.close()
    assert messages(stream.follow()) == [[1, 2], None, "ü"]
    assert messages(stream.read(first.offset)) == ["ü"]
    head = stream.head()
    assert (head.offset, head.closed, head.next_record) == (last.offset, True, 3)
    assert (head.retention_rule, head.snapshot_offset) == (None, None)
    stream.delete()
    with refused("STREAM_NOT_FOUND"):
        next(stream.follow())


def test_binary_messages_keep_their_boundaries_over_pages(client, path):
    stream = client.stream(path, "application/octet-stream")
    stream.create()
    sent = [b"\0", b"\xff" * 100_000, b"1", b"\r\n"]
    for message in sent:
        stream.append(message)
    for bad in [(), (b"",), (1,), (b"a", b"b")]:
        with pytest.raises(ValueError):
            stream.append(*bad)
    batches = list(stream.read())
    assert len(batches) > 1
    assert messages(batches) == sent


def test_conditions_and_keys_survive_a_crash(server, stream):
    assert not stream.append(1, expect_offset="-1", key="für 1").duplicate
    server.restart()
    assert stream.append(1, expect_offset="-1", key="für 1").duplicate
    with pytest.raises(Conflict):
        stream.append(2, expect_offset="-1")
    assert total_after(stream, lambda _: [1], key="für 1") == 1


def test_lost_answers_store_nothing_twice(lost_requests, stream):
    stream.append(1, expect_offset="-1")
    assert total_after(stream, lambda _: [2]) == 3
    with stream.writer() as writer:
        writer.append(3)
        writer.append(4)
    stream.close(5)
    assert messages(stream.follow()) == [1, 2, 3, 4, 5]
    stream.delete()
    assert len({r.headers["Producer-Id"] for r in lost_requests if r.method == "POST"}) == 1


def test_a_writer_and_a_follower_continue_through_a_crash(server, stream):
    with ThreadPoolExecutor() as pool:
        followed = pool.submit(messages, stream.follow())
        try:
            with stream.writer() as writer:
                for number in range(10_000):
                    writer.append([number])
                    if number == 4500:
                        server.kill()
                        pool.submit(server.start)
        finally:
            stream.close()
        assert followed.result() == [[number] for number in range(10_000)]


def test_concurrent_updates_through_a_crash(server, stream):
    def count(turn):
        if turn == 8:
            server.restart()
        stream.state(replace(SUM, fold=max)).update(lambda highest: [highest + 1])

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(count, range(20)))
    assert messages(stream.read()) == list(range(1, 21))


def test_an_update_restores_a_snapshot_that_overtakes_it(stream):
    def decide(total):
        if total == 0:
            offset = stream.append(3, 4).offset
            stream.publish_snapshot(offset, b"7")
            stream.retain(offset)
        return [total]

    assert total_after(stream, decide) == 14
    with refused("OFFSET_TRIMMED"):
        stream.state(replace(SUM, migrate={})).update(decide)


def test_following_from_now_goes_on_after_a_quiet_time(stream):
    stream.append("old")
    batches = stream.follow("now")
    assert next(batches).messages == next(batches).messages == []
    stream.close("new")
    assert messages(batches) == ["new"]


def test_a_writer_stops_when_it_is_fenced_or_the_stream_is_closed(stream):
    old, new = (stream.writer(producer=("worker", epoch)) for epoch in (1, 2))
    for number, writer in enumerate([old, old, new]):
        with writer:
            writer.append(number)
    with refused("PRODUCER_FENCED"), old:
        old.append(3)
    with refused("PRODUCER_FENCED"):
        old.append(4)
    stream.close()
    with refused("STREAM_CLOSED"), new:
        new.append(5)
    assert messages(stream.read()) == [0, 1, 2]


@pytest.mark.parametrize("content_type", ["application/json", "text/plain"])
@pytest.mark.parametrize(("before", "now"), [(1, 1), (3, 1), (1, 3), (3, 3)])
async def test_a_writer_fails_if_an_earlier_one_had_its_epoch(
    async_client, name, content_type, before, now
):
    stream = async_client.stream(f"demo/{name}", content_type).with_incarnation()
    await stream.create()

    async def run(epoch, count):
        async with stream.writer(producer=("sensor", epoch)) as writer:
            for _ in range(count):
                await writer.append("a")

    await run(1, before)
    with refused("PRODUCER_FENCED") as raised:
        await run(1, now)
    raised.match("use a higher epoch")
    await run(2, now)


def test_merging_attributes_leaves_the_others(stream):
    stream.set_attrs({"status": "open", "title": "old", "tags": {"a": 1}})
    stream.merge_attrs({"title": None, "tags": {"b": 2}})
    assert stream.attrs() == {"status": "open", "tags": {"b": 2}}


def test_another_writer_does_not_hide_that_an_epoch_is_in_use(stream, route):
    with stream.writer(producer=("sensor", 1)) as writer:
        writer.append("monday")
    route.intercept("POST", lambda send: stream.append("other") and send())
    with refused("PRODUCER_FENCED"), stream.writer(producer=("sensor", 1)) as writer:
        writer.append("tuesday")
    assert writer.unsent() == ["tuesday"]


def test_a_request_that_a_proxy_repeats_is_the_writers_own(stream, route):
    route.intercept("POST", lambda send: send().close() or send(), times=100)
    with stream.writer(producer=("sensor", 1)) as writer:
        for count in (1, 20, 1):
            for _ in range(count):
                writer.append(count)
            writer.flush()
    assert messages(stream.read()) == [1, *[20] * 20, 1]


def test_a_link_reads_without_another_credential(stream):
    stream.append(1)
    assert httpx.get(stream.link(60).url).json() == [1]


def test_a_long_bootstrap_needs_little_memory_and_continues_after_a_restart(server, client):
    stream = client.stream("demo/long", "application/octet-stream")
    stream.create()
    with stream.writer() as writer:
        for number in range(512):
            writer.append(number.to_bytes(1 << 16, "little"))
    tracemalloc.start()
    with stream.bootstrap() as start:
        assert (start.snapshot, sum(map(len, start.messages))) == (None, 32 << 20)
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert peak < 4 << 20
    with stream.bootstrap() as start:
        server.restart()
        stream.append(b"later")
        assert [int.from_bytes(message, "little") for message in start.messages] == [*range(512)]


def test_the_halves_of_an_emoji_are_stored_so_that_a_reader_can_join_them(client, name):
    stream, tokens = client.stream(f"demo/{name}"), ["ü\\", "\\\ud83d", "\ude00"]
    stream.create(attrs={"title": "\ud83d"})
    assert stream.attrs() == {"title": "\ud83d"}
    stream.set_attrs({"\ude00": "\ud83d"})
    assert next(client.bucket("demo").list(prefix=name, attrs=True)).attrs == {"\ude00": "\ud83d"}
    batches = stream.follow()
    next(batches)
    with stream.writer() as writer:
        for token in tokens:
            writer.append(token)
    stream.close("\ud83d\ude00")
    assert messages(batches) == messages(stream.read(times=True)) == [*tokens, "😀"]


def test_half_an_emoji_in_a_text_stream_is_a_replacement_character(client, name):
    stream = client.stream(f"demo/{name}", "text/plain")
    stream.create()
    stream.append("\ud83d\ude00 \ud83d")
    assert messages(stream.read()) == ["😀 \ufffd".encode()]


def test_a_dict_stores_the_same_values_as_a_dataclass(client, name):
    values = {
        "id": UUID(int=7),
        "at": datetime(2020, 1, 2, 3, 4, tzinfo=timezone.utc),
        "prices": [Decimal("1.50")],
        "day": Enum("Day", {"FIRST": date(2020, 1, 2)}).FIRST,
    }
    stored = {
        "id": "00000000-0000-0000-0000-000000000007",
        "at": "2020-01-02T03:04:00+00:00",
        "prices": ["1.50"],
        "day": "2020-01-02",
    }
    stream = client.stream(f"demo/{name}")
    stream.create(attrs=values)
    assert stream.attrs() == stored
    stream.set_attrs({"order": values})
    assert stream.attrs() == {"order": stored}
    stream.append(values)
    stream.append(make_dataclass("Order", values)(**values))
    with pytest.raises(TypeError, match="set is not JSON"):
        stream.append({"tags": {"a"}})
    assert messages(stream.read()) == [stored, stored]

"""Streams that a rule trims, and streams that are deleted and created again."""

import time
from operator import add

import httpx
import pytest
from headwater_client import Appended, Conflict, Gap, Headwater, HeadwaterError, StateDefinition
from test_stream import messages, refused, total_after

ZERO = "0" * 20
# It would accept the placeholder of a rule as a snapshot.
LENGTH = StateDefinition(name="sum", version=1, initial=5, fold=add, migrate={0: len})


def trim(stream):
    """Has a rule discard all but a last message 9, and returns the offset before that."""
    boundary = stream.append(8).offset
    stream.append(9)
    stream.set_retention_rule("max-messages=1")
    deadline = time.monotonic() + 60
    while stream.head().snapshot_offset != boundary:
        assert time.monotonic() < deadline
        time.sleep(0.02)
    return boundary


def recreate(stream):
    stream.delete()
    stream.create()
    stream.append(7)


def test_after_a_trim_readers_report_a_gap_and_updates_fail(stream):
    seen = stream.append(1).offset
    live = stream.follow("oldest")
    assert next(live).gap is None
    # The first update falls behind, the second starts late.
    for decide in (lambda _: trim(stream) and [1], pytest.fail):
        with refused("OFFSET_TRIMMED"):
            stream.state(LENGTH).update(decide)
    head = stream.head()
    assert head.snapshot_is_placeholder
    readers = [(live, seen), (stream.read(seen, skip_gaps=True), seen)]
    for batches, start in [*readers, (stream.read("oldest"), ZERO)]:
        batch = next(batches)
        assert (batch.messages, batch.gap) == ([9], Gap(start, head.snapshot_offset))
    with refused("OFFSET_TRIMMED"), stream.bootstrap():
        pass
    with stream.bootstrap(skip_gaps=True) as start:
        assert (start.snapshot, start.gap, list(start.messages)) == (None, batch.gap, [9])
    with refused("OFFSET_TRIMMED"):
        next(stream.read(seen))


def test_an_empty_snapshot_of_the_application_is_restored_unless_at_offset_0(stream):
    stream.publish_snapshot(ZERO, b"")
    assert stream.state(LENGTH).load().state == 5
    offset = stream.append(1, -1).offset
    stream.publish_snapshot(offset, b"")
    stream.retain(offset)
    assert stream.state(LENGTH).update(lambda _: [2]).state == 2


def test_create_without_the_inherited_rule_accepts_an_existing_stream(server, client):
    headers = {"Authorization": f"Bearer {server.token}", "Stream-Retention": "max-messages=5"}
    httpx.put(f"{server.url}/ruled", headers=headers).raise_for_status()
    old, new = client.stream("ruled/old"), client.stream("ruled/new")
    old.create()
    for stream in (old, new, new):
        stream.create(inherit_rule=False)
    assert (old.head().retention_rule, new.head().retention_rule) == ("max-messages=5", None)
    with refused("STREAM_EXISTS"):
        old.create(inherit_rule=False, ttl_seconds=60)


def test_create_if_missing_without_the_inherited_rule_is_one_request(server, client, name):
    headers = {"Authorization": f"Bearer {server.token}", "Stream-Retention": "max-messages=5"}
    httpx.put(f"{server.url}/{name}", headers=headers).raise_for_status()
    old, new = client.stream(f"{name}/old"), client.stream(f"{name}/new")
    old.create()
    new.create(inherit_rule=False, if_missing=True)
    assert new.head().retention_rule is None

    # A second request would find no stream.
    with (
        httpx.Client(event_hooks={"response": [lambda _: old.delete()]}) as http,
        Headwater(server.url, server.token, http=http) as other,
    ):
        other.stream(f"{name}/old").create(inherit_rule=False, if_missing=True)


def test_operations_fail_after_a_recreation_and_the_handle_works(stream):
    with stream.writer() as writer:
        writer.append(1)
    live = stream.follow()
    batch = next(live)
    saved = stream.with_incarnation(batch.incarnation)
    for operation in (
        lambda: total_after(saved, lambda _: recreate(stream) or [1]),
        lambda: next(live),
        lambda: (writer.append(2), writer.flush()),
        lambda: next(saved.read(batch.offset)),
        lambda: saved.publish_snapshot(batch.offset, b"1"),
        saved.head,
        saved.close,
        saved.delete,
    ):
        with refused("STREAM_REPLACED"):
            operation()
    assert total_after(stream, lambda total: [total]) == 14


def test_a_writer_does_not_repeat_its_first_append_on_a_new_stream(send_with, stream):
    send = httpx.HTTPTransport.handle_request

    def lose_first_append(transport, request):
        response = send(transport, request)
        if request.method != "POST":
            return response
        response.close()
        send_with(send)
        recreate(stream)
        raise httpx.ReadError("lost")

    send_with(lose_first_append)
    with refused("STREAM_REPLACED"), stream.writer() as writer:
        writer.append(1)
    assert messages(stream.read()) == [7]


def test_a_writer_that_cannot_read_is_pinned_by_its_first_append(server, stream, path):
    headers = {"Authorization": f"Bearer {server.token}"}
    key = httpx.post(f"{server.url}/-/keys", headers=headers, json={"scopes": ["*:append"]})
    with Headwater(server.url, key.json()["token"]) as client:
        with client.stream(path).writer() as writer:
            writer.append(1)
        recreate(stream)
        with refused("STREAM_REPLACED"), writer:
            writer.append(2)


def test_all_results_have_the_same_incarnation(client):
    stream = client.stream("demo/identified")
    stream.create()
    appended = stream.append(1)
    assert appended == Appended(appended.offset, False)
    with stream.bootstrap() as start:
        listed = next(client.bucket("demo").list(prefix="identified"))
        for result in (stream.head(), next(stream.read()), start, listed):
            assert result.incarnation == appended.incarnation is not None


def test_only_an_incarnation_protects_a_new_stream_of_equal_length_from_a_delete(stream):
    seen = stream.append(1)
    saved = stream.with_incarnation(seen.incarnation)
    with pytest.raises(Conflict):
        saved.delete(expect_offset="-1")
    with pytest.raises(TypeError, match="expect_offset"):
        saved.delete(expect_offset=stream.writer().offset)
    recreate(stream)
    with refused("STREAM_REPLACED"):
        saved.delete(expect_offset=seen.offset)
    assert messages(stream.read()) == [7]
    stream.delete(expect_offset=seen.offset)
    with refused("STREAM_NOT_FOUND"):
        next(stream.read())
    saved.delete(expect_offset=seen.offset)


def test_an_offset_beyond_the_end_is_that_of_another_stream(stream):
    saved = stream.append(1, 2, 3).offset
    recreate(stream)
    unpinned = stream.with_incarnation()
    for start in (stream.read, stream.follow, unpinned.read, unpinned.read):
        with refused("STREAM_REPLACED"):
            next(start(saved))
    with refused("STREAM_REPLACED"):
        next(stream.read(saved, bootstrap=True))
    head = stream.head()
    assert messages(stream.read(head.offset)) == []
    assert messages(stream.with_incarnation(head.incarnation).read(saved)) == []


def test_a_delete_whose_incarnation_is_none_deletes_nothing(stream):
    with pytest.raises(TypeError, match="the incarnation is None"):
        stream.with_incarnation(None).delete()
    stream.with_incarnation(None).delete(expect_offset=stream.head().offset)
    stream.create()
    stream.with_incarnation().delete()


def test_an_offset_beyond_the_end_is_named_as_the_cause(stream):
    with pytest.raises(HeadwaterError, match="STREAM_REPLACED: the offset is beyond the end"):
        next(stream.read(f"{99:020}"))

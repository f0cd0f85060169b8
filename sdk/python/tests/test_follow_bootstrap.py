"""`read` and `follow` with `bootstrap=True`."""

import httpx
import pytest
from headwater_client import Gap, Headwater
from test_retention_and_incarnation import ZERO, recreate, trim
from test_stream import messages, refused


def compact(stream, snapshot, *covered):
    offset = stream.append(*covered).offset
    stream.publish_snapshot(offset, snapshot)
    stream.retain(offset)
    return offset


def contents(batches):
    """Snapshots and messages, in their order."""
    parts = ([batch.snapshot] * bool(batch.snapshot) + batch.messages for batch in batches)
    return [each for part in parts for each in part]


def test_a_follower_gets_the_snapshot_the_later_messages_and_live_ones(stream):
    compact(stream, b"3", 1, 2)
    end = stream.append(4)
    batches = stream.follow(bootstrap=True)
    loaded = [next(batches)]
    while not loaded[-1].up_to_date:
        loaded.append(next(batches))
    assert contents(loaded) == [b"3", 4]
    assert (loaded[-1].offset, loaded[-1].incarnation) == (end.offset, end.incarnation)
    stream.close(5)
    assert contents(batches) == [5]


async def test_the_asynchronous_follower_ends_with_a_closed_stream(stream, async_client, path):
    compact(stream, b"3", 1, 2)
    stream.close(4)
    batches = [batch async for batch in async_client.stream(path).follow(bootstrap=True)]
    assert contents(batches) == [b"3", 4]
    assert batches[-1].closed


def test_a_stream_without_a_snapshot_is_read_from_its_beginning(stream):
    (empty,) = stream.read(bootstrap=True)
    assert (empty.snapshot, empty.messages, empty.offset, empty.gap) == (None, [], ZERO, None)
    stream.append(1)
    assert contents(stream.read(bootstrap=True)) == [1]


def test_a_saved_offset_gets_a_snapshot_only_once_it_is_discarded(client, name):
    # On `/ds`, the snapshot itself would discard it.
    stream = client.bucket("demo").stream(name)
    stream.create()
    saved = stream.append(1).offset
    offset = stream.append(2).offset
    stream.publish_snapshot(offset, b"3")
    stream.append(4)
    assert contents(stream.read(saved, bootstrap=True)) == [2, 4]
    stream.retain(offset)
    assert contents(stream.read(saved, bootstrap=True)) == [b"3", 4]


def test_a_follower_that_falls_behind_gets_the_newer_snapshot(stream):
    batches = stream.follow(bootstrap=True)
    assert next(batches).up_to_date
    compact(stream, b"3", 1, 2)
    stream.close(4)
    assert contents(batches) == [b"3", 4]


def test_messages_that_no_snapshot_covers_are_a_gap_or_an_error(stream):
    seen = stream.append(1).offset
    boundary = trim(stream)
    for offset, gap in [("-1", Gap(ZERO, boundary)), (seen, Gap(seen, boundary))]:
        batches = list(stream.read(offset, bootstrap=True, skip_gaps=True))
        assert (batches[0].gap, contents(batches)) == (gap, [9])
        with refused("OFFSET_TRIMMED"):
            next(stream.follow(offset, bootstrap=True))
    assert contents(stream.read("oldest", bootstrap=True)) == [9]


def test_a_follower_stays_with_the_stream_of_its_bootstrap(stream):
    batches = stream.follow(bootstrap=True)
    next(batches)
    recreate(stream)
    with refused("STREAM_REPLACED"):
        messages(batches)


@pytest.mark.parametrize("length", [3, 5, 12, 15])
def test_a_bootstrap_that_is_cut_yields_everything_once(server, client, name, length):
    stream = client.bucket("demo").stream(name)
    stream.create()
    compact(stream, b"3", 1, 2)
    stream.append(4, 5, 6)
    cuts = [length]

    class Cutting(httpx.HTTPTransport):
        def handle_request(self, request):
            response = super().handle_request(request)
            if not cuts:
                return response
            body = httpx.ByteStream(response.read()[: cuts.pop()])
            return httpx.Response(200, headers=response.headers, stream=body)

    with (
        httpx.Client(transport=Cutting()) as http,
        Headwater(server.url, server.token, http=http) as cut,
    ):
        assert contents(cut.bucket("demo").stream(name).read(bootstrap=True)) == [b"3", 4, 5, 6]


def test_a_bootstrap_has_no_times(client):
    with pytest.raises(ValueError, match="no times"):
        next(client.stream("demo/any").follow(bootstrap=True, times=True))

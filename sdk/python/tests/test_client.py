"""Buckets, credentials, retries and bad arguments."""

from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from headwater_client import Headwater, HeadwaterError
from headwater_client._scheduler import Scheduler


def test_the_change_feed_continues_through_a_crash(server, client):
    bucket = client.bucket("changes")
    bucket.create()
    bucket.create()
    kept, deleted = bucket.stream("kept"), bucket.stream("deleted")
    kept.create()
    deleted.create()
    feed = bucket.changes()
    assert next(feed).complete
    offset = kept.append(1).offset
    server.restart()
    changes = next(feed)
    assert ("kept", offset) in [(entry.stream_id, entry.offset) for entry in changes.streams]
    deleted.delete()
    assert next(bucket.changes(changes.next)).deleted == ["deleted"]
    with pytest.raises(HeadwaterError, match="BUCKET_NOT_EMPTY"):
        bucket.delete()
    kept.delete()
    bucket.delete()
    with pytest.raises(HeadwaterError, match="BUCKET_NOT_FOUND"):
        next(feed)


def test_a_listing_has_all_pages(client):
    bucket = client.bucket("demo")
    names = [f"a&b+{number:04}" for number in range(1001)]
    attrs = {"title": "🌊\x7f\n"}
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda name: bucket.stream(name).create(attrs=attrs), names))
    assert [entry.stream_id for entry in bucket.list(prefix="a&b+")] == names
    bucket.stream(names[7]).append(1)
    newest = list(bucket.list(prefix="a&b+", attrs=True, newest_first=True))
    times = [entry.last_write_at_ms for entry in newest]
    assert times == sorted(times, reverse=True)
    assert [entry.attrs for entry in newest] == [attrs] * len(names)


def test_each_request_gets_a_new_token(server):
    tokens = [server.token, "wrong", "secret\n"]
    with Headwater(server.url, lambda: tokens.pop(0)) as client:
        stream = client.stream("demo/tokens")
        stream.create()
        with pytest.raises(HeadwaterError, check=lambda error: error.status == 401):
            stream.head()
        with pytest.raises(ValueError, check=lambda error: "secret" not in str(error)):
            stream.head()


def test_retries_end(server):
    server.kill()
    try:
        with Headwater(server.url, retry_for=0.1) as client, pytest.raises(HeadwaterError) as info:
            client.stream("demo/a").append(1)
        assert info.value.status is None
    finally:
        server.start()


def test_retries_wait_as_long_as_the_server_asks(client, send_with, monkeypatch):
    answers = [
        httpx.Response(502, text="<h1>Bad Gateway</h1>"),
        httpx.Response(503, headers={"Retry-After": "7"}),
        httpx.Response(429, headers={"Retry-After": "86400"}),
    ]
    delays = []

    async def sleep(_, seconds):
        delays.append(seconds)

    send_with(lambda *_: answers.pop(0))
    monkeypatch.setattr(Scheduler, "sleep", sleep)
    with pytest.raises(HeadwaterError, match="429"):
        client.stream("demo/a").create()
    assert list(map(int, delays)) == [0, 7]


def test_names_cannot_lead_to_other_resources(client):
    for name in ["", ".", "..", "a/attrs", "../other/a", "streams"]:
        with pytest.raises(ValueError):
            client.bucket("demo").stream(name)
    for path in ["demo", "ds/demo", "-/keys", "v1/stream", "v1/stream/a/~/x", "v1/stream/__ds/a"]:
        with pytest.raises(ValueError):
            client.stream(path)
    with pytest.raises(ValueError):
        client.bucket("demo/a")
    with pytest.raises(ValueError):
        client.stream("demo/a").retain("../../b")
    with pytest.raises(ValueError):
        Headwater("localhost:4437")

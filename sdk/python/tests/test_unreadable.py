"""An integer that Python cannot parse harms only its own stream."""

import re

import pytest
from test_stream import messages

JSON = {"Content-Type": "application/json"}
TOO_LONG = b"9" * 5000


@pytest.fixture
def bucket(client, name):
    bucket = client.bucket(name)
    bucket.create()
    for stream_id in "abc":
        bucket.stream(stream_id).create(attrs={"count": 1})
        bucket.stream(stream_id).append(1)
    return bucket


def append_raw(client, bucket):
    """Appends that number and a 2 to the stream `b`, and returns the offset between them."""
    body = b"[%b]" % TOO_LONG
    response = client.request("POST", f"/{bucket.id}/b", headers=JSON, content=body)
    bucket.stream("b").append(2)
    return response.headers["Stream-Next-Offset"]


@pytest.mark.parametrize("options", [{}, {"bootstrap": True}, {"times": True}])
def test_a_reader_gets_the_earlier_messages_and_can_continue(client, bucket, options):
    end, stream, batches = append_raw(client, bucket), bucket.stream("b"), []
    with pytest.raises(ValueError, match=f"ends at offset {end}"):
        batches.extend(stream.read(**options))
    assert (messages(batches), int(batches[-1].offset), batches[-1].up_to_date) == ([1], 2, False)
    assert messages(stream.read(end)) == [2]


def test_a_projection_gets_the_other_streams_and_names_the_message(client, bucket):
    end, batches = append_raw(client, bucket), []
    with pytest.raises(ValueError, match=re.escape(f"{bucket.id}/b from offset {2:020}")):
        batches.extend(bucket.follow(on_caught_up=pytest.fail))
    assert sorted((it.stream_id, it.messages) for it in batches) == [(id, [1]) for id in "abc"]
    positions = {it.stream_id: it.offset for it in batches} | {"b": end}
    assert next(bucket.follow(positions=positions)).messages == [2]


def test_a_listing_has_the_attributes_of_all_streams(client, bucket):
    client.request("PUT", f"/{bucket.id}/b/attrs", headers=JSON, content=b'{"a":%b}' % TOO_LONG)
    attrs = [entry.attrs for entry in bucket.list(attrs=True)]
    assert attrs == [{"count": 1}, {"a": 10**5000 - 1}, {"count": 1}]
    with pytest.raises(ValueError):
        bucket.stream("b").attrs()

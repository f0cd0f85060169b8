"""Which responses confirm a write. sdk/scenarios has routes with their own responses."""

import httpx
import pytest
from headwater_client import Headwater, HeadwaterError

URL = "http://127.0.0.1:1"
JSON = {"Content-Type": "application/json"}
OFFSET = {"Stream-Next-Offset": f"{2:020}"}
REFUSAL = b'{"type":"urn:headwater:error:FORBIDDEN"}'
WRITES = [
    lambda client: client.bucket("demo").create(),
    lambda client: client.bucket("demo").subscription("a").pause(),
    lambda client: client.stream("demo/a").create(),
    lambda client: client.stream("demo/a").set_attrs({}),
    lambda client: client.stream("demo/a").close(),
    lambda client: client.stream("demo/a").delete(),
    lambda client: client.request("DELETE", "/demo/a"),
]


def stubbed(requests, status, headers, body):
    def handle(request):
        requests.append(request)
        return httpx.Response(status, headers=headers, content=body)

    return Headwater(URL, retry_for=0, http=httpx.Client(transport=httpx.MockTransport(handle)))


@pytest.mark.parametrize(
    "response",
    [
        (201, JSON, b""),
        (204, {}, b""),
        (200, {"Stream-Incarnation": "1", **JSON}, b'{"ok":true}'),
        (200, OFFSET, b""),
    ],
)
def test_a_write_succeeds_with_one_request(response):
    requests = []
    with stubbed(requests, *response) as client:
        for write in WRITES:
            write(client)
    assert len(requests) == len(WRITES)


@pytest.mark.parametrize(
    "response",
    [
        (200, {}, b""),
        (200, JSON, b""),
        (200, JSON, b'{"ok":true}'),
        (201, {}, b"OK"),
        (202, {}, b""),
        (200, {**OFFSET, "Stream-Up-To-Date": "true"}, b""),
        (200, {**OFFSET, **JSON}, REFUSAL),
    ],
)
def test_any_other_success_fails_with_one_request(response):
    requests = []
    with stubbed(requests, *response) as client:
        for write in WRITES:
            with pytest.raises(HeadwaterError, match="the write may have been stored"):
                write(client)
    assert len(requests) == len(WRITES)


def test_a_200_to_an_append_needs_the_number_of_its_producer():
    with stubbed([], 200, {**OFFSET, "Producer-Seq": "0"}, b"OK") as client:
        assert client.stream("demo/a").append(1).offset == OFFSET["Stream-Next-Offset"]
    for response in [(200, OFFSET, b"[1]"), (204, {}, b"")]:
        with (
            stubbed([], *response) as client,
            pytest.raises(HeadwaterError, match="the write may have been stored"),
        ):
            client.stream("demo/a").append(1)


def test_a_result_must_not_contradict_its_write():
    with stubbed([], 200, JSON, b'{"lease_ttl_ms":1000,"paused":false}') as client:
        subscription = client.bucket("demo").subscription("a")
        subscription.resume()
        with pytest.raises(HeadwaterError, match="the write may have been stored"):
            subscription.pause()


def test_a_raw_read_needs_no_member_but_a_method_needs_its_result():
    with stubbed([], 200, JSON, b'{"a":1}') as client:
        for path in ("/demo/a/info", "/demo/a"):
            assert client.request("GET", path).json() == {"a": 1}
        for call in (client.stream("demo/a").link, client.stream("demo/a").head):
            with pytest.raises(HeadwaterError, match="something else has answered"):
                call()

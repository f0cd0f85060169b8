"""Raw requests, options, and responses that only look complete."""

import httpx
import pytest
from headwater_client import AsyncHeadwater, Headwater, HeadwaterError
from test_stream import messages, refused


class Cutting(httpx.HTTPTransport):
    """Drops the last bytes of the first response, as a proxy without a length can."""

    def __init__(self, count):
        super().__init__()
        self.count = count

    def handle_request(self, request):
        response = super().handle_request(request)
        body, count, self.count = response.read(), self.count, 0
        content = body[: len(body) - count]
        return httpx.Response(response.status_code, headers=response.headers, content=content)


@pytest.mark.parametrize("content_type", ["application/json", "text/plain"])
def test_a_response_that_ends_between_messages_is_not_taken_as_complete(
    server, client, name, content_type
):
    def cut_off():
        http = httpx.Client(transport=Cutting(4 + len(b"2" if is_text else b'"2"')))
        return Headwater(server.url, server.token, http=http).stream(f"demo/{name}", content_type)

    stream, is_text = client.stream(f"demo/{name}", content_type), content_type == "text/plain"
    stream.create()
    stream.append("1")
    stream.append("2")
    assert len(messages(cut_off().read())) == len(messages(cut_off().read("oldest"))) == 2
    with cut_off().bootstrap() as start:
        assert list(start.messages) == messages(stream.read())


def test_a_cut_bootstrap_fails_if_its_rest_is_gone(server, client, name):
    stream = client.stream(f"demo/{name}")
    stream.create()
    end = stream.append(1, 2).offset

    def discard():
        stream.publish_snapshot(end, b"3")
        stream.retain(end)

    def replace():
        stream.delete()
        stream.create()
        stream.append(3, 4)

    for change, code in [(replace, "STREAM_REPLACED"), (discard, "OFFSET_TRIMMED")]:
        cutting = Headwater(server.url, server.token, http=httpx.Client(transport=Cutting(1)))
        with cutting.stream(f"demo/{name}").bootstrap() as start, refused(code):
            change()
            list(start.messages)


def test_a_raw_request_has_the_credential_and_repeats_a_post_only_if_asked(client, send_with):
    assert client.request("GET", "/-/me").json()["credential"] == "root_key"
    with refused("INVALID_CREDENTIAL"):
        client.request("GET", "/-/keys", headers={"authorization": "Bearer wrong"})
    answers = [httpx.Response(503), httpx.Response(503), httpx.Response(204)]
    send_with(lambda *_: answers.pop(0))
    with pytest.raises(HeadwaterError, match="503"):
        client.request("POST", "/demo/a", json=1)
    assert client.request("POST", "/demo/a", json=1, retry=True).status == 204


def test_a_follower_with_times_starts_at_the_last_messages_and_goes_on(stream):
    stream.append(1, 2, 3)
    batches = stream.follow(last=2, times=True)
    first = next(batches)
    stream.close(4)
    (second,) = batches
    assert (first.messages, second.messages) == ([2, 3], [4])
    assert first.times[0] == first.times[1] <= second.times[0]


def test_a_fork_of_a_pinned_handle_fails_if_its_source_was_replaced(stream, name):
    pinned = stream.with_incarnation(stream.append(1).incarnation)
    assert messages(pinned.fork(f"demo/{name}", attrs={"a": 1}).read()) == [1]
    with refused("STREAM_REPLACED"):
        stream.with_incarnation("other").fork(f"demo/{name}-2")


@pytest.mark.parametrize("timeout", [1e-6, 0.05], ids=["connect", "response"])
async def test_the_error_of_a_request_does_not_show_its_token(silent, timeout):
    for token in ["hwl_secret", "secret"]:
        async with AsyncHeadwater(silent.url, token, timeout=timeout, retry_for=0) as client:
            with pytest.raises(HeadwaterError) as failure:
                await client.stream("demo/a").head()
        assert "secret" not in repr(failure.value)


def test_bad_arguments_are_refused_before_a_request(client):
    subscription = client.subscription("a")
    for call in [
        lambda: next(client.stream("demo/a").read("now", last=1)),
        lambda: client.subscription(".."),
        lambda: client.revoke_key(""),
        lambda: client.create_key("demo:read"),
        lambda: client.request("GET", "demo/a"),
        lambda: subscription.create(pattern="*"),
        lambda: subscription.create(streams="a", wake_stream="wakes"),
        lambda: Headwater("http://127.0.0.1", timeout=0),
    ]:
        with pytest.raises(ValueError):
            call()
    with pytest.raises(TypeError):
        AsyncHeadwater("http://127.0.0.1", http=httpx.Client())

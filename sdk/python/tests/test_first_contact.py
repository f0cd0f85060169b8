"""What a client says while it has never had a response."""

import asyncio
import socket

import httpx
import pytest
from headwater_client import AsyncHeadwater, Headwater, HeadwaterError
from headwater_client._http import first_contact
from support import Silent, until


@pytest.fixture
def refusing():
    """The address of a port on which nothing listens."""
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{holder.getsockname()[1]}"


def error_of_head(client):
    with pytest.raises(HeadwaterError) as info:
        client.stream("demo/a").head()
    return info.value


def blocking_errors(url):
    with Headwater(url, "hwl_secret", retry_for=0) as client:
        return [error_of_head(client) for _ in range(3)]


async def async_errors(url, http=None):
    async with AsyncHeadwater(url, "hwl_secret", retry_for=0, http=http) as client:
        heads = [client.stream("demo/a").head() for _ in range(3)]
        return await asyncio.gather(*heads, return_exceptions=True)


async def httpx_errors(url):
    async with httpx.AsyncClient() as http:
        return await async_errors(url, http)


@pytest.mark.parametrize("errors_of", [blocking_errors, async_errors, httpx_errors])
def test_one_warning_and_each_error_have_the_origin_and_the_cause(errors_of, refusing, caplog):
    errors = errors_of(f"http://user:secret@{refusing}/secret")
    if asyncio.iscoroutine(errors):
        errors = asyncio.run(errors)
    assert len(caplog.messages) == 1
    for text in [*caplog.messages, *map(str, errors)]:
        assert f"no response from http://{refusing}" in text
        assert "refused" in text.lower() and "secret" not in text


def test_a_client_warns_if_its_first_request_hangs(caplog, monkeypatch):
    monkeypatch.setattr(first_contact, "SILENCE_BEFORE_WARNING_SECONDS", 0)

    async def wait_for_warning(url):
        async with AsyncHeadwater(url) as client:
            head = asyncio.create_task(client.stream("demo/a").head())
            await until(lambda: caplog.messages)
            head.cancel()

    with Silent() as silent:
        asyncio.run(wait_for_warning(silent.url))
    assert f"no response from {silent.url} yet" in caplog.messages[0]


def test_an_outage_after_a_response_causes_no_warning(caplog):
    responses = [httpx.Response(404)]

    def respond(_):
        if responses:
            return responses.pop()
        raise httpx.ConnectError("refused")

    http = httpx.Client(transport=httpx.MockTransport(respond))
    with Headwater("http://127.0.0.1:4437", http=http, retry_for=0) as client:
        for _ in range(3):
            error_of_head(client)
    assert caplog.messages == []

"""Stored keys and waiting updates while requests fail."""

import asyncio
from collections import Counter

import httpx
import pytest
from headwater_client import AsyncHeadwater, Headwater, HeadwaterError
from headwater_client._state import outage, stored_keys
from test_state import SUM, withdraw
from test_state_snapshots import hide

OVERLOADED = {"code": "OVERLOADED", "detail": "try again"}


@pytest.fixture
def path(name):
    return f"demo/{name}"


@pytest.fixture
def paid(server, stream, path):
    """A handle with short retries, whose key `pay` is stored."""
    stream.append(100)
    with Headwater(server.url, server.token, retry_for=0.2) as client:
        handle = client.stream(path).state(SUM)
        handle.update(withdraw, key="pay")
        yield handle


def fail(route, text, status, times=100, json=None):
    route.intercept(text, lambda _: httpx.Response(status, json=json), times)


@pytest.mark.parametrize(
    ("status", "times", "events"), [(502, 2, [-80]), (502, 100, []), (404, 100, []), (403, 100, [])]
)
def test_a_bootstrap_finds_a_key_if_the_listing_fails(paid, route, status, times, events):
    fail(route, "/producers", status, times)
    repeated = paid.update(withdraw, key="pay")
    assert (repeated.duplicate, repeated.events, repeated.state) == (True, events, 20)
    with pytest.raises(LookupError):
        paid.update(withdraw, key="new")


def test_a_late_listing_is_no_refusal(paid, monkeypatch):
    monkeypatch.setattr(stored_keys, "LOOKUP_SECONDS", 0)
    assert paid.update(withdraw, key="pay").duplicate


@pytest.mark.parametrize(
    ("listing", "body", "bootstrap"), [(502, None, 503), (404, None, 503), (503, OVERLOADED, 404)]
)
def test_an_outage_is_an_error_and_no_refusal(paid, route, listing, body, bootstrap):
    fail(route, "/producers", listing, json=body)
    fail(route, "/bootstrap", bootstrap)
    with pytest.raises(HeadwaterError) as raised:
        paid.update(withdraw, key="pay")
    assert raised.value.status == 503


@pytest.mark.parametrize("status", [404, 500])
def test_a_refusal_is_doubtful_if_a_proxy_allows_neither_question(paid, route, status):
    fail(route, "/producers", status)
    route.intercept("/bootstrap", hide("Producer-Expected-Seq"), times=100)
    with pytest.raises(HeadwaterError, match="a refused command may be a duplicate") as raised:
        paid.update(withdraw, key="pay")
    assert raised.value.status == status
    with pytest.raises(LookupError):
        paid.update(withdraw)


class FailingAppends(httpx.AsyncHTTPTransport):
    def __init__(self, failures, seconds=0):
        super().__init__()
        self.attempts = Counter()
        self._failures = failures
        self._seconds = seconds

    async def handle_async_request(self, request):
        if request.method == "POST":
            self.attempts[request.content] += 1
            await asyncio.sleep(self._seconds)
            if self.attempts.total() <= self._failures:
                return httpx.Response(503)
        return await super().handle_async_request(request)


async def statuses_of_20_updates(server, path, transport, retry_for):
    async with (
        httpx.AsyncClient(transport=transport) as http,
        AsyncHeadwater(server.url, server.token, http=http, retry_for=retry_for) as client,
    ):
        handle = client.stream(path).state(SUM, create=True)
        updates = [handle.update(lambda _, number=number: [number]) for number in range(20)]
        results = await asyncio.gather(*updates, return_exceptions=True)
        return [each.status if isinstance(each, Exception) else 200 for each in results]


@pytest.mark.parametrize(("seconds", "most_attempts"), [(0, 30), (0.4, 6)])
async def test_waiting_updates_share_the_limit_for_retries(server, path, seconds, most_attempts):
    transport = FailingAppends(1000, seconds)
    assert await statuses_of_20_updates(server, path, transport, 0.5) == [503] * 20
    assert transport.attempts.total() <= most_attempts


async def test_a_long_queue_outlasts_one_failed_update(server, path):
    transport = FailingAppends(1, outage.LAST_ATTEMPT_SECONDS / 15)
    assert await statuses_of_20_updates(server, path, transport, 0) == [503] + [200] * 19

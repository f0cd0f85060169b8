"""The short wait for a response. sdk/scenarios has the rules that all packages share."""

import asyncio
import socket
import sys
import time

import pytest
from headwater_client import AsyncHeadwater, Headwater
from headwater_client._http import connector, short_wait
from support import GUARD_SECONDS, Silent

STORED = b"HTTP/1.1 204 No Content\r\nStream-Next-Offset: 12\r\nConnection: close\r\n\r\n"
WAIT_SECONDS = 1.0


@pytest.fixture(autouse=True)
def shorter_wait(monkeypatch):
    monkeypatch.setattr(short_wait, "SHORT_WAIT_SECONDS", WAIT_SECONDS)
    monkeypatch.setenv("NO_PROXY", "*")


def is_abandoned(connection):
    """Waits until the client closes the connection, or for three short waits."""
    connection.settimeout(3 * WAIT_SECONDS)
    try:
        while connection.recv(1 << 16):
            pass
    except TimeoutError:
        return False
    return True


def test_the_wait_is_short_again_after_the_time_for_a_slow_server(silent, pool, monkeypatch):
    monkeypatch.setattr(short_wait, "SLOW_SERVER_SECONDS", 0)
    with Headwater(silent.url) as client:
        pool.submit(client.stream("demo/a").append, 1)
        # After a stall, a wait can end before its request is sent.
        silent.next_connection()
        silent.next_connection()
        began = time.monotonic()
        silent.next_connection()
        assert time.monotonic() - began < 30


def test_a_call_has_the_whole_timeout_if_no_retry_could_follow(silent, pool, monkeypatch):
    monkeypatch.setattr(short_wait, "MIN_RETRY_SECONDS", 0)
    with Headwater(silent.url, retry_for=WAIT_SECONDS) as client:
        appending = pool.submit(client.stream("demo/a").append, 1)
        connection = silent.next_request()
        assert not is_abandoned(connection)
        connection.sendall(STORED)
        assert appending.result(GUARD_SECONDS).offset == "12"


@pytest.fixture
def two_nodes(monkeypatch):
    """Two nodes under one name. The first is listed twice, so that a turn alone cannot avoid it."""
    if sys.platform != "linux":
        pytest.skip("only Linux has a second loopback address")
    # No wait ends by itself before the request has reached its node.
    monkeypatch.setattr(short_wait, "SHORT_WAIT_SECONDS", GUARD_SECONDS / 2)
    monkeypatch.setattr(connector, "OTHER_ADDRESSES_SECONDS", GUARD_SECONDS / 2)
    with Silent() as first, Silent("127.0.0.2") as second:
        usual = socket.getaddrinfo
        nodes = [first.address, first.address, second.address]

        def look_up(host, *arguments, **options):
            if host != "cluster.invalid":
                return usual(host, *arguments, **options)
            return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", address) for address in nodes]

        monkeypatch.setattr(socket, "getaddrinfo", look_up)
        yield first, second


def end_short_wait(client):
    waits = client._session.state.short_waits
    (wait,) = waits.tasks
    wait.due_at = time.monotonic()
    waits.check_at(wait.due_at)


@pytest.mark.parametrize("message", ["small", "x" * 20_000], ids=["small", "large"])
async def test_a_retry_goes_to_another_address_of_the_name(two_nodes, message):
    first, second = two_nodes
    async with AsyncHeadwater("http://cluster.invalid") as client:
        appending = asyncio.create_task(client.stream("demo/a").append(message))
        await asyncio.to_thread(first.next_request)
        end_short_wait(client)
        (await asyncio.to_thread(second.next_request)).sendall(STORED)
        assert (await appending).offset == "12"


async def test_a_silent_address_is_used_again_if_the_others_refuse(two_nodes):
    first, second = two_nodes
    second.stop_listening()
    async with AsyncHeadwater("http://cluster.invalid") as client:
        appending = asyncio.create_task(client.stream("demo/a").append(1))
        await asyncio.to_thread(first.next_request)
        end_short_wait(client)
        (await asyncio.to_thread(first.next_request)).sendall(STORED)
        assert (await appending).offset == "12"

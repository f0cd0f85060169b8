"""A server whose certificate no authority has signed."""

import asyncio
import signal
import subprocess
import sys
from contextlib import closing

import pytest
from aiohttp import ClientResponse
from headwater_client import AsyncHeadwater, Cancellation, Cancelled, Headwater, HeadwaterError
from server import Server
from support import GUARD_SECONDS


@pytest.fixture
def server():
    with Server.temporary("--tls", command="dev") as server:
        yield server


@pytest.fixture
def url(server):
    return server.url


@pytest.fixture
def trusted_url(server, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", f"{server.data}-tls/cert.pem")
    return server.url


async def test_a_follower_fails_at_an_untrusted_certificate(url):
    async with AsyncHeadwater(url) as client:
        with pytest.raises(HeadwaterError, match="certificate"):
            await anext(client.stream("demo/a").follow())
    with Headwater(url) as client, pytest.raises(HeadwaterError, match="certificate"):
        next(client.stream("demo/a").follow())


@pytest.mark.parametrize("store", ["system", "certifi"])
async def test_both_clients_trust_the_systems_store_and_certifis_list(server, monkeypatch, store):
    certificate = f"{server.data}-tls/cert.pem"
    if store == "system":
        monkeypatch.setenv("SSL_CERT_FILE", certificate)
    else:
        monkeypatch.setattr("certifi.where", lambda: certificate)
    async with AsyncHeadwater(server.url) as client:
        assert (await client.request("GET", "/-/me")).status == 200
    with Headwater(server.url) as client:
        assert client.request("GET", "/-/me").status == 200


async def test_a_blocking_client_tunnels_through_a_proxy(server, trusted_url, monkeypatch):
    async def copy(reader, writer):
        with closing(writer):
            while data := await reader.read(1 << 16):
                writer.write(data)

    async def tunnel(reader, writer):
        heads.append(await reader.readuntil(b"\r\n\r\n"))
        from_server, to_server = await asyncio.open_connection("127.0.0.1", server.port)
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        await asyncio.gather(
            copy(reader, to_server), copy(from_server, writer), return_exceptions=True
        )
        ended.set()

    def request():
        with Headwater(trusted_url, retry_for=0) as client:
            return client.request("GET", "/-/me").status

    heads, ended = [], asyncio.Event()
    async with await asyncio.start_server(tunnel, "127.0.0.1") as proxy:
        monkeypatch.setenv("https_proxy", f"u:p@127.0.0.1:{proxy.sockets[0].getsockname()[1]}")
        monkeypatch.setenv("no_proxy", "other")
        assert await asyncio.to_thread(request) == 200
        await ended.wait()
    assert heads[0].startswith(b"CONNECT ")
    assert b"Proxy-Authorization: Basic dTpw\r\n" in heads[0]


def test_a_cancelled_request_leaves_no_error_for_the_next(server, trusted_url, monkeypatch):
    async def cancel_and_wait(*arguments):
        cancellation.cancel()
        return await start(*arguments)

    start, cancellation = ClientResponse.start, Cancellation()
    with Headwater(trusted_url, retry_for=0) as client:
        stream = client.stream("demo/a")
        stream.create()
        server.process.send_signal(signal.SIGSTOP)
        with monkeypatch.context() as patch, pytest.raises(Cancelled), cancellation:
            patch.setattr(ClientResponse, "start", cancel_and_wait)
            stream.head()
        server.process.send_signal(signal.SIGCONT)
        for number in range(20):
            stream.append(number)
        assert stream.head().next_record == 20


each_patch = pytest.mark.parametrize(
    "patch",
    ["from gevent import monkey; monkey.patch_all()", "import eventlet; eventlet.monkey_patch()"],
)


@each_patch
def test_a_client_works_after_a_later_patch(trusted_url, patch):
    program = f"""
from headwater_client import Headwater
client = Headwater({trusted_url!r}, retry_for=0)
client.request("GET", "/-/me")
{patch}
client.request("GET", "/-/me")
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=GUARD_SECONDS)


@each_patch
@pytest.mark.parametrize("tls", ["None", "ssl.create_default_context()"])
def test_a_later_patch_does_not_make_a_client_accept_any_certificate(url, patch, tls):
    program = f"""
import ssl
from headwater_client import Headwater
client = Headwater({url!r}, retry_for=0, tls={tls})
{patch}
client.request("GET", "/-/me")
"""
    command = [sys.executable, "-c", program]
    errors = subprocess.run(command, capture_output=True, text=True, timeout=GUARD_SECONDS).stderr
    assert ("certificate" if tls == "None" else "monkey patching") in errors.splitlines()[-1]

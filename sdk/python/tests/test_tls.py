"""A server whose certificate no authority has signed."""

import signal
import subprocess
import sys

import pytest
from headwater_client import AsyncHeadwater, Cancellation, Cancelled, Headwater, HeadwaterError
from headwater_client._blocking.connection import _StrictResponse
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


def test_a_cancelled_request_leaves_no_error_for_the_next(server, trusted_url, monkeypatch):
    def cancel_and_wait(response):
        cancellation.cancel()
        begin(response)

    begin, cancellation = _StrictResponse.begin, Cancellation()
    with Headwater(trusted_url, retry_for=0) as client:
        stream = client.stream("demo/a")
        stream.create()
        server.process.send_signal(signal.SIGSTOP)
        with monkeypatch.context() as patch, pytest.raises(Cancelled), cancellation:
            patch.setattr(_StrictResponse, "begin", cancel_and_wait)
            stream.head()
        server.process.send_signal(signal.SIGCONT)
        for number in range(20):
            stream.append(number)
        assert stream.head().next_record == 20


@pytest.mark.parametrize(
    "patch",
    ["from gevent import monkey; monkey.patch_all()", "import eventlet; eventlet.monkey_patch()"],
)
def test_a_client_works_after_a_later_patch(trusted_url, patch):
    program = f"""
from headwater_client import Headwater
client = Headwater({trusted_url!r}, retry_for=0)
client.request("GET", "/-/me")
{patch}
client.request("GET", "/-/me")
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=GUARD_SECONDS)

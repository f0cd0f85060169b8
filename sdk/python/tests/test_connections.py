"""The connections of a client, against a server that sends given bytes."""

import asyncio
import gc
import gzip
import os
import select
import subprocess
import sys
from functools import partial

import pytest
from headwater_client import AsyncHeadwater, Headwater, HeadwaterError
from server import eventually
from support import GUARD_SECONDS, without_delays

OK = b"HTTP/1.1 200 OK\r\nStream-Next-Offset: 12\r\n"
EMPTY = b"HTTP/1.1 204 No Content\r\nStream-Next-Offset: 12\r\n\r\n"
TEXT = b"0123456789abcdef"
ZIPPED = gzip.compress(TEXT)
WHOLE = {
    "length": OK + b"Content-Length: 16\r\n\r\n" + TEXT,
    "chunks": OK + b"Transfer-Encoding: chunked\r\n\r\n010\r\n" + TEXT + b"\r\n0\r\n\r\n",
    "gzip": OK + b"Content-Encoding: gzip\r\nContent-Length: %d\r\n\r\n" % len(ZIPPED) + ZIPPED,
    "early hints": b"HTTP/1.1 103 Hints\r\n\r\n" + OK + b"Content-Length: 16\r\n\r\n" + TEXT,
}
each_response = pytest.mark.parametrize("response", WHOLE.values(), ids=WHOLE)


@pytest.fixture(autouse=True)
def no_proxies(monkeypatch):
    for name in [each for each in os.environ if each.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)


@pytest.fixture
def client(silent):
    with Headwater(silent.url, retry_for=0) as client:
        yield client


@pytest.fixture
def answer(silent, pool):
    """Answers a call on a new connection, closes that, and returns the result of the call."""

    def answer(call, response):
        calling = pool.submit(call)
        with silent.next_request() as connection:
            connection.sendall(response)
        return calling.result(GUARD_SECONDS)

    return answer


@each_response
def test_a_response_is_whole_or_an_error(client, answer, response):
    def read(sent):
        return answer(lambda: client.request("POST", "/demo/a"), sent).body

    assert read(response) == TEXT
    for part in (response[:length] for length in range(len(response))):
        with pytest.raises(HeadwaterError, match="no complete answer"):
            read(part)


def test_a_page_without_a_length_is_whole_or_an_error(client, answer):
    """aiohttp accepts a cut gzip body that ends with its connection, so the reader must not."""
    frames = b"".join(len(each).to_bytes(4, "big") + each for each in [b"12345", b"67890"])
    head = b"HTTP/1.1 200 OK\r\nStream-Next-Offset: %020d\r\nStream-Up-To-Date: true\r\n" % 12
    head += b"Stream-Record-Start: 0\r\nStream-Record-Next: 2\r\n"
    head += b"Content-Type: application/vnd.headwater.frames\r\nContent-Encoding: gzip\r\n\r\n"
    zipped = gzip.compress(frames, compresslevel=0)

    def read(body):
        return answer(lambda: next(client.stream("demo/a").read(f"{0:020}")).messages, head + body)

    assert read(zipped) == [12345, 67890]
    for length in range(zipped.index(frames) + len(frames)):
        with pytest.raises(HeadwaterError):
            read(zipped[:length])


@pytest.mark.parametrize(
    "header",
    [b"Content-Length: 5, 5", b"Transfer-Encoding: gzip, chunked", b"Content-Encoding: br"],
)
def test_a_body_that_the_client_cannot_read_is_an_error(client, answer, header):
    with pytest.raises(HeadwaterError, match="no complete answer"):
        answer(lambda: client.request("GET", "/demo/a"), OK + header + b"\r\n\r\nabc")


def test_a_redirect_can_name_its_target_in_utf8(client, silent, pool):
    calling = pool.submit(client.request, "DELETE", "/demo/a")
    redirect = "HTTP/1.1 307 Moved\r\nLocation: /demo/à\r\nConnection: close\r\n\r\n"
    with silent.next_request() as connection:
        connection.sendall(redirect.encode())
    silent.next_request().sendall(EMPTY)
    calling.result(GUARD_SECONDS)
    assert silent.received.startswith(b"DELETE /demo/%C3%A0 ")


def test_a_header_that_breaks_off_gives_no_wrong_offset(client, answer):
    append = partial(client.stream("demo/a").append, 1)
    assert answer(append, EMPTY).offset == "12"
    with pytest.raises(HeadwaterError, match="no complete answer"):
        answer(append, EMPTY.removesuffix(b"2\r\n\r\n"))


def test_a_response_to_head_has_no_body_to_decompress(client, answer):
    response = OK + b"Content-Encoding: gzip\r\nContent-Length: 9\r\nvary: a, b\r\n\r\n"
    assert answer(lambda: client.request("HEAD", "/demo/a"), response).headers["VARY"] == "a, b"


def test_a_connection_is_used_until_the_server_ends_it(client, silent, pool):
    def delete():
        return pool.submit(client.request, "DELETE", "/demo/a")

    for last in [EMPTY, EMPTY.replace(b"Stream", b"Connection: close\r\nStream")]:
        first, connection = delete(), silent.next_request()
        connection.sendall(EMPTY)
        first.result(GUARD_SECONDS)
        second = delete()
        assert connection.recv(1 << 16).startswith(b"DELETE")
        connection.sendall(last)
        second.result(GUARD_SECONDS)
        if last is EMPTY:
            connection.close()
    assert connection.recv(1) == b""


def test_a_refusal_is_read_although_the_server_has_not_taken_the_body(client, answer):
    refusal = b"HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n"
    with pytest.raises(HeadwaterError, check=lambda error: error.status == 413):
        answer(lambda: client.stream("demo/a").append("a" * (30 << 20)), refusal)


def test_a_raw_path_is_escaped_and_the_url_can_have_a_password(silent, pool):
    with Headwater(silent.url.replace("//", "//u:[p]%40@")) as client:
        calling = pool.submit(client.request, "DELETE", "/demo/ü %41")
        silent.next_request().sendall(EMPTY)
        calling.result(GUARD_SECONDS)
    assert silent.received.startswith(b"DELETE /demo/%C3%BC%20%41 HTTP/1.1\r\n")
    assert f"Host: {silent.url.removeprefix('http://')}\r\n".encode() in silent.received
    assert b"Authorization: Basic dTpbcF1A\r\n" in silent.received


def test_a_password_that_breaks_the_url_is_not_shown():
    with pytest.raises(ValueError, match="password") as failure:
        Headwater("http://localhost:secret/1@127.0.0.1").request("GET", "/")
    assert "secret" not in str(failure.value)


def test_the_environment_names_a_proxy_which_gets_no_cookie_back(silent, answer, monkeypatch):
    monkeypatch.setenv("http_proxy", silent.url)
    monkeypatch.setenv("no_proxy", "other")
    with_cookie = EMPTY.replace(b"Stream", b"Set-Cookie: user=1\r\nConnection: close\r\nStream")
    with Headwater("http://127.0.0.1:1", retry_for=0) as client:
        for _ in range(2):
            answer(client.stream("demo/a").delete, with_cookie)
    assert silent.received.startswith(b"DELETE http://127.0.0.1:1/demo/a ")
    assert b"cookie" not in silent.received.lower()


def test_the_environment_exempts_a_host_from_its_proxy(silent, answer, monkeypatch):
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:1")
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with Headwater(silent.url, retry_for=0) as client:
        answer(client.stream("demo/a").delete, EMPTY)
    assert silent.received.startswith(b"DELETE /demo/a ")


@pytest.mark.parametrize(
    "variable", ["ALL_PROXY=socks5://127.0.0.1:1", "NO_PROXY=10.0.0.0/8,fd00::/8"]
)
def test_both_clients_use_the_proxy_despite_another_variable(silent, answer, monkeypatch, variable):
    async def delete():
        async with AsyncHeadwater("http://127.0.0.1:1", retry_for=0) as client:
            await client.stream("demo/a").delete()

    monkeypatch.setenv("HTTP_PROXY", silent.url)
    monkeypatch.setenv(*variable.split("="))
    with Headwater("http://127.0.0.1:1", retry_for=0) as client:
        for call in [client.stream("demo/a").delete, lambda: asyncio.run(delete())]:
            answer(call, EMPTY)
            assert silent.received.startswith(b"DELETE http://127.0.0.1:1/demo/a ")


@pytest.mark.parametrize("kind", [Headwater, AsyncHeadwater])
def test_a_socks_proxy_is_refused(monkeypatch, kind):
    monkeypatch.setenv("ALL_PROXY", "socks5://127.0.0.1:1")
    with pytest.raises(ValueError, match="socks5 proxy"):
        kind("http://127.0.0.1:1")


def test_a_client_that_becomes_garbage_closes_its_connection(silent, pool, caplog):
    deleting = pool.submit(lambda: Headwater(silent.url).stream("demo/a").delete())
    connection = silent.next_request()
    connection.sendall(EMPTY)
    deleting.result(GUARD_SECONDS)

    def is_closed():
        gc.collect()
        return select.select([connection], [], [], 0)[0]

    # aiohttp would end the idle connection after 15 seconds, and warn about the session.
    eventually("the end of the connection", GUARD_SECONDS, is_closed)
    assert caplog.records == []


def run_program(program):
    command = [sys.executable, "-X", "dev", "-c", program]
    process = subprocess.run(command, capture_output=True, text=True, timeout=GUARD_SECONDS)
    assert (process.returncode, without_delays(process.stderr)) == (0, "")


def test_a_client_needs_no_httpx_and_can_be_left_open(server, name):
    run_program(f"""
import sys
sys.modules["httpx"] = None
from headwater_client import *
import headwater_client.ai, headwater_client.testing
client = Headwater({server.url!r}, {server.token!r})
stream = client.stream("demo/{name}")
stream.create()
stream.publish_snapshot(stream.append(1).offset, b"state")
# The server redirects this request.
assert client.request("GET", "/demo/{name}/snapshot").body == b"state"
""")


def test_a_first_import_inside_a_cassette_leaves_later_clients_working(server, tmp_path):
    run_program(f"""
import warnings
warnings.simplefilter("ignore", DeprecationWarning)
import vcr
with vcr.use_cassette({str(tmp_path / "cassette.yaml")!r}):
    from headwater_client import Headwater
with Headwater({server.url!r}, {server.token!r}, retry_for=0) as client:
    assert client.request("GET", "/-/me").status == 200
""")

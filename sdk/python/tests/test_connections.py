"""The blocking client's own connections, against a server that sends given bytes."""

import gzip
import socket
import subprocess
import sys
from contextlib import closing
from functools import partial

import pytest
from headwater_client import Headwater, HeadwaterError
from headwater_client._blocking.connection import Incoming, _StrictResponse, network_errors
from support import GUARD_SECONDS

OK = b"HTTP/1.1 200 OK\r\nStream-Next-Offset: 12\r\n"
EMPTY = b"HTTP/1.1 204 No Content\r\nStream-Next-Offset: 12\r\n\r\n"
TEXT = b"0123456789abcdef"
ZIPPED = gzip.compress(TEXT)
ZIPPED_HEAD = OK + b"Content-Encoding: gzip\r\n\r\n"
WHOLE = {
    "length": OK + b"Content-Length: 16\r\n\r\n" + TEXT,
    "chunks": OK + b"Transfer-Encoding: chunked\r\n\r\n010\r\n" + TEXT + b"\r\n0\r\n\r\n",
    "gzip until the end": ZIPPED_HEAD + ZIPPED,
    "early hints": b"HTTP/1.1 103 Hints\r\n\r\n" + OK + b"Content-Length: 16\r\n\r\n" + TEXT,
}
each_response = pytest.mark.parametrize("response", WHOLE.values(), ids=WHOLE)


@pytest.fixture
def client(silent, lasting_connections):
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


def read_in_chunks(response):
    """As for a bootstrap or for events."""
    reader, writer = socket.socketpair()
    with reader, writer:
        writer.sendall(response)
        writer.close()
        opened = _StrictResponse(reader)
        with closing(opened), network_errors():
            opened.begin()
            return b"".join(iter(Incoming(opened).next_chunk, b""))


@each_response
def test_a_response_is_whole_or_an_error(client, answer, response):
    def read_at_once(sent):
        return answer(lambda: client.request("GET", "/demo/a"), sent).body

    for read in [read_at_once, read_in_chunks]:
        assert read(response) == TEXT
        # Without a length, a header alone is a response without a body.
        for part in {response[:length] for length in range(len(response))} - {ZIPPED_HEAD}:
            with pytest.raises(HeadwaterError, match="no complete answer"):
                read(part)


@pytest.mark.parametrize(
    ("header", "cause"),
    [
        (b"Content-Length: 5, 5", "length"),
        (b"Transfer-Encoding: gzip, chunked", "length"),
        (b"Content-Encoding: br", "only gzip, not br"),
    ],
)
def test_a_body_that_the_client_cannot_read_is_an_error(client, answer, header, cause):
    with pytest.raises(HeadwaterError, match=cause):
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
    response = OK + b"Content-Encoding: gzip\r\nContent-Length: 9\r\nVary: a\r\nvary: b \r\n\r\n"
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


def test_plain_http_needs_no_import_of_httpx(server):
    program = f"""
import sys
from headwater_client import Headwater
Headwater({server.url!r}, {server.token!r}).request("GET", "/-/me")
assert "httpx" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=GUARD_SECONDS)

"""A server that tests can kill, and a stream on each surface."""

import asyncio
import inspect
import socket
import ssl
import subprocess
import sys
import textwrap
import uuid
from concurrent.futures import ThreadPoolExecutor

import certifi
import httpx
import pytest
from headwater_client import AsyncHeadwater, Headwater
from headwater_client._blocking.threads import is_on_loop
from headwater_client._blocking.with_httpx import BlockingHttpxTransport
from headwater_client._http.with_aiohttp import AiohttpTransport
from server import Server
from support import GUARD_SECONDS, Route, Silent

ROOT_KEY = "a-root-key-that-only-tests-have-0123456789"


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    """Runs `async` tests, and closes their `async_client`. Errors in callbacks fail them."""
    test = pyfuncitem.obj
    if not inspect.iscoroutinefunction(test):
        return None
    arguments = {name: pyfuncitem.funcargs[name] for name in inspect.signature(test).parameters}
    unhandled = []

    async def run():
        asyncio.get_running_loop().set_exception_handler(lambda _, event: unhandled.append(event))
        try:
            await asyncio.wait_for(test(**arguments), 5 * GUARD_SECONDS)
        finally:
            if client := pyfuncitem.funcargs.get("async_client"):
                await client.close()

    asyncio.run(run())
    assert unhandled == []
    return True


@pytest.fixture(scope="session", autouse=True)
def one_trusted_certificate(tmp_path_factory):
    """The tests reach only loopback, and each new client would parse all public authorities."""
    file = tmp_path_factory.mktemp("trust") / "first.pem"
    first, footer, _ = certifi.contents().partition(ssl.PEM_FOOTER)
    file.write_text(first + footer)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SSL_CERT_FILE", str(file))
        yield


@pytest.fixture(scope="session")
def server(tmp_path_factory):
    flags = ["--auth", "--read-page-size", "64KiB", "--long-poll-timeout", "300ms"]
    flags += ["--sse-keep-alive", "1s", "--webhook-loopback"]
    # A bound socket keeps other programs from getting the port while the server is down.
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        server = Server(
            tmp_path_factory.mktemp("server") / "data",
            *flags,
            port=reserved.getsockname()[1],
            environment={"HEADWATER_ROOT_KEY": ROOT_KEY},
        )
        server.url, server.token = f"http://127.0.0.1:{server.port}", ROOT_KEY
        yield server
        server.kill()


@pytest.fixture
def client(server):
    with Headwater(server.url, server.token) as client:
        yield client


@pytest.fixture
def async_client(server):
    return AsyncHeadwater(server.url, server.token)


@pytest.fixture
def name():
    return uuid.uuid4().hex


@pytest.fixture
def program(server, name):
    """Starts Python code that has `client` and `stream`."""
    started = []

    def start(code):
        setup = f"""
            from headwater_client import *
            client = Headwater({server.url!r}, {server.token!r})
            stream = client.stream("demo/{name}")
        """
        command = [sys.executable, "-c", textwrap.dedent(setup) + textwrap.dedent(code)]
        started.append(subprocess.Popen(command, stderr=subprocess.PIPE, text=True))
        return started[-1]

    yield start
    for process in started:
        process.kill()
        process.communicate()


@pytest.fixture
def long_grace(monkeypatch):
    """The last writes and the cleanup of a cancelled operation outlast a stall of the machine."""
    for module in [
        "_answers.answer",
        "_blocking.runtime",
        "_runs.attempt",
        "_subscriptions.pool_turn",
        "_subscriptions.wakes",
        "_write.outbox",
    ]:
        monkeypatch.setattr(f"headwater_client.{module}.GRACE_SECONDS", GUARD_SECONDS)


@pytest.fixture
def silent():
    with Silent() as silent:
        yield silent


@pytest.fixture
def pool():
    with ThreadPoolExecutor() as pool:
        yield pool


@pytest.fixture
def send_with(monkeypatch):
    """Has all blocking clients send through httpx, with a function as its `handle_request`."""

    def in_blocking_clients(replacement):
        usual = getattr(AiohttpTransport, replacement.__name__)

        def choose(self, request):
            return replacement(request) if is_on_loop() else usual(self, request)

        return choose

    def install(handle):
        transport = BlockingHttpxTransport(http)
        monkeypatch.setattr(AiohttpTransport, "send", in_blocking_clients(transport.send))
        monkeypatch.setattr(AiohttpTransport, "open", in_blocking_clients(transport.open))
        monkeypatch.setattr(httpx.HTTPTransport, "handle_request", handle)

    with httpx.Client(limits=httpx.Limits(max_connections=None)) as http:
        yield install


@pytest.fixture
def route(send_with):
    route = Route(httpx.HTTPTransport.handle_request)
    send_with(lambda *call: route.handle(*call))
    return route


@pytest.fixture(params=["demo", "ds/demo", "/v1/stream/a"])
def path(request):
    return f"{request.param}/{uuid.uuid4().hex} ü?#%41;+"


@pytest.fixture
def stream(client, path):
    stream = client.stream(path)
    stream.create()
    return stream

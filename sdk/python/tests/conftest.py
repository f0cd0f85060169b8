"""A server that tests can kill, and a stream on each surface."""

import socket
import uuid

import pytest
from headwater_client import Headwater
from server import Server

ROOT_KEY = "a-root-key-that-only-tests-have-0123456789"


@pytest.fixture(scope="session")
def server(tmp_path_factory):
    flags = ["--auth", "--read-page-size", "64KiB", "--long-poll-timeout", "300ms"]
    flags += ["--sse-keep-alive", "1s"]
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


@pytest.fixture(params=["demo", "ds/demo", "/v1/stream/a"])
def path(request):
    return f"{request.param}/{uuid.uuid4().hex} ü?#%41;+"


@pytest.fixture
def stream(client, path):
    stream = client.stream(path)
    stream.create()
    return stream

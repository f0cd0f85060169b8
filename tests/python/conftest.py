"""Where the server is: HEADWATER_URL names a running one, HEADWATER_BINARY one to start here."""

import os
import sys
import tempfile
import uuid

import httpx
import pytest

from tests.support.server import Server

BUCKET = "python-client"


@pytest.fixture(scope="session")
def server():
    """Base URL of the server, without a trailing slash."""
    url = os.environ.get("HEADWATER_URL")
    if url:
        yield url.rstrip("/")
        return
    if not os.environ.get("HEADWATER_BINARY"):
        pytest.exit("set HEADWATER_URL or HEADWATER_BINARY", returncode=2)
    with tempfile.TemporaryDirectory(prefix="headwater-test-") as folder:
        started = Server(f"{folder}/data", "--long-poll-timeout", "500ms")
        try:
            yield f"http://127.0.0.1:{started.port}"
            assert started.stop() == 0, "SIGTERM ends the server with exit code 0"
        finally:
            started.kill()
            # pytest shows it if the server has not stopped cleanly.
            print(started.log(), file=sys.stderr)


@pytest.fixture(scope="session")
def bucket(server):
    """A bucket that the tests share; a running server may have it from an earlier run."""
    answer = httpx.put(f"{server}/{BUCKET}")
    assert answer.status_code in (201, 409), answer.text
    return BUCKET


@pytest.fixture(params=["/v1/stream/python", "/ds/{}", "/{}"], ids=["base", "ds", "root"])
def url(server, bucket, request):
    """URL of a stream that does not exist yet, on each of the three surfaces."""
    return f"{server}{request.param.format(bucket)}/{uuid.uuid4()}"

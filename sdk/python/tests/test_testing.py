"""The server for an application's tests. tests/packages runs the code of its guide."""

import subprocess
import sys
import tempfile
from urllib.parse import urlsplit

import pytest
from headwater_client import Headwater, HeadwaterError
from headwater_client.testing import TemporaryServer
from server import BINARY, eventually, listens
from support import GUARD_SECONDS
from test_stream import messages

KILLED_RUN = """
import os, sys
from headwater_client.testing import TemporaryServer
server = TemporaryServer(binary=sys.argv[1])
server.start()
print(server.url, flush=True)
os.kill(os.getpid(), 9)
"""


@pytest.fixture(autouse=True)
def leaves_no_files(tmp_path, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr(tempfile, "tempdir", None)
    yield
    eventually("the data is deleted", GUARD_SECONDS, lambda: not any(tmp_path.iterdir()))


def test_a_server_ignores_the_machines_settings_and_keeps_its_data_until_closed(monkeypatch):
    monkeypatch.setenv("HEADWATER_MUST_EXIST", "true")
    with TemporaryServer(auth=True, binary=BINARY) as server:
        stream = server.new_bucket().stream("a")
        stream.create()
        stream.append(1)
        server.kill()
        server.start()
        assert messages(stream.read()) == [1]
        assert list(server.new_bucket().list()) == []
        with Headwater(server.url) as anonymous, pytest.raises(HeadwaterError) as refusal:
            anonymous.bucket("demo").create()
        assert refusal.value.status == 401
    assert not listens(urlsplit(server.url).port)
    with pytest.raises(RuntimeError, match="closed"):
        server.start()


def test_a_failed_start_says_why(monkeypatch):
    with pytest.raises(RuntimeError, match="--no-such-flag"):
        TemporaryServer(args=["--no-such-flag"], binary=BINARY)
    monkeypatch.setenv("PATH", "/missing")
    with pytest.raises(FileNotFoundError, match="install its wheel"):
        TemporaryServer()


def test_the_server_ends_with_a_killed_test_run():
    command = [sys.executable, "-c", KILLED_RUN, BINARY]
    run = subprocess.run(command, capture_output=True, text=True, timeout=GUARD_SECONDS)
    assert run.returncode == -9, run.stderr
    port = urlsplit(run.stdout.strip()).port
    eventually("the server ends", GUARD_SECONDS, lambda: not listens(port))

"""The installed package on each runtime that the README names. The programs are in runtimes/."""

import subprocess
import sys
from pathlib import Path

import pytest
from support import GUARD_SECONDS, without_delays
from test_stream import messages

PROGRAMS = [
    "threads",
    "asyncio",
    "fork",
    "fork gevent",
    "fork gevent-in-worker",
    "greenlets gevent",
    "greenlets gevent late",
    "greenlets eventlet",
    "greenlets eventlet late",
]


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
@pytest.mark.parametrize("program", PROGRAMS)
def test_a_program_runs_and_its_queued_messages_are_stored(server, client, name, program, host):
    stream = client.stream(f"demo/{name}")
    stream.create()
    runtime, *options = program.split()
    file = Path(__file__).parent / f"runtimes/with_{runtime}.py"
    url = server.url.replace("127.0.0.1", host)
    command = [sys.executable, file, url, server.token, f"demo/{name}", *options]
    process = subprocess.run(command, capture_output=True, text=True, timeout=GUARD_SECONDS)
    assert (process.returncode, without_delays(process.stderr)) == (0, "")
    assert messages(stream.read()) == list(range(100))

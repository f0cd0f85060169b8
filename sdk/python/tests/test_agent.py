"""The Python code of the guide for agents, which is also `examples/agent`."""

import itertools
import json
import os
import re
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from types import ModuleType

import httpx
import pytest
from headwater_client import Headwater, HeadwaterError
from support import GUARD_SECONDS
from test_stream import messages, refused

ROOT = Path(__file__).parents[3]
GUIDE = (ROOT / "docs/guides/agents.md").read_text()
AGENT, WATCH = re.findall(r"^```python\n(.*?)^```$", GUIDE, re.M | re.S)
RUN, FOLLOW, STOP = re.findall(r"^python (.*)", GUIDE, re.M)

# So much text makes a snapshot due.
LONG = 8 << 10
STEPS = ["a" * LONG, "b" * 2 * LONG]

# The model prints the number of its step, and then waits for the result on its input.
GATED_AGENT = """
import agent
agent.take_step = lambda steps: input(f"{len(steps)}\\n") or None
agent.main("session-1")
"""


@pytest.fixture
def start(server, name, tmp_path):
    """Starts Python in a folder with the guide's files, and with a key of the guide's actions."""
    (tmp_path / "agent.py").write_text(AGENT.replace("time.sleep(3)", "time.sleep(0)"))
    (tmp_path / "watch.py").write_text(WATCH)
    with Headwater(server.url, server.token) as client:
        key = client.create_key(["demo:create,read,append,publish"])
    environment = os.environ | {"STREAM_URL": server.url, "STREAM_KEY": key.token}
    pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
    processes = []

    def start(*words):
        command = [sys.executable, *(word.replace("session-1", name) for word in words)]
        options = {"cwd": tmp_path, "env": environment, "text": True, "bufsize": 1}
        processes.append(subprocess.Popen(command, **options, **pipes))
        return processes[-1]

    yield start
    for process in processes:
        with process:
            process.kill()


@pytest.fixture
def agent(monkeypatch):
    """The agent as a module, with two quick steps and a snapshot behind each."""
    module = ModuleType("agent")
    monkeypatch.setitem(sys.modules, "agent", module)
    exec(AGENT, vars(module))
    module.take_step = lambda steps: STEPS[len(steps)] if len(steps) < 2 else None
    return module


def finish_step(process, number, padding=""):
    assert process.stdout.readline() == f"{number}\n"
    process.stdin.write(f"result-{number}{padding}\n")


def output_of(process, given=None):
    output, errors = process.communicate(given, GUARD_SECONDS)
    return (output + errors).splitlines()


def steps_in(events):
    return [event["result"] for event in events if event["type"] == "step"]


def test_the_example_is_the_code_of_the_guide():
    assert (ROOT / "examples/agent/agent.py").read_text() == AGENT
    assert (ROOT / "examples/agent/watch.py").read_text() == WATCH


def test_the_agent_runs_to_its_end_and_a_second_start_takes_no_step(start, client, name):
    assert output_of(start(*RUN.split())) == ["done"]
    session = client.bucket("demo").stream(name)
    session.set_attrs({"title": "Renamed"})
    assert output_of(start(*RUN.split())) == ["done"]
    steps = steps_in(messages(session.read()))
    assert len(steps) == 6
    assert output_of(start(*FOLLOW.split())) == [f"done {steps}"]


def test_the_agent_is_killed_resumed_fenced_and_stopped(start, client, name):
    first = start("-c", GATED_AGENT)
    finish_step(first, 0, "x" * LONG)
    for number in range(1, 4):
        finish_step(first, number)
    assert first.stdout.readline() == "4\n"
    first.kill()
    session = client.bucket("demo").stream(name)
    session.retain(session.head().snapshot_offset)

    second = start("-c", GATED_AGENT)
    finish_step(second, 4)
    assert second.stdout.readline() == "5\n"
    third = start("-c", GATED_AGENT)
    assert third.stdout.readline() == "5\n"
    assert output_of(second, "too late\n") == ["a newer copy of the agent has taken over"]

    watcher = start(*STOP.split())
    steps = ["result-0" + "x" * LONG, *(f"result-{number}" for number in range(1, 6))]
    assert watcher.stdout.readline() == f"running {steps[:5]}\n"
    assert output_of(third, "result-5\n") == ["stopped"]
    assert output_of(watcher)[-1] == f"stopped {steps}"


class Faults(httpx.BaseTransport):
    """Another writer appends "stop" before one request, and the agent dies before another."""

    def __init__(self, transport, session, stop_at, dies_at):
        self.requests = 0
        self._transport = transport
        self._session = session
        self._stop_at = stop_at
        self._dies_at = dies_at

    def handle_request(self, request):
        self.requests += 1
        if self.requests == self._stop_at:
            self._session.append({"type": "stop"})
        if self.requests >= self._dies_at:
            raise httpx.ConnectError("the agent is dead")
        return self._transport.handle_request(request)


def test_no_snapshot_hides_a_stop_wherever_it_lands_and_the_agent_dies(server, client, agent):
    names = (f"demo/stopped-{number}" for number in itertools.count())

    def run_with(transport, stop_at, dies_at):
        session = client.stream(path := next(names))
        session.create()
        faults = Faults(transport, session, stop_at, dies_at)
        http = httpx.Client(transport=faults)
        dying = Headwater(server.url, server.token, http=http, retry_for=0)
        with dying, suppress(HeadwaterError):
            agent.run(dying.stream(path))
        return session, faults.requests

    with httpx.HTTPTransport() as transport:
        _, requests = run_with(transport, None, sys.maxsize)
        assert requests >= 7
        for stop_at, dies_at in itertools.combinations_with_replacement(range(1, requests + 1), 2):
            session, _ = run_with(transport, stop_at, dies_at)
            before = steps_in(messages(session.read()))
            state = agent.run(session)
            assert state.must_stop, (stop_at, dies_at)
            assert state.steps == before == STEPS[: len(before)]


def test_the_agent_does_not_continue_in_a_stream_that_was_created_again(server, name, agent):
    def replace_session(_):
        session.delete()
        session.create()
        return "a step of the old session"

    agent.take_step = replace_session
    with Headwater(server.url, server.token) as client:
        session = client.bucket("demo").stream(name)
        session.create()
        with refused("STREAM_REPLACED"):
            agent.run(session.with_incarnation())
        assert messages(session.read()) == []


def test_a_snapshot_at_the_offset_of_a_writer_leaves_a_later_stop_visible(stream):
    with stream.writer() as writer:
        writer.append("plan")
        writer.append("edit")
    stream.append("stop")
    stream.with_incarnation(writer.incarnation).publish_snapshot(writer.offset, b'["plan","edit"]')
    with stream.bootstrap() as start:
        assert (json.loads(start.snapshot), list(start.messages)) == (["plan", "edit"], ["stop"])

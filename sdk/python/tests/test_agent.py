"""Races of the handler in `examples/agent`. `tests/docs` runs the whole program in a pool."""

import itertools
import json
import sys
from contextlib import suppress
from pathlib import Path
from types import ModuleType, SimpleNamespace

import httpx
import pytest
from headwater_client import AsyncHeadwater, HeadwaterError
from test_stream import messages

EXAMPLE = Path(__file__).parents[3] / "examples/agent/agent.py"
RUNNING, STOPPED, DONE = ({"type": "status", "status": it} for it in ("running", "stopped", "done"))

# So much text makes a snapshot due.
LONG = 8 << 10
STEPS = [{"type": "step", "result": text} for text in ("a" * LONG, "b" * 2 * LONG)]


@pytest.fixture
def agent(monkeypatch):
    """The agent as a module, with two quick steps and a snapshot after each."""

    async def take_step(state):
        return [*STEPS, DONE][len(state.steps)]

    module = ModuleType("agent")
    monkeypatch.setitem(sys.modules, "agent", module)
    exec(EXAMPLE.read_text(), vars(module))
    module.take_step = take_step
    return module


async def run_without_lease(agent, client, name):
    sessions = client.bucket("demo").states(agent.SESSION, snapshots=True)
    agent.sessions = lambda id: SimpleNamespace(with_lease=lambda _: sessions(id))
    await agent.run(f"inbox.{name}", SimpleNamespace(lease=None))


def start_session(client, name):
    session = client.bucket("demo").stream(f"session.{name}")
    session.create()
    session.append(RUNNING)
    return session


class Faults(httpx.AsyncBaseTransport):
    """Another writer stops the session before one request, and the agent dies before another."""

    def __init__(self, transport, session, stop_at, dies_at):
        self.requests = 0
        self._transport = transport
        self._session = session
        self._stop_at = stop_at
        self._dies_at = dies_at

    async def handle_async_request(self, request):
        self.requests += 1
        if self.requests == self._stop_at:
            self._session.append(STOPPED)
        if self.requests >= self._dies_at:
            raise httpx.ConnectError("the agent is dead")
        return await self._transport.handle_async_request(request)


async def test_no_snapshot_hides_a_stop_wherever_it_lands_and_the_agent_dies(
    server, client, async_client, agent
):
    async def run_with(transport, stop_at, dies_at):
        session = start_session(client, name := f"{stop_at}-{dies_at}")
        faults = Faults(transport, session, stop_at, dies_at)
        http = httpx.AsyncClient(transport=faults)
        async with AsyncHeadwater(server.url, server.token, http=http, retry_for=0) as dying:
            with suppress(HeadwaterError):
                await run_without_lease(agent, dying, name)
        await run_without_lease(agent, async_client, name)
        return messages(session.read()), faults.requests

    async with httpx.AsyncHTTPTransport() as transport:
        events, requests = await run_with(transport, None, sys.maxsize)
        assert events == [RUNNING, *STEPS, DONE]
        assert requests >= 6
        for stop_at, dies_at in itertools.combinations_with_replacement(range(1, requests + 1), 2):
            (*before, last), _ = await run_with(transport, stop_at, dies_at)
            assert (before, last) == (events[: len(before)], STOPPED), (stop_at, dies_at)


async def test_a_step_is_not_stored_in_a_session_that_was_created_again(
    client, async_client, name, agent
):
    async def replace_session(state):
        if not state.steps:
            return DONE
        session.delete()
        start_session(client, name)
        return STEPS[1]

    agent.take_step = replace_session
    session = start_session(client, name)
    session.append(STEPS[0])
    await run_without_lease(agent, async_client, name)
    assert messages(session.read()) == [RUNNING, DONE]


def test_a_snapshot_at_the_offset_of_a_writer_leaves_a_later_stop_visible(stream):
    with stream.writer() as writer:
        writer.append("plan")
        writer.append("edit")
    stream.append("stop")
    stream.with_incarnation(writer.incarnation).publish_snapshot(writer.offset, b'["plan","edit"]')
    with stream.bootstrap() as start:
        assert (json.loads(start.snapshot), list(start.messages)) == (["plan", "edit"], ["stop"])

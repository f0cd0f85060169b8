"""The code of the guide for Pydantic AI, with the real library."""

import asyncio
import json
import re
import sys
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest
from fastapi import HTTPException
from fastapi.testclient import TestClient
from headwater_client.ai import repair_messages
from pydantic_ai.models.function import FunctionModel
from support import GUARD_SECONDS
from test_stream import messages

GUIDE = Path(__file__).parents[3] / "docs/guides/ai-answers.md"
REPAIRS = Path(__file__).parents[2] / "typescript/tests/chat-repairs.json"
QUESTION = {"id": "1", "role": "user", "parts": [{"type": "text", "text": "Where is order 7?"}]}


async def authorize(request, chat_id):
    if chat_id == "foreign":
        raise HTTPException(403)


@pytest.fixture
def backend(server, monkeypatch):
    for name, value in {
        "MODEL": "test",
        "STREAM_URL": server.url,
        "STREAM_KEY": server.token,
    }.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setitem(sys.modules, "auth", SimpleNamespace(authorize=authorize))
    (code,) = re.findall(r"^```python\n(.*?)^```$", GUIDE.read_text(), re.M | re.S)
    exec(code, names := {})
    return names


@pytest.fixture
def browser(backend):
    with TestClient(backend["app"]) as browser:
        yield browser


@pytest.fixture
def ask(browser, client, name):
    """Returns the stream of the answer."""

    def ask(*later):
        response = browser.post("/api/chat", json={"id": name, "messages": [QUESTION, *later]})
        return client.stream(f"demo/answer-{name}.{response.json()['answer']['id']}")

    return ask


def chunks(events):
    return [event["chunk"] for event in events if event["type"] == "chunk"]


def test_a_run_with_a_tool_call_is_stored_as_chunks_of_the_ai_sdk(ask, browser, name):
    events = messages(ask().follow())
    by_type = {chunk["type"]: chunk for chunk in chunks(events)}
    assert by_type["start"]["messageId"]
    assert by_type["tool-input-available"]["toolName"] == "order_status"
    assert by_type["tool-output-available"]["output"] == "shipped"
    assert "shipped" in "".join(chunk.get("delta", "") for chunk in chunks(events))
    assert (chunks(events)[-1]["type"], events[-1]["reason"]) == ("finish", "complete")
    assert browser.get("/api/chat", params={"id": name}).json()["answer"]["closed"]


@pytest.mark.parametrize("method", ["POST", "GET", "PATCH", "DELETE"])
def test_each_route_refuses_the_chat_of_another_user(browser, method):
    body = {"id": "foreign", "messages": [QUESTION]}
    assert browser.request(method, "/api/chat?id=foreign", json=body).status_code == 403


def test_a_chat_that_is_too_large_gets_413_with_its_cause(browser, name):
    question = QUESTION | {"parts": [{"type": "text", "text": "x" * 2**25}]}
    response = browser.post("/api/chat", json={"id": name, "messages": [question]})
    assert response.status_code == 413
    assert response.text.startswith("The chat is too large. BODY_TOO_LARGE")


def test_a_stop_cancels_the_model(backend, ask, browser, name):
    started, ended = threading.Event(), threading.Event()

    async def think(*_):
        try:
            yield "Let me see"
            started.set()
            await asyncio.Event().wait()
        finally:
            ended.set()

    backend["agent"].model = FunctionModel(stream_function=think)
    answer = ask()
    assert started.wait(GUARD_SECONDS)
    assert browser.delete("/api/chat", params={"id": name}).status_code == 204
    assert messages(answer.follow())[-1]["reason"] == "stopped"
    assert ended.wait(GUARD_SECONDS)


def test_an_exception_of_the_model_is_stored_as_an_error_chunk(backend, ask):
    async def fail(*_):
        yield "Let me see"
        raise RuntimeError("overloaded")

    backend["agent"].model = FunctionModel(stream_function=fail)
    assert {"type": "error", "errorText": "overloaded"} in chunks(messages(ask().follow()))


@pytest.fixture
def payments(backend):
    """The runs of a tool that needs approval and never ends. The model only answers."""
    runs = []

    @backend["agent"].tool_plain(requires_approval=True)
    async def pay() -> None:
        runs.append(1)
        started.set()
        await asyncio.Event().wait()

    async def answer(*_):
        yield "answered"

    started = threading.Event()
    backend["agent"].model = FunctionModel(stream_function=answer)
    return runs, started


def text_of(answer):
    stored = chunks(messages(answer.follow()))
    return "".join(chunk.get("delta", chunk.get("errorText", "")) for chunk in stored)


@pytest.mark.parametrize("example", json.loads(REPAIRS.read_text()), ids=lambda it: it["name"])
def test_a_question_gets_an_answer_after_a_stop_in_any_part(ask, payments, example):
    stopped = {"id": "a", "role": "assistant", "parts": example["parts"]}
    question = QUESTION | {"id": "2"}
    expected = [stopped | {"parts": example["repaired"]}] if example["repaired"] else []
    assert repair_messages([stopped, question]) == [*expected, question]
    runs, _ = payments
    assert (text_of(ask(stopped, question)), runs) == ("answered", [])


def test_an_approved_tool_that_is_stopped_runs_once(backend, ask, browser, name, payments):
    runs, started = payments
    call = {"type": "tool-pay", "toolCallId": "1", "input": {}, "state": "approval-responded"}
    parts = [call | {"approval": {"id": "a", "approved": True}}]
    ask({"id": "a", "role": "assistant", "parts": parts})
    assert started.wait(GUARD_SECONDS)
    browser.delete("/api/chat", params={"id": name})
    _, stopped = browser.portal.call(backend["chats"].load, name)
    assert (text_of(ask(stopped, QUESTION | {"id": "2"})), runs) == ("answered", [1])

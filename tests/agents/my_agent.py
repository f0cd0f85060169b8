"""A scripted model for the guide's backend. Its answers list all questions of the thread.

`find X` first calls a tool that waits for a file. `ship X` has three steps that a test can hold up:
`call`, `tool` and `answer`.
"""

import asyncio
import json
import sqlite3
from collections import Counter
from contextlib import aclosing
from functools import partial
from typing import Annotated
from uuid import uuid4

from gate import look_up, step
from langchain.tools import InjectedToolCallId
from langchain_core.language_models.chat_models import BaseChatModel, agenerate_from_stream
from langchain_core.messages import AIMessageChunk
from langchain_core.outputs import ChatGenerationChunk
from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.sqlite.aio import AsyncSqliteSaver

# On a busy machine, a process can hold the database's lock for longer than the usual 5 seconds.
sqlite3.connect = partial(sqlite3.connect, timeout=120)
# The checkpoints of each thread that are being saved.
unsaved = Counter()
save = AsyncSqliteSaver.aput


async def save_slowly(self, config, *rest):
    """Shows whether a step begins before the last one is saved."""
    thread_id = config["configurable"]["thread_id"]
    unsaved[thread_id] += 1
    try:
        await asyncio.sleep(0.02)
        return await save(self, config, *rest)
    finally:
        unsaved[thread_id] -= 1


AsyncSqliteSaver.aput = save_slowly


async def ship(question: str, key: Annotated[str, InjectedToolCallId], config: RunnableConfig):
    """Ships an order."""
    saving = unsaved[config["configurable"]["thread_id"]]
    async for _ in step(question, "tool", key=key, unsaved=saving):
        pass
    return "shipped"


def require_results(messages):
    """Like a provider, it wants the result of a tool directly after its call."""
    for message, following in zip(messages, [*messages[1:], None], strict=True):
        for call in getattr(message, "tool_calls", []):
            assert getattr(following, "tool_call_id", None) == call["id"], "a call has no result"


def call_chunk(**part):
    return AIMessageChunk("", tool_call_chunks=[{"index": 0, **part}])


async def chunks_for(messages):
    questions = [each.content for each in messages if each.type == "human"]
    question = questions[-1]
    assert question != "fail", "a secret of the provider"
    verb, _, order = question.partition(" ")
    if messages[-1].type == "human" and verb in ("find", "ship"):
        yield call_chunk(name="look_up" if verb == "find" else "ship", id=uuid4().hex, args="")
        async with aclosing(step(question, "call")) as marks:
            async for _ in marks:
                yield call_chunk(args=" ")
        arguments = {"order": order} if verb == "find" else {"question": question}
        yield call_chunk(args=json.dumps(arguments))
        return
    yield AIMessageChunk("You asked: ")
    async with aclosing(step(question, "answer")) as marks:
        async for mark in marks:
            yield AIMessageChunk(mark)
    yield AIMessageChunk(", ".join(questions))


class ScriptedModel(BaseChatModel):
    @property
    def _llm_type(self):
        return "scripted"

    def bind_tools(self, *_, **__):
        return self

    async def _astream(self, messages, *_, **__):
        require_results(messages)
        async with aclosing(chunks_for(messages)) as chunks:
            async for chunk in chunks:
                yield ChatGenerationChunk(message=chunk)

    async def _agenerate(self, messages, *_, **__):
        return await agenerate_from_stream(self._astream(messages))

    def _generate(self, *_, **__):
        raise NotImplementedError


model, tools = ScriptedModel(), [look_up, ship]

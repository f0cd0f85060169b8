"""Asks a scripted agent of the OpenAI Agents SDK twice, and prints why each run has ended."""

import asyncio
import os

from agents import Agent, Model, SQLiteSession, function_tool, set_tracing_disabled
from gate import look_up
from headwater_client import AsyncHeadwater, AsyncRunStore
from openai.types.responses import ResponseCompletedEvent
from openai_recipe import events

CALL = {"type": "function_call", "call_id": "1", "name": "look_up", "arguments": '{"order":"sdk"}'}
TEXT = {"type": "output_text", "text": "Hello.", "annotations": []}
ANSWER = {
    "type": "message",
    "id": "2",
    "role": "assistant",
    "status": "completed",
    "content": [TEXT],
}
RESPONSE = {
    "id": "3",
    "created_at": 0,
    "instructions": "secret",
    "model": "scripted",
    "object": "response",
    "parallel_tool_calls": False,
    "tool_choice": "auto",
    "tools": [],
}


class ScriptedModel(Model):
    async def get_response(self, *_, **__):
        raise NotImplementedError

    async def stream_response(self, _instructions, items, *_, **__):
        kinds = [item.get("type") for item in items]
        assert kinds.count("function_call") == kinds.count("function_call_output")
        response = RESPONSE | {"output": [CALL if items[-1].get("content") == "find" else ANSWER]}
        yield ResponseCompletedEvent(
            type="response.completed", sequence_number=0, response=response
        )


async def main():
    set_tracing_disabled(True)
    agent = Agent(name="support", model=ScriptedModel(), tools=[function_tool(look_up)])
    session = SQLiteSession("sdk")
    async with AsyncHeadwater(os.environ["STREAM_URL"], os.environ["STREAM_KEY"]) as client:
        runs = AsyncRunStore(client.bucket("demo"))
        run = await runs.start("sdk", events(agent, "find", session))
        print(await run.wait())
        print("tool cancelled:", os.path.exists("sdk.cancelled"))
        run = await runs.start("sdk", events(agent, "hello", session))
        print(await run.wait())


asyncio.run(main())

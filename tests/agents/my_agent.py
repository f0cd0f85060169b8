"""A scripted model for the guide's backend. `find X` calls the tool. Answers list all questions."""

import json
from pathlib import Path
from uuid import uuid4

from gate import look_up
from langchain_core.language_models.chat_models import BaseChatModel, generate_from_stream
from langchain_core.messages import AIMessageChunk
from langchain_core.outputs import ChatGenerationChunk


def require_results(messages):
    """Like a provider, it wants the result of a tool directly after its call."""
    for message, following in zip(messages, [*messages[1:], None], strict=True):
        for call in getattr(message, "tool_calls", []):
            assert getattr(following, "tool_call_id", None) == call["id"], "a call has no result"


def chunks_for(messages):
    questions = [each.content for each in messages if each.type == "human"]
    Path(f"{questions[-1]}.asked").touch()
    if messages[-1].type == "human" and questions[-1].startswith("find "):
        call = {"name": "look_up", "id": uuid4().hex, "args": "", "index": 0}
        arguments = {"args": json.dumps({"order": questions[-1].split()[1]}), "index": 0}
        return [AIMessageChunk("", tool_call_chunks=[part]) for part in (call, arguments)]
    return [AIMessageChunk("You asked: "), AIMessageChunk(", ".join(questions))]


class ScriptedModel(BaseChatModel):
    @property
    def _llm_type(self):
        return "scripted"

    def bind_tools(self, *_, **__):
        return self

    def _stream(self, messages, *_, **__):
        require_results(messages)
        return (ChatGenerationChunk(message=chunk) for chunk in chunks_for(messages))

    def _generate(self, messages, *_, **__):
        return generate_from_stream(self._stream(messages))


model, tools = ScriptedModel(), [look_up]

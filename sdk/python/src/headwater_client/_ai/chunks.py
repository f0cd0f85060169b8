"""Builds a message from the chunks of a UI message stream, as the AI SDK does."""

from collections.abc import Sequence
from copy import deepcopy
from typing import Any

from .changes import Json, without

# Chunks that are parts as they are.
WHOLE_PARTS = (
    "file",
    "reasoning-file",
    "source-url",
    "source-document",
    "custom",
    "steering-message",
)
TOOL_STATES = {
    "tool-input-start": "input-streaming",
    "tool-input-available": "input-available",
    "tool-input-error": "output-error",
    "tool-approval-request": "approval-requested",
    "tool-approval-response": "approval-responded",
    "tool-output-available": "output-available",
    "tool-output-error": "output-error",
    "tool-output-denied": "output-denied",
}
# The members that a tool's part takes from its chunks.
TOOL_MEMBERS = ("input", "output", "errorText", "title", "toolMetadata", "providerExecuted")
# Pydantic AI refuses a message with the further members that AI SDK 7 gives an approval or a step.
APPROVAL_MEMBERS = ("signature", "approved", "reason")


def part_key(chunk: Json) -> str | None:
    """The same for all chunks that build one part."""
    if "toolCallId" in chunk:
        return f"tool {chunk['toolCallId']}"
    if chunk.get("id") is None:
        return None
    kind = chunk["type"]
    is_text = kind.startswith(("text-", "reasoning-"))
    return f"{kind.partition('-')[0] if is_text else kind} {chunk['id']}"


def is_replaceable(chunk: Json) -> bool:
    """Whether the SDK expects a later chunk that takes this one's place in the message."""
    if chunk["type"].startswith("data-"):
        return chunk.get("id") is not None and not chunk.get("transient")
    return chunk["type"] == "tool-output-available" and bool(chunk.get("preliminary"))


def to_message(chunks: Sequence[Json], continued: Json | None = None) -> Json:
    """`continued` is the message that the chunks go on with. A partial tool input is omitted."""
    builder = _Builder(deepcopy(continued or {"id": "", "role": "assistant"}))
    for chunk in chunks:
        builder.add(chunk)
    return builder.finish()


class _Builder:
    def __init__(self, message: Json) -> None:
        self._message = message
        self._parts: list[Json] = message.setdefault("parts", [])
        self._texts: dict[tuple[str, Any], tuple[Json, list[str]]] = {}
        self._all_texts: list[tuple[Json, list[str]]] = []
        self._tools = {part["toolCallId"]: part for part in self._parts if "toolCallId" in part}
        self._calls_of_step: set[str] = set()
        self._data = {(part["type"], part["id"]): part for part in self._parts if "id" in part}

    def add(self, chunk: Json) -> None:
        kind = chunk["type"]
        if kind in WHOLE_PARTS:
            self._parts.append(chunk)
        elif kind.startswith(("text-", "reasoning-")):
            self._add_text(chunk)
        elif kind in TOOL_STATES:
            self._add_to_tool(chunk)
        elif kind == "start-step":
            self._parts.append({"type": "step-start"})
            self._calls_of_step.clear()
        elif kind == "reset-step":
            while self._parts and self._parts[-1]["type"] != "step-start":
                self._parts.pop()
            self._calls_of_step.clear()
        elif kind.startswith("data-") and not chunk.get("transient"):
            self._add_data(chunk)
        elif kind == "start" and chunk.get("messageId") is not None:
            self._message["id"] = chunk["messageId"]
        if chunk.get("messageMetadata") is not None:
            metadata = _merged(self._message.get("metadata"), chunk["messageMetadata"])
            self._message["metadata"] = metadata

    def finish(self) -> Json:
        for part, deltas in self._all_texts:
            part["text"] = "".join(deltas)
        while self._parts and self._parts[-1] == {"type": "step-start"}:
            self._parts.pop()
        return self._message

    def _add_text(self, chunk: Json) -> None:
        kind, _, step = chunk["type"].partition("-")
        key = (kind, chunk.get("id"))
        if step == "start" or key not in self._texts:
            part = {"type": kind, "state": "streaming"}
            if kind == "reasoning":
                part["id"] = chunk.get("id")
            self._parts.append(part)
            self._texts[key] = (part, [])
            self._all_texts.append(self._texts[key])
        part, deltas = self._texts[key]
        deltas.append(chunk.get("delta", ""))
        if chunk.get("providerMetadata") is not None:
            part["providerMetadata"] = chunk["providerMetadata"]
        if step == "end":
            part["state"] = "done"

    def _add_to_tool(self, chunk: Json) -> None:
        kind = chunk["type"]
        part = self._tool_of(chunk)
        if part is None:
            return
        part["state"] = TOOL_STATES[kind]
        part.pop("preliminary", None)
        part.update({name: chunk[name] for name in (*TOOL_MEMBERS, "preliminary") if name in chunk})
        if chunk.get("providerMetadata") is not None:
            phase = "result" if part["state"].startswith("output-") else "call"
            part[f"{phase}ProviderMetadata"] = chunk["providerMetadata"]
        if kind == "tool-input-error" and part["type"] != "dynamic-tool" and "input" in part:
            part["rawInput"] = part.pop("input")
        if kind.startswith("tool-approval-"):
            given = {name: chunk[name] for name in APPROVAL_MEMBERS if name in chunk}
            part["approval"] = part.get("approval", {}) | {"id": chunk.get("approvalId")} | given

    def _tool_of(self, chunk: Json) -> Json | None:
        """The id of a call may repeat in a later step."""
        call = chunk.get("toolCallId")
        if call is None:
            approvals = {part.get("approval", {}).get("id"): part for part in self._tools.values()}
            return approvals.get(chunk.get("approvalId"))
        if chunk["type"].startswith("tool-input-") and call not in self._calls_of_step:
            name = chunk.get("toolName")
            dynamic = {"type": "dynamic-tool", "toolName": name}
            part = dynamic if chunk.get("dynamic") else {"type": f"tool-{name}"}
            self._tools[call] = part | {"toolCallId": call}
            self._parts.append(self._tools[call])
            self._calls_of_step.add(call)
        return self._tools.get(call)

    def _add_data(self, chunk: Json) -> None:
        key = (chunk["type"], chunk.get("id"))
        if key in self._data:
            self._data[key]["data"] = chunk.get("data")
            return
        self._parts.append(without(chunk, "transient"))
        if chunk.get("id") is not None:
            self._data[key] = self._parts[-1]


def _merged(base: object, added: object) -> object:
    if not (isinstance(base, dict) and isinstance(added, dict)):
        return added
    return base | {name: _merged(base.get(name), value) for name, value in added.items()}

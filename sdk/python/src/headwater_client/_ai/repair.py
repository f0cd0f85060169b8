"""Makes a conversation with interrupted answers acceptable to a model, as `ai/repair.ts` does."""

from collections.abc import Sequence

from .changes import Json, without

INTERRUPTED = "The tool call was interrupted. It may or may not have taken effect."


def repair_messages(messages: Sequence[Json]) -> list[Json]:
    """The messages for the model's prompt. The argument is not changed.

    A stop or a crash can leave tool calls without a result and reasoning without an answer, which
    models refuse.
    """
    repaired = []
    for index, message in enumerate(messages):
        if message.get("role") != "assistant":
            repaired.append(message)
            continue
        is_continued = index == len(messages) - 1
        parts = [kept for part in message["parts"] if (kept := _repair(part, is_continued))]
        parts = _without_lone_reasoning(parts)
        if any(part["type"] != "step-start" for part in parts):
            repaired.append(message | {"parts": parts})
    return repaired


def _repair(part: Json, is_continued: bool) -> Json | None:
    if "toolCallId" in part:
        return _repair_tool_call(part, is_continued)
    if part.get("state") != "streaming":
        return part
    # The metadata can refer to an item that the provider has never completed.
    return without(part, "providerMetadata") if _is_content(part) else None


def _repair_tool_call(part: Json, is_continued: bool) -> Json | None:
    state = part.get("state", "")
    if state.startswith("output-") and not part.get("preliminary"):
        return part
    # This request is the one that brings the user's decision.
    if is_continued and state == "approval-responded":
        return part
    # The page may still be running this tool.
    if is_continued and state == "input-available":
        return None
    has_not_run = state in ("input-streaming", "approval-requested")
    # A provider accepts only its own results for its tools.
    if has_not_run or part.get("providerExecuted"):
        return None
    call = without(part, "output", "preliminary")
    if (call.get("approval") or {}).get("approved") is False:
        return call | {"state": "output-denied"}
    return call | {"state": "output-error", "errorText": INTERRUPTED}


def _without_lone_reasoning(parts: list[Json]) -> list[Json]:
    """Keeps reasoning only if its step goes on with content."""
    kept = []
    content_follows = False
    for part in reversed(parts):
        if part["type"] == "step-start":
            content_follows = False
        content_follows = content_follows or _is_content(part)
        if content_follows or not part["type"].startswith("reasoning"):
            kept.append(part)
    return kept[::-1]


def _is_content(part: Json) -> bool:
    if part["type"] == "text":
        return bool(part.get("text", "").strip())
    return part["type"] == "file" or "toolCallId" in part

"""What a page has changed in its messages, with the rules of the TypeScript package."""

from collections.abc import Sequence
from typing import Any

Json = dict[str, Any]

# The members of a tool's part that a result sets.
RESULT = ("toolCallId", "state", "output", "errorText", "approval")


def apply(messages: Sequence[Json], changes: Sequence[Json]) -> list[Json]:
    """The first result of a tool call stays. A change of a removed message has no effect."""
    changed = list(messages)
    for change in changes:
        index = index_of(changed, change["id"])
        if index is None:
            if change["type"] == "insert":
                before = index_of(changed, change["before"]) if "before" in change else None
                changed.insert(len(changed) if before is None else before, change["message"])
        elif change["type"] == "remove":
            del changed[index]
        elif change["type"] == "result":
            changed[index] = _with_result(changed[index], change["result"])
        elif change["type"] == "update":
            changed[index] = _with_members(changed[index], change["members"])
    return changed


def index_of(messages: Sequence[Json], message_id: object) -> int | None:
    ids = [message.get("id") for message in messages]
    return ids.index(message_id) if message_id in ids else None


def parts_of(message: Json) -> list[Json]:
    """The parts with content."""
    parts = message.get("parts")
    given = parts if isinstance(parts, list) else []
    return [part for part in given if isinstance(part, dict) and part.get("type") != "step-start"]


def new_results(before: Json, after: Json) -> list[Json]:
    earlier = _tool_parts(before)
    return [
        {
            "type": "result",
            "id": after.get("id"),
            "result": {name: part[name] for name in RESULT if name in part},
        }
        for call, part in _tool_parts(after).items()
        if _progress(part) > _progress(earlier.get(call, {}))
    ]


def state_of(message: Json) -> str:
    """How the answer in this message has ended."""
    metadata = message.get("metadata")
    return (
        str(metadata.get("answerState", "complete")) if isinstance(metadata, dict) else "complete"
    )


def with_state(message: Json, state: str) -> Json:
    """The state `complete` leaves no trace."""
    given = {} if message.get("metadata") is None else message["metadata"]
    if state_of(message) == state or not isinstance(given, dict):
        return message
    metadata = without(given, "answerState")
    if state != "complete":
        metadata["answerState"] = state
    return message | {"metadata": metadata} if metadata else without(message, "metadata")


def without(members: Json, *unwanted: str) -> Json:
    return {name: value for name, value in members.items() if name not in unwanted}


def _with_members(message: Json, members: Json) -> Json:
    """The page that made the update may lack results, and the state of the answer."""
    updated = message | members
    if updated.get("metadata") is None:
        updated = without(updated, "metadata")
    [with_results] = apply([updated], new_results(updated, message))
    return with_state(with_results, state_of(message))


def _with_result(message: Json, result: Json) -> Json:
    def is_open(part: Json) -> bool:
        is_call = "toolCallId" in part and part["toolCallId"] == result["toolCallId"]
        return is_call and _progress(part) < _progress(result)

    parts = [part | result if is_open(part) else part for part in message.get("parts") or []]
    return message | {"parts": parts}


def _tool_parts(message: Json) -> dict[str, Json]:
    return {str(part["toolCallId"]): part for part in parts_of(message) if "toolCallId" in part}


def _progress(part: Json) -> int:
    """0 while a tool call is open, 1 after the response to its approval, 2 with its output."""
    state = str(part.get("state"))
    return 2 if state.startswith("output-") else int(state == "approval-responded")


def is_change(change: object) -> bool:
    """Checks the body of a request, since a malformed change would keep its chat from loading."""
    match change:
        case {"type": "remove", "id": str()}:
            return True
        case {"type": "insert", "id": str(name), "message": {"id": str(own), "parts": parts}}:
            return own == name and _are_parts(parts)
        case {"type": "result", "id": str(), "result": {"toolCallId": _, "state": str()}}:
            return True
        case {"type": "update", "id": str(), "members": dict(members)}:
            return "id" not in members and _are_parts(members.get("parts", []))
    return False


def _are_parts(parts: object) -> bool:
    return isinstance(parts, list) and all(
        isinstance(part, dict) and ("toolCallId" not in part or isinstance(part.get("state"), str))
        for part in parts
    )

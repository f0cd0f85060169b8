"""What the stream of an answer holds, and the messages that it stands for."""

from collections.abc import Sequence
from dataclasses import dataclass

from .changes import Json, apply, parts_of, with_state
from .chunks import to_message


@dataclass
class StoredChat:
    """A chat, with as much of its current answer as is stored."""

    # The conversation up to the question, and with the answer. Neither has the changes.
    asked: list[Json]
    original: list[Json]
    # What pages have changed since the question.
    changes: list[Json]
    has_answer: bool = True
    # None while the answer runs.
    state: str | None = None
    # The incarnation in which the answer was read.
    incarnation: str | None = None

    def __post_init__(self) -> None:
        self.messages = apply(self.original, self.changes)


def to_stored_chat(events: Sequence[Json], later: Sequence[Json]) -> StoredChat:
    """`events` are those of the current answer, and `later` the changes since its end."""
    changes = [*(change for event in events for change in event.get("changes", [])), *later]
    if not events or events[0]["type"] != "start":
        return StoredChat([], [], changes, has_answer=False)
    asked = with_last_state(events[0]["messages"], "complete")
    chunks = [event["chunk"] for event in events if event["type"] == "chunk"]
    continued = continued_message(asked)
    last = to_message(chunks, continued)
    earlier = asked[:-1] if continued else asked
    # Models refuse a conversation with an empty message.
    original = [*earlier, last] if last["parts"] else earlier
    state = _state_of(events[-1]["reason"], chunks) if events[-1]["type"] == "end" else None
    if state and events[0].get("version"):
        original = with_last_state(original, state)
    return StoredChat(asked, original, changes, state=state)


def continued_message(messages: Sequence[Json]) -> Json | None:
    """After tool results or approvals from the page, the model goes on with its last message."""
    return messages[-1] if messages and messages[-1].get("role") == "assistant" else None


def request_key(messages: Sequence[Json]) -> str:
    """Names a request by its last message, as the transport does."""
    if continued := continued_message(messages):
        return f"{continued.get('id')}/{len(parts_of(continued))}"
    return f"{messages[-1].get('id', '') if messages else ''}/"


def with_last_state(messages: list[Json], state: str) -> list[Json]:
    return [*messages[:-1], *(with_state(last, state) for last in messages[-1:])]


def _state_of(reason: str, chunks: Sequence[Json]) -> str:
    """The SDK reports most failures of a model by a chunk, and then ends its stream as usual."""
    kinds = {chunk["type"] for chunk in chunks}
    finish_reasons = [chunk.get("finishReason") for chunk in chunks if chunk["type"] == "finish"]
    if reason == "interrupted":
        return reason
    if reason == "error" or "error" in kinds or "error" in finish_reasons:
        return "failed"
    return "stopped" if reason == "stopped" or "abort" in kinds else "complete"

"""Decides what a request does to the stored chat.

The TypeScript package has the same rules, and its tests/chat-turns.json has the examples for both.
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass

from .changes import Json, apply, index_of, new_results, parts_of, state_of, with_state
from .events import StoredChat, continued_message
from .log import Announced

# The members of a part that hold what a user, a model or a tool has written.
CONTENT = ("text", "url", "input", "output", "data", "parts")
# The members of a part that change while the model writes it.
GROWING = ("text", "state", "input")


@dataclass
class Turn:
    # The conversation up to the question.
    messages: list[Json]
    # What other pages have changed, and `messages` lacks.
    changes: list[Json]
    # The previous answer has text that this turn lacks.
    hides: bool


def to_turn(
    sent: Sequence[Json], stored: StoredChat, announced: Announced | None, was_new: bool
) -> Turn | None:
    """Returns nothing if the request would drop a turn that its page has not seen.

    `was_new` means that the chat lacked the last message when the request arrived. A later request
    may have stored it.
    """
    was_running = bool(announced and announced.running)
    if (announced and announced.is_stale) or (was_running and stored.state == "complete"):
        return None
    first = announced.first if announced else None
    messages = _with_beginning(_without_repetition(sent), stored.messages, first)
    may_be_behind = not announced or announced.is_ambiguous
    if may_be_behind and _lacks_newest_question(messages, stored, was_new):
        return None
    if was_running:
        messages = _with_running_answer(messages, stored.messages)
    messages = _with_stored_ends(messages, stored.messages, not announced or was_running)
    missed = _missed_changes(stored.changes, announced, was_new)
    if _continues_removed(messages, missed, stored.messages):
        return None
    changes = _carried_over(missed, messages, stored.messages)
    changed = apply(messages, changes)
    versions = versions_of(stored.original, stored.changes)
    # Versions share most of their messages.
    earlier = {id(message): message for version in versions for message in version}
    return Turn(messages, changes, _hides(changed, list(earlier.values())))


def versions_of(original: list[Json], changes: Sequence[Json]) -> list[list[Json]]:
    """The conversation before the changes, and each later one that has a text of its own."""
    results = [change for change in changes if change["type"] == "result"]
    versions = [apply(original, results)]
    # The messages of `current` that no version has in this form.
    rewritten: set[str] = set()
    current = original
    for change in changes:
        kind = change["type"]
        writes = kind == "insert" or (kind == "update" and "parts" in change["members"])
        if (writes or kind == "remove") and change["id"] in rewritten:
            versions.append(current)
            rewritten.clear()
        current = apply(current, [change])
        if writes:
            rewritten.add(change["id"])
    if rewritten:
        versions.append(current)
    return [version for version in versions if version]


def _by_id(messages: Sequence[Json]) -> dict[object, Json]:
    return {message.get("id"): message for message in messages}


def _without_repetition(sent: Sequence[Json]) -> list[Json]:
    """A route that adds the last message to the stored ones has a regenerated question twice."""
    if not (sent and sent[-1].get("id")):
        return list(sent)
    return [*sent[: index_of(sent, sent[-1]["id"])], sent[-1]]


def _with_beginning(sent: list[Json], stored: list[Json], first: str | None) -> list[Json]:
    """A route that passes on only the newest messages does not remove the others."""
    ids = _by_id(sent)
    if first and first in ids:
        return sent
    begin = index_of(stored, first) if first else None
    end = next((index for index, message in enumerate(stored) if message.get("id") in ids), None)
    # A route that builds the list from its own database may have other ids.
    if end is None and len(sent) > 1 and (text := _text_of(sent[0])):
        texts = list(map(_text_of, stored))
        end = texts.index(text) if text in texts else None
    return [*stored[begin:end], *sent]


def _text_of(message: Json) -> str | None:
    """The role and the text. Another database keeps these of a message, but perhaps not its id."""
    parts = [part for part in parts_of(message) if part.get("type") == "text"]
    text = "".join(str(part.get("text") or "") for part in parts)
    return f"{message.get('role')}: {text}" if text else None


def _lacks_newest_question(messages: list[Json], stored: StoredChat, was_new: bool) -> bool:
    """An edit or a regeneration may drop later turns. A program need not know of insertions."""
    ids = _by_id(stored.messages)

    def is_stored_question(message: Json) -> bool:
        return message.get("role") == "user" and message.get("id") in ids

    if messages and is_stored_question(messages[-1]) and not was_new:
        return False
    questions = list(filter(is_stored_question, stored.original))
    if not questions or index_of(messages, questions[-1].get("id")) is not None:
        return False
    text = _text_of(questions[-1])
    with_other_ids = [message for message in messages[:-1] if message.get("id") not in ids]
    return not (text and text in map(_text_of, with_other_ids))


def _missed_changes(
    changes: Sequence[Json], announced: Announced | None, was_new: bool
) -> Sequence[Json]:
    """Pages name a request alike unless its question is new, so another may have announced it."""
    missed = announced.missed if announced and announced.missed is not None else changes
    if was_new:
        return missed
    removals = [change for change in changes if change["type"] == "remove"]
    return [*removals, *(change for change in missed if change["type"] != "remove")]


def _continues_removed(messages: list[Json], missed: Sequence[Json], stored: list[Json]) -> bool:
    """Tool results must not bring back an answer that was removed while they were under way."""
    continued = continued_message(messages)
    if not continued or continued.get("id") in _by_id(stored):
        return False
    removed = [change["id"] for change in missed if change["type"] == "remove"]
    return continued.get("id") in removed


def _with_running_answer(messages: list[Json], stored: list[Json]) -> list[Json]:
    """The running answer may have got its first part after the page had read it."""
    if len(stored) < 2 or stored[-1].get("role") != "assistant":
        return messages
    question = index_of(messages[:-1], stored[-2].get("id"))
    if question is None:
        return messages
    return apply(messages, [_insertion(stored[-1], messages[question + 1].get("id"))])


def _with_stored_ends(messages: list[Json], stored: list[Json], may_lack_end: bool) -> list[Json]:
    """Restores how each earlier answer has ended, and the end of one copied while it ran."""
    by_id = _by_id(stored)

    def restored(message: Json) -> Json:
        known = by_id.get(message["id"]) if message.get("id") else None
        if known is None:
            return message
        if may_lack_end and _is_earlier_copy(message, known):
            return apply([known], new_results(known, message))[0]
        return with_state(message, state_of(known))

    return [*map(restored, messages[:-1]), *messages[-1:]]


def _is_earlier_copy(copy: Json, whole: Json) -> bool:
    """Whether `copy` is the beginning of the answer `whole`, and no edit of it."""
    copied = parts_of(copy)
    written = parts_of(whole)
    if whole.get("role") != "assistant" or len(copied) > len(written):
        return False
    lacks_end = len(copied) < len(written)
    for part, whole_part in zip(copied, written, strict=False):
        text = str(part.get("text", ""))
        whole_text = str(whole_part.get("text", ""))
        is_growing = part.get("state") in ("streaming", "input-streaming")
        matches = whole_text.startswith(text) if is_growing else whole_text == text
        if part.get("type") != whole_part.get("type") or not matches:
            return False
        if is_growing:
            lacks_end |= any(part.get(name) != whole_part.get(name) for name in GROWING)
    return lacks_end


def _carried_over(missed: Sequence[Json], messages: list[Json], stored: list[Json]) -> list[Json]:
    """What `messages` lacks: the changes of `missed` that still hold, and any tool result."""
    last = messages[-1].get("id") if messages else None
    sent = _by_id(messages)
    kept = _by_id(stored)

    def of_kind(kind: str) -> list[Json]:
        return [change for change in missed if change["type"] == kind and change["id"] != last]

    removed = sent.keys() - kept.keys()
    removals = [change for change in of_kind("remove") if change["id"] in removed]
    updates = [change for change in of_kind("update") if change["id"] in sent]
    if apply(messages, updates) == messages:
        updates = []

    inserted = {change["id"] for change in of_kind("insert")} - sent.keys()
    earlier = [message.get("id") for message in stored[: index_of(stored, last)]]
    insertions = [
        _insertion(kept[name], next((later for later in earlier[index:] if later in sent), last))
        for index, name in enumerate(earlier)
        if name in inserted
    ]

    shared = [message for message in stored if message.get("id") in sent]
    results = [new for message in shared for new in new_results(sent[message.get("id")], message)]
    return [*removals, *updates, *insertions, *results]


def _insertion(message: Json, before: object) -> Json:
    return {"type": "insert", "id": message.get("id"), "message": message, "before": before}


def _hides(later: list[Json], earlier: list[Json]) -> bool:
    """Whether `later` lacks a message of `earlier`, or some of its content."""
    kept: dict[object, set[str]] = {}
    for message in later:
        kept.setdefault(message.get("id"), set()).update(_content_of(message))
    return any(
        message.get("id") not in kept or not _content_of(message) <= kept[message.get("id")]
        for message in earlier
    )


def _content_of(message: Json) -> set[str]:
    # A program may store messages in a form of its own, which then counts as a whole.
    if not isinstance(message.get("parts"), list):
        return {json.dumps(message, default=str)}
    values = [part.get(name) for part in parts_of(message) for name in CONTENT]
    return {
        value if isinstance(value, str) else json.dumps(value, default=str)
        for value in values
        if value not in (None, "")
    }

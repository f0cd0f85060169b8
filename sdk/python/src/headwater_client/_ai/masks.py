"""Keeps an earlier copy of a message from undoing a redaction, whose masks are runs of `x`."""

from collections.abc import Sequence
from itertools import chain, repeat
from typing import Any

from .._messages import to_json
from .changes import Json

MASK = ord("x")


def with_masks(messages: Sequence[Json], stored: Sequence[Json]) -> list[Json]:
    """Takes each stored text that differs from the one in `messages` only by its masks."""
    by_id = {message.get("id"): message for message in stored}
    return [_masked(message, by_id.get(message.get("id"))) for message in messages]


def _masked(own: Any, stored: Any) -> Any:
    if isinstance(own, str) and isinstance(stored, str):
        return stored if own != stored and _is_masked_copy(stored, own) else own
    if isinstance(own, dict) and isinstance(stored, dict):
        return {name: _masked(value, stored.get(name)) for name, value in own.items()}
    if isinstance(own, list | tuple) and isinstance(stored, list):
        return list(map(_masked, own, chain(stored, repeat(None))))
    return own


def _is_masked_copy(copy: str, original: str) -> bool:
    """A redaction writes one `x` for each byte of the JSON."""
    after, before = to_json(copy), to_json(original)
    pairs = zip(after, before, strict=True)
    return len(after) == len(before) and all(new in (MASK, old) for new, old in pairs)

"""The ids by which a prompt refers to items of OpenAI's Responses API, as in `ai/item-ids.ts`."""

import re

from .changes import Json

METADATA = ("providerMetadata", "callProviderMetadata", "resultProviderMetadata")
# Such as `rs_…` and `msg_…`. Pydantic AI also has ids like `redacted_thinking`.
ITEM_ID = re.compile(r"[a-z]{2,4}_")


def has_item_id(part: Json) -> bool:
    if part.get("providerExecuted") and ITEM_ID.match(str(part.get("toolCallId"))):
        return True
    return any(
        _is_item_id(*field)
        for member in METADATA
        for _, fields in _items(part.get(member))
        for field in _items(fields)
    )


def without_item_id(part: Json) -> Json:
    result = dict(part)
    for member in filter(part.get, METADATA):
        result[member] = {
            provider: dict(field for field in _items(fields) if not _is_item_id(*field))
            for provider, fields in _items(part[member])
        }
    return result


def _is_item_id(name: str, value: object) -> bool:
    return name == "itemId" or (name == "id" and bool(ITEM_ID.match(str(value))))


def _items(value: object) -> list[tuple[str, object]]:
    return list(value.items()) if isinstance(value, dict) else []

"""The message of a scope stream."""

import json
from bisect import bisect_right
from collections.abc import Mapping, Sequence
from itertools import accumulate
from typing import Literal, NamedTuple, TypedDict

from .._messages import content_to_json, to_json
from .grants import Grant, parse_scope

# A longer message grants nothing.
MAX_LIST_BYTES = 256 << 10


class _Actions(TypedDict):
    actions: Sequence[Literal["read", "append", "create", "delete", "publish", "snapshot"]]
    """What the user may do. A share without actions is left out."""


class Share(_Actions, total=False):
    """The `actions` that a user may take on one `stream`, or on all whose names have a `prefix`.

    The actions are `read`, `append`, `create`, `delete`, `publish` and `snapshot`.
    Names are literal, and have no bucket: it is that of the scope stream. Under `/v1/stream`, they
    are paths there, such as `orders/7`.
    """

    stream: str
    """The name of the stream, such as `doc-7`."""
    prefix: str
    """Instead of `stream`, the beginning of the names, such as `project-3.`."""


class ScopeList(NamedTuple):
    """As much of the application's list as can be stored. `flaw` says what is left out."""

    message: bytes
    grants: list[Grant]
    flaw: Exception | None


def encode_list(loaded: object, bucket: str) -> ScopeList:
    """Raises only if `loaded` is no list of shares at all. `bucket` is empty for `/v1/stream`."""
    members = dict(loaded) if isinstance(loaded, Mapping) else {}
    shares = members.pop("scopes", None)
    if not isinstance(shares, list | tuple) or any(isinstance(share, str) for share in shares):
        example = '{"scopes": [Share(stream="doc-7", actions=["read"])]}'
        raise TypeError(f"nothing was stored: load must return a list such as {example}")
    grants: list[Grant] = []
    flaw: Exception | None = None
    for index, share in enumerate(shares):
        if isinstance(grant := _grant_of(share, bucket), str):
            flaw = flaw or TypeError(f"the list was stored without scopes[{index}], which {grant}")
        elif grant.actions:
            grants.append(grant)
    scopes = [grant.scope() for grant in grants]
    try:
        if len(message := content_to_json({"scopes": scopes, **members})) <= MAX_LIST_BYTES:
            return ScopeList(message, grants, flaw)
    except Exception as cause:
        flaw = flaw or TypeError(f"the list was stored without its further members: {cause}")
    count = _count_fitting(scopes)
    stored = f"only {count} of its {len(scopes)} scopes were stored, and no further members"
    # Scopes that do not fit matter more than any other flaw.
    if not flaw or count < len(scopes):
        flaw = ValueError(f"the list is larger than 256 KiB: {stored}")
    return ScopeList(to_json({"scopes": scopes[:count]}), grants[:count], flaw)


def _grant_of(share: object, bucket: str) -> Grant | str:
    """Returns a text for a flawed share."""
    fields = share if isinstance(share, Mapping) else {}
    stream, prefix, actions = map(fields.get, ("stream", "prefix", "actions"))
    given = prefix if stream is None else stream
    if not isinstance(given, str) or None not in (stream, prefix):
        return "needs either a stream or a prefix, as a str"
    if not isinstance(actions, list | tuple | set | frozenset):
        return "needs a list of actions"
    if not all(isinstance(action, str) for action in actions):
        return "has an action that is no str"
    if not (name := given if bucket else given.removeprefix("/")):
        return "has an empty name"
    grant = Grant(f"{bucket}/" + name, stream is None, tuple(dict.fromkeys(actions)))
    return grant.flaw(bucket) or grant


def _count_fitting(scopes: list[str]) -> int:
    """How many of the first scopes fit into a message without further members."""
    # The first scope has no comma.
    room = MAX_LIST_BYTES - len(to_json({"scopes": []})) + 1
    return bisect_right(list(accumulate(len(to_json(scope)) + 1 for scope in scopes)), room)


def grants_in(stored: object, bucket: str) -> list[Grant]:
    """What a stored message grants. Any program can have written it."""
    if not isinstance(stored, dict) or not isinstance(scopes := stored.get("scopes"), list):
        return []
    text = json.dumps(stored, ensure_ascii=False, separators=(",", ":"))
    if len(text.encode(errors="backslashreplace")) > MAX_LIST_BYTES:
        return []
    return [grant for entry in scopes if (grant := parse_scope(entry, bucket))]

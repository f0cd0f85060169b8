"""The scopes of a scope stream, as the server understands them (docs/users.md)."""

import re
from typing import NamedTuple
from urllib.parse import unquote

ACTIONS = ("read", "append", "create", "delete", "publish", "snapshot")
# The server ignores a longer scope. It counts some bytes as `%XX`: see `_encoded_length`.
MAX_SCOPE_BYTES = 512

_ESCAPES = {ord(character): f"%{ord(character):02X}" for character in "%*:,"}


class Grant(NamedTuple):
    """What one scope allows. `name` is like `team/doc-7` or `/orders/7`, without escapes."""

    name: str
    is_prefix: bool
    actions: tuple[str, ...]

    def scope(self) -> str:
        star = "*" if self.is_prefix else ""
        return f"{self.name.translate(_ESCAPES)}{star}:{','.join(self.actions)}"

    def flaw(self, bucket: str) -> str | None:
        """Why the scope can give no access, if so. Its name begins with `bucket` and a slash."""
        if wrong := [action for action in self.actions if action not in ACTIONS]:
            return f"has the action {wrong[0]!r}, not {', '.join(ACTIONS)}"
        if bucket and self.name.count("/") > 1:
            return "has a slash: leave out the bucket"
        if re.search("[\ud800-\udfff]", self.name):
            return "contains half of a character"
        if _encoded_length(self.scope()) > MAX_SCOPE_BYTES:
            return f"is longer than {MAX_SCOPE_BYTES} bytes"
        return None


def _encoded_length(scope: str) -> int:
    return sum(1 if 0x20 < byte < 0x7F and byte != 0x22 else 3 for byte in scope.encode())


def parse_scope(entry: object, bucket: str) -> Grant | None:
    """None for an entry that the server ignores."""
    if not isinstance(entry, str) or not (parts := re.fullmatch(r"([^*]*)(\*?):([^:]*)", entry)):
        return None
    try:
        name, is_prefix = unquote(parts[1], errors="strict"), bool(parts[2])
    except UnicodeDecodeError:
        return None
    if bucket and name == bucket and not is_prefix:
        name, is_prefix = f"{bucket}/", True
    grant = Grant(name, is_prefix, tuple(set(parts[3].split(","))))
    return grant if name.startswith(f"{bucket}/") and not grant.flaw(bucket) else None


def removes_access(before: list[Grant], after: list[Grant]) -> bool:
    """Whether `before` allows an action on some stream that `after` does not allow."""
    kept = {(action, each.is_prefix, each.name) for each in after for action in each.actions}
    kept |= {("publish", each.is_prefix, each.name) for each in after if "snapshot" in each.actions}
    lengths = {len(each.name) for each in after if each.is_prefix}
    return any(
        (action, is_prefix, name) not in kept
        and not any((action, True, name[:length]) in kept for length in lengths)
        for name, is_prefix, actions in before
        for action in actions
    )

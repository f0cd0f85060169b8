"""The version and the name of a definition, in the content type of its snapshots."""

import re
from typing import Any, NamedTuple
from urllib.parse import unquote

from .._messages import JSON, to_utf8
from .definition import StateDefinition

VERSION = re.compile(r';\s*state-version\s*=\s*"?([0-9]+)"?\s*(;|$)', re.IGNORECASE)
NAME = re.compile(r';\s*state-name\s*=\s*"?([^";\s]+)', re.IGNORECASE)
ESCAPED = re.compile(rb"[^a-z0-9._-]")
MAX_NAME_CHARACTERS = 128


class Label(NamedTuple):
    """`name` is percent-encoded, and empty for a stored snapshot without one."""

    version: int
    name: str

    def content_type(self) -> str:
        versioned = f"{JSON}; state-version={self.version}"
        return f"{versioned}; state-name={self.name}" if self.name else versioned

    def is_foreign_to(self, other: "Label") -> bool:
        return self.name not in ("", other.name)

    def may_replace(self, other: "Label") -> bool:
        return other.name in ("", self.name) and other.version <= self.version


def label_of(definition: StateDefinition[Any]) -> Label:
    encoded = ESCAPED.sub(lambda match: b"%%%02x" % ord(match[0]), to_utf8(definition.name))
    return Label(definition.version, encoded[:MAX_NAME_CHARACTERS].decode())


def label_in(content_type: str) -> Label:
    version, name = VERSION.search(content_type), NAME.search(content_type)
    return Label(int(version[1]) if version else 0, name[1].lower() if name else "")


def describe_foreign(found: Label, own: Label) -> str:
    return f"the snapshot belongs to the state {unquote(found.name)!r}, not {unquote(own.name)!r}"

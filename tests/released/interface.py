"""What a binary declares: commands with their flags and variables, routes, and error codes.

`interface.txt` lists all that was released. Each line has an item, and behind it the item's parts.
An item stands below the first release that had it, with the parts of later releases too.
"""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from tests.support.server import Server

LIST = Path(__file__).with_suffix(".txt")
ROOT = Path(__file__).resolve().parents[2]

#: Items such as `headwater tail` or `route GET /-/me`, and the parts of each.
Interface = dict[str, set[str]]


def of_binary(binary: str) -> Interface:
    """No binary lists its error codes, so they come from the manual of this checkout."""
    page = (ROOT / "docs/errors.md").read_text()
    rows = re.findall(r"^\| `([^`]+)` \| (.+?) \| ", page, re.MULTILINE)
    codes = {f"error code {code}": set(statuses.split(", ")) for code, statuses in rows}
    return dict(_commands(binary, [])) | codes | dict(_routes(binary))


def released(until: str | None = None) -> Interface:
    """The items of all releases, or of those up to this one."""
    interface: Interface = {}
    for release, items in _read().items():
        interface |= items
        if release == until:
            return interface
    if until:
        raise LookupError(f"{LIST.name} lacks {until}")
    return interface


def missing(wanted: Interface, present: Interface) -> list[str]:
    """The lines with the items and parts of `wanted` that `present` lacks."""
    lines = []
    for item, parts in sorted(wanted.items()):
        if lacking := sorted(parts - present.get(item, set())):
            lines.append(f"{item}: {' '.join(lacking)}")
        elif item not in present:
            lines.append(item)
    return lines


def add(release: str, binary: str) -> None:
    """Lists what is new in a release, unless the list has that release."""
    listed = _read()
    if release in listed:
        return
    declared = of_binary(binary)
    for items in listed.values():
        for item, parts in items.items():
            parts.update(declared.pop(item, ()))
    listed[release] = declared
    paragraphs = [[f"since {name}", *missing(items, {})] for name, items in listed.items()]
    LIST.write_text("\n\n".join(map("\n".join, paragraphs)) + "\n")


def _read() -> dict[str, Interface]:
    """The items that each release has added."""
    listed = {}
    for paragraph in LIST.read_text().split("\n\n"):
        heading, *lines = paragraph.splitlines()
        rows = (line.partition(": ") for line in lines)
        listed[heading.removeprefix("since ")] = {item: set(text.split()) for item, _, text in rows}
    return listed


def _commands(binary: str, verbs: list[str]) -> Iterator[tuple[str, set[str]]]:
    """A command and those below it, with their arguments, flags, variables and choices."""
    text = subprocess.check_output([binary, *verbs, "--help"], env={}, text=True)
    described: dict[str, str] = {}
    section = name = ""
    for line in filter(str.strip, text.splitlines()):
        first = line.split()[0]
        indent = len(line) - len(line.lstrip())
        if indent == 0:
            section = line
        elif section.lower().endswith("commands:") and indent == 2 and first != "help":
            yield from _commands(binary, [*verbs, first])
        elif section == "Arguments:" and indent == 2:
            name = first
        elif section.endswith(":") and indent <= 6 and first.startswith("-"):
            short = re.match(r"\s*(-\w), ", line)
            if short:
                described[short[1]] = ""
            name = re.split(r"[,\[]", line.split()[1] if short else first)[0]
        if name:
            described[name] = f"{described.get(name, '')} {line.strip()}"
    parts = set(described)
    for name, description in described.items():
        parts |= {f"{name}[{variable}]" for variable in re.findall(r"\[env: (\w+)", description)}
        for choices in re.findall(r"\[possible values: (.*?)\]", description):
            parts |= {f"{name}={choice}" for choice in choices.split(", ")}
    yield " ".join(["headwater", *verbs]), parts


def _routes(binary: str) -> Iterator[tuple[str, set[str]]]:
    """The routes of the OpenAPI document, with their parameters and statuses."""
    with Server.temporary(binary=binary) as server:
        document = json.loads(server.ask("GET", "/-/openapi.json").body)
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            parameters = {f"{each['in']}={each['name']}" for each in operation["parameters"]}
            yield f"route {method.upper()} {path}", parameters | set(operation["responses"])

"""The names that programs use: commands, flags, variables, routes, error codes and metrics."""

import json
import re
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

from tests.support.server import Server

#: What leads to a name, and the name itself, such as `("tail", "--offset")` or `("/-/me", "GET")`.
Name = tuple[str, ...]
#: No binary lists these, so they come from the first column of a page's tables.
LISTS = {"error code": "docs/errors.md", "metric": "docs/metrics.md"}


def names_of(binary: str | Path, read: Callable[[str], str]) -> set[Name]:
    """`read` returns a page of the binary's manual."""
    listed = {
        (kind, name)
        for kind, page in LISTS.items()
        for name in re.findall(r"^\| `([A-Z_]+(?=`)|(?:headwater|process)_\w+)", read(page), re.M)
    }
    return {*_commands(binary, ()), *_routes(binary), *listed}


def unannounced(previous: set[Name], today: set[Name], changelog: str) -> list[str]:
    """The names that are gone, and that the changelog lacks. A command stands for its flags."""
    gone = previous - today

    def is_announced(name: Name) -> bool:
        word = rf"(?<![\w-]){re.escape(name[-1])}(?![\w-])"
        return name[:-1] in gone or re.search(word, changelog) is not None

    return sorted(" ".join(name) for name in gone if not is_announced(name))


def _commands(binary: str | Path, verbs: Name) -> Iterator[Name]:
    """A command and those below it, with their variables, their flags and the choices of those."""
    text = subprocess.check_output([binary, *verbs, "--help"], env={}, text=True)
    yield verbs
    described: dict[Name, str] = {}
    section, name = "", verbs
    for line in filter(str.strip, text.splitlines()):
        first = line.split()[0]
        indent = len(line) - len(line.lstrip())
        if indent == 0:
            section = line
        elif section.lower().endswith("commands:") and indent == 2 and first != "help":
            yield from _commands(binary, (*verbs, first))
        elif section.endswith(":") and indent <= 6 and first.startswith("-"):
            short = re.match(r"\s*(-\w), ", line)
            name = (*verbs, re.split(r"[,\[]", line.split()[1] if short else first)[0])
            yield from [name, (*name, short[1])] if short else [name]
        described[name] = f"{described.get(name, '')} {line.strip()}"
    for name, description in described.items():
        yield from ((*verbs, variable) for variable in re.findall(r"\[env: (\w+)", description))
        for choices in re.findall(r"\[possible values: (.*?)\]", description):
            yield from ((*name, choice) for choice in choices.split(", "))


def _routes(binary: str | Path) -> Iterator[Name]:
    """The routes of the OpenAPI document, with their methods and parameters."""
    with Server.temporary(binary=binary) as server:
        document = json.loads(server.ask("GET", "/-/openapi.json").body)
    for path, methods in document["paths"].items():
        yield (path,)
        for method, operation in methods.items():
            route = (path, method.upper())
            yield route
            yield from ((*route, each["name"]) for each in operation["parameters"])

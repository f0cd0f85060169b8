"""Writes, reads and compares the files in `records/`.

A release has no file for a script if its record equals that of the release before.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.released.generic_clients import CLIENTS
from tests.released.releases import RELEASES
from tests.released.results import Result
from tests.released.session import Record

#: Their values are lists, to which a later version may add.
LISTS = ("access-control-", "allow", "vary", "members", "metric ", "stream-extensions")


def _own_path(release: str, script: Path) -> Path:
    return Path(__file__).parent / "records" / release / script.name


def _text(release: str, script: Path) -> str | None:
    """The newest file up to this release."""
    names = list(RELEASES)
    paths = (_own_path(name, script) for name in reversed(names[:names.index(release) + 1]))
    return next((path.read_text() for path in paths if path.exists()), None)


def archive_of(release: str, script: Path) -> Path:
    """What the release has saved at the step `upgrade`."""
    return _own_path(release, script).with_suffix(".tar.gz")


def write(release: str, script: Path, record: Record) -> None:
    entries = [[step, *(": ".join(line) for line in result.items())] for step, result in record]
    text = "\n\n".join("\n".join(entry) for entry in entries) + "\n"
    path = _own_path(release, script)
    path.unlink(missing_ok=True)
    if text != _text(release, script):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def read(release: str, script: Path) -> Record:
    text = _text(release, script)
    if text is None:
        raise FileNotFoundError(f"{release} has no record of {script.name}")
    entries = [entry.split("\n") for entry in text.removesuffix("\n").split("\n\n")]
    return [(step, dict(line.split(": ", 1) for line in lines)) for step, *lines in entries]


def differences(recorded: Result, today: Result) -> Iterator[str]:
    """What a program could rely on and no longer gets. Additions are no difference."""
    for name in ("status", "exit"):
        if recorded.get(name) != today.get(name):
            yield f"{name}: was {recorded.get(name)}, is {today.get(name)}"
            return
    for name, old in recorded.items():
        new = today.get(name)
        if name in CLIENTS and not old.startswith("2"):
            continue
        if new is None:
            yield f"{name}: is missing"
        elif name == "json":
            yield from _json_differences(json.loads(old), json.loads(new), name)
        elif name.startswith(LISTS):
            missing = set(old.lower().split(", ")) - set(new.lower().split(", "))
            yield from (f"{name}: lacks {item}" for item in sorted(missing))
        elif old != new:
            yield f"{name}: was {old}, is {new}"


def _json_differences(old: Any, new: Any, place: str) -> Iterator[str]:
    if isinstance(old, dict) and isinstance(new, dict):
        for name, value in old.items():
            if name in new:
                yield from _json_differences(value, new[name], f"{place}.{name}")
            else:
                yield f"{place}.{name}: is missing"
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for old_item, new_item in zip(old, new, strict=True):
            yield from _json_differences(old_item, new_item, place)
    elif json.dumps(old) != json.dumps(new):
        yield f"{place}: was {json.dumps(old)}, is {json.dumps(new)}"

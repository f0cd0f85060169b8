"""Writes, reads and compares the files in `records/`.

A record has a paragraph for each step, which is called an entry. A release's file holds only the
entries that differ from the release before. In place of the others, a line such as
`unchanged: 4-9` names entries of that release's record. If nothing differs, there is no file.
"""

import difflib
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.released.generic_clients import CLIENTS
from tests.released.releases import RELEASES
from tests.released.results import Result
from tests.released.session import Record

FOLDER = Path(__file__).parent / "records"
#: Their values are lists, to which a later version may add.
LISTS = ("access-control-", "allow", "vary", "members", "metric ", "stream-extensions")


def _own_path(release: str, script: Path) -> Path:
    return FOLDER / release / script.name


def _entries(script: Path) -> dict[str, list[str]]:
    """The complete record of each release."""
    records = {}
    entries: list[str] = []
    for release in RELEASES:
        path = _own_path(release, script)
        if path.exists():
            entries = list(_expanded(path.read_text(), entries))
        records[release] = entries
    return records


def _expanded(text: str, before: list[str]) -> Iterator[str]:
    for paragraph in text.removesuffix("\n").split("\n\n"):
        if unchanged := re.fullmatch(r"unchanged: (\d+)-(\d+)", paragraph):
            yield from before[int(unchanged[1]) - 1 : int(unchanged[2])]
        else:
            yield paragraph


def _shortened(entries: list[str], before: list[str]) -> str:
    paragraphs = []
    matcher = difflib.SequenceMatcher(a=before, b=entries, autojunk=False)
    for change, old_start, old_end, start, end in matcher.get_opcodes():
        if change == "equal":
            paragraphs.append(f"unchanged: {old_start + 1}-{old_end}")
        else:
            paragraphs += entries[start:end]
    return "\n\n".join(paragraphs) + "\n"


def archive_of(release: str, script: Path) -> Path:
    """What the release has saved at the step `upgrade`."""
    return _own_path(release, script).with_suffix(".tar.gz")


def write(release: str, script: Path, record: Record) -> None:
    """Rewrites the files of later releases too, so that their records stay the same."""
    records = _entries(script)
    records[release] = [
        "\n".join([step, *(": ".join(line) for line in result.items())]) for step, result in record
    ]
    before: list[str] = []
    for name, entries in records.items():
        path = _own_path(name, script)
        if entries and entries != before:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(_shortened(entries, before))
        else:
            path.unlink(missing_ok=True)
        before = entries


def read(release: str, script: Path) -> Record:
    entries = [entry.split("\n") for entry in _entries(script)[release]]
    if not entries:
        raise FileNotFoundError(f"{release} has no record of {script.name}")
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

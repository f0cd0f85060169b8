"""The README's section on performance: four results, and where Headwater leads and trails."""

import re
from collections.abc import Iterable, Sequence

from .results import Result, origin
from .table import number, row
from .verdicts import LEADS, RIVALS, TRAILS, Rival, verdicts
from .works import WORKS

#: The title and the unit of each row, by its work.
ROWS = {
    "append-64": ("Appends of 256 bytes over 64 connections, each synced to disk", "per second"),
    "append-batch": ("The same in batches of 100", "messages per second"),
    "document-proxied": ("Readers that open a real document of 600 kB, with gzip", "per second"),
    "fan-out": ("Delivery of 10 messages a second to 1,000 live readers, 99th percentile", "ms"),
}

#: `bench/run` writes what lies between this heading and the paragraph on the packages.
HEADING = "## Performance\n\n"
PACKAGES = "Headwater's client packages are slower"

SECTION = """\
These figures are from {origin}. One server and its clients shared a machine ({machine}), \
without an object store. The [benchmarks](docs/benchmarks.md) have the method and all results.

| workload | result |
| --- | ---: |
{rows}

{comparisons}

"""


def with_figures(readme: str, results: Sequence[Result]) -> str:
    """The README with the figures and the verdicts of `results`, which have each work of `ROWS`."""
    by_work = {measured.work: measured for measured in results}
    shown = [by_work[work] for work in ROWS]
    machines = dict.fromkeys(", ".join(it.setup.machine.split(", ")[:2]) for it in shown)
    section = SECTION.format(
        origin=origin(shown),
        machine=" or ".join(machines),
        rows="\n".join(map(_row, shown)),
        comparisons="\n".join(filter(None, (_comparison(rival, results) for rival in RIVALS))),
    )
    start = readme.index(HEADING) + len(HEADING)
    return readme[:start] + section + readme[readme.index(PACKAGES, start) :]


def with_lost_cases(readme: str, lost: int, compared: int) -> str:
    """The README with the number of tasks in which the official clients are faster."""
    changed, count = re.subn(r"\[\d+ of \d+ cases\]", f"[{lost} of {compared} cases]", readme)
    if count != 1:
        raise ValueError("the README does not count the cases that the packages lose")
    return changed


def _row(measured: Result) -> str:
    title, unit = ROWS[measured.work]
    figure = measured.figure("headwater", WORKS[measured.work].figures[0])
    return row(title, "failed" if figure is None else f"{number(figure)} {unit}")


def _comparison(rival: Rival, results: Sequence[Result]) -> str:
    """One sentence, or none if the rival was not measured."""
    found = verdicts(rival, results)
    if not any(found.values()):
        return ""
    verbs = {"leads": found[LEADS], "trails": found[TRAILS]}
    parts = [f"{verb} in {_listed(topics)}" for verb, topics in verbs.items() if topics]
    return f"Against {rival.name}, Headwater {', but '.join(parts) or 'is about equal'}."


def _listed(names: Iterable[str]) -> str:
    *others, last = names
    return f"{', '.join(others)} and {last}" if others else last

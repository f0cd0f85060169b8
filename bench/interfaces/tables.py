"""The table that a run prints, with the figures of all sides."""

from collections.abc import Iterable, Sequence

from bench.harness.table import number, row, spread

from .results import Row
from .tasks import SIDES


def table(headings: Sequence[str], rows: Iterable[Sequence[str]], labels: int = 1) -> str:
    """The first `labels` columns are text, and the others are figures."""
    rules = ["---"] * labels + ["---:"] * (len(headings) - labels)
    return "\n".join(row(*cells) for cells in [headings, rules, *rows])


def amount(result: Row, side: str, figure: str | None = None) -> str:
    """A side's median, in milliseconds or kilobytes."""
    value = result.median(side, figure)
    if value is None:
        return ""
    return number(value / 1000 if result.definition.figure == "bytes" else value * 1000)


def all_figures(results: Sequence[Row]) -> str:
    """Times are in ms, and the bundle is in kB."""
    headings = ["client", "task", "size", *SIDES, *(f"{side} CPU" for side in SIDES)]
    headings += ["rival/ours", "ours/floor", "ours/before", "range", "the same for CPU"]
    rows = [
        [
            *(it.client, it.task, it.size),
            *(amount(it, side) for side in SIDES),
            *(amount(it, side, "cpu_seconds") for side in SIDES),
            number(it.ratio("rival", "ours")),
            number(it.ratio("ours", "floor")),
            number(it.ratio("ours", "before")),
            spread(it.ratios("ours", "before")),
            number(it.ratio("ours", "before", "cpu_seconds")),
        ]
        for it in results
    ]
    used = [index for index in range(len(headings)) if any(cells[index] for cells in rows)]
    kept = [[cells[index] for index in used] for cells in [headings, *rows]]
    return table(kept[0], kept[1:], labels=3)

"""Reads a page of results, so that a run of some works can keep the figures of the others."""

import re
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Earlier:
    """What a page says of each work, by its title."""

    #: The row of the comparison: its cells by their columns.
    rows: dict[str, dict[str, str]] = field(default_factory=dict)
    #: The whole section. One of them is "Method".
    sections: dict[str, str] = field(default_factory=dict)


def read_page(text: str) -> Earlier:
    """The parts of a page that `table.page` has written."""
    comparison, *sections = re.split(r"\n(?=## )", text)
    table = [line.strip("| ").split(" | ") for line in comparison.splitlines() if line[:1] == "|"]
    rows = {cells[0]: dict(zip(table[0], cells, strict=True)) for cells in table[2:]}
    return Earlier(rows, {part.partition("\n")[0].removeprefix("## "): part for part in sections})

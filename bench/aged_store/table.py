"""Prints the costs as Markdown, with one figure for each size in a cell."""

from collections.abc import Callable

from .meter import Cost

#: By the place of the data, then by the operation: its cost at each size.
Costs = dict[str, dict[str, list[Cost]]]


def _seconds(seconds: float) -> str:
    return f"{seconds:.{0 if seconds >= 10 else 1 if seconds >= 1 else 2}f}"


def _scaled(count: int, unit: float) -> str:
    return f"{count / unit:,.1f}" if count else ""


COLUMNS: dict[str, Callable[[Cost], str]] = {
    "seconds": lambda cost: _seconds(cost.seconds),
    "processor seconds": lambda cost: _seconds(cost.processor_seconds),
    "peak MiB": lambda cost: f"{cost.memory_bytes >> 20:,}",
    "descriptors": lambda cost: f"{cost.descriptors:,}",
    "files": lambda cost: "" if cost.files is None else f"{cost.files:,}",
    "requests to the store": lambda cost: f"{cost.requests.total():,}" if cost.requests else "",
    "MB to and from it": lambda cost: _scaled(cost.store_bytes.total(), 1e6),
    "kB of metadata for each version": lambda cost: _scaled(cost.metadata_bytes, 1e3),
    "reads": lambda cost: f"{cost.reads:,}",
    "longest append, ms": lambda cost: (
        f"{cost.longest_append_seconds * 1000:,.0f}" if cost.longest_append_seconds else ""
    ),
}


def row(name: str, costs: list[Cost]) -> str:
    figures = ([figure(cost) for cost in costs] for figure in COLUMNS.values())
    cells = (" / ".join(it or "0" for it in cell) if any(cell) else "" for cell in figures)
    return f"| {' | '.join([name, *cells])} |"


def table(place: str, operations: dict[str, list[Cost]]) -> str:
    head = [f"| {' | '.join([place, *COLUMNS])} |", f"| --- |{' ---: |' * len(COLUMNS)}"]
    return "\n".join(head + [row(name, costs) for name, costs in operations.items()])

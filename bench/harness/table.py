"""The cells of the tables, and the comparison with another version."""

from collections.abc import Sequence

from .results import Measured, cpu_figure, middle
from .works import WORKS

UNITS = {
    "appends_per_s": "messages/s",
    "requests_per_s": "requests/s",
    "creates_per_s": "streams/s",
    "streams_per_s": "streams/s",
    "readers_per_s": "readers/s",
    "mb_per_s": "MB/s",
    "server_cpu_us_per_op": "mean CPU µs",
    "median_cpu_us": "median CPU µs",
    "worst_cpu_us": "CPU µs in the slowest sample",
    "p50_ms": "median ms",
    "max_ms": "longest wait in ms",
    "p99_ms": "p99 ms",
    "publishing_p99_ms": "p99 ms",
    "server_written_per_byte": "disk bytes written per byte, in appends of 64 KiB",
    "bytes_per_stream": "bytes/stream",
    "bytes_per_reader": "bytes/reader",
    "log_start_s": "seconds from the log",
    "checkpoint_start_s": "seconds from a checkpoint",
}


def comparison(results: Sequence[Measured]) -> str:
    """The lead over `headwater-before`, in the result and in processor time."""
    rows = [row("workload", "speed-up", "range", "CPU")]
    for measured in results:
        work = WORKS[measured.work]
        leads = measured.leads("headwater-before", work.figures[0])
        cpu = middle(measured.leads("headwater-before", cpu_figure(work)))
        rows += [row(work.name, number(middle(leads)), spread(leads), number(cpu))] if leads else []
    return "\n".join(rows)


def row(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"


def number(value: float | None) -> str:
    """Three digits that matter, and thousands apart."""
    if value is None:
        return ""
    if value == 0 or abs(value) >= 100:
        return f"{value:,.0f}"
    return f"{value:.3g}"


def spread(values: Sequence[float]) -> str:
    """The lowest and the highest value of several rounds."""
    return f"{number(min(values))} to {number(max(values))}" if len(values) > 1 else ""

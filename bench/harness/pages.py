"""The two pages of results: the leading rows with their chart and the method, and the others."""

from collections.abc import Iterator, Sequence

from .chart import Bar, chart
from .results import Measured, cpu_figure, middle
from .servers import BUILD_NAMES, SERVERS
from .table import UNITS, number, row, spread
from .works import MEMORY, WORKS

#: From here on other work on the machine may have changed the figures, and causes a warning.
OTHERS_CORES_MAX = 0.3

BUSY_CLIENT = "none, its client is `bench/harness/busy_replay.py`"
WORKS_HEADING = "| work | rounds | arguments |\n| --- | ---: | --- |"

LEADING = """# Benchmarks

How fast is it? This page compares the throughput and latency of Headwater and its rivals, on the
work by which you might choose a server. [More results]({details}) cover further loads and servers.
Another page compares [event sourcing with PostgreSQL](reference/event-sourcing.md).

The lead is the factor by which Headwater is ahead of the rival; below 1, it is behind. The spread
names the lowest and the highest lead of the rounds. The CPU lead compares the processor time for
the same work. `ds-rust` has neither TLS nor compression, so it runs behind nginx where the work
needs them.

{build}

| work | Headwater | rival | its result | lead | spread | CPU lead | memory MB | its memory MB |
| --- | ---: | --- | ---: | ---: | ---: | ---: | ---: | ---: |"""

REMARKS = """![The results as bars]({image})

Memory is anonymous memory, so without the program's file and the kernel's page cache. Headwater
keeps the newest messages in a [cache of its own](reference/memory.md#caches-and-buffers), which
`--memory` reduces.

The first replay of a recent chat is a mean over all ages up to four minutes. It comes from
[the cache or a segment](reference/resource-use.md#replays-of-chats).

The lead in appends depends on the machine, and that over `ds-rust` can vanish, so measure it on
yours.
"""

METHOD = """## Method

This command builds or installs every server, measures them in turn, and writes both pages:

```sh
bench/run
```

- Each round has a new server and data directory. Results are medians of the rounds, and leads are
  medians of the ratios within a round. [Most works](../bench/README.md#works) have three rounds.
- Client and servers share the machine, so compare figures within one row only.
- The network is loopback, where smaller responses save no time. A remote reader accepts gzip, and
  sends the `Via` of a proxy.
- For the first replay, `ds-rust` gets each chat in one append and stays on its disk. The store of
  `--durable-in` is MinIO on the same machine.
- Every server has each write on disk before it answers.
"""

DETAILS = """# More benchmark results

This page adds loads and servers to the [benchmarks]({leading}), which describe the method.

The spread names the lowest and the highest result of the rounds. The lead is the factor by which
Headwater is ahead of the server in that row. CPU is the server's processor time for each message,
request or delivery, or for each MB of a long stream. "Sent" is the body of one read on the network,
while MB/s counts decompressed bytes. Memory is anonymous memory. The rows of `nginx` are a ceiling:
it sends Headwater's finished response as a static file.

| work | server | result | spread | lead | CPU µs | sent kB | memory MB |
| --- | --- | ---: | ---: | ---: | ---: | ---: | ---: |"""


def leading_page(results: Sequence[Measured], details: str, image: str) -> str:
    """`details` and `image` are the links to the second page and to the chart."""
    leading = [it for it in results if WORKS[it.work].leading_rivals]
    rows = [line for measured in leading for line in _leading_rows(measured)]
    names = {name for measured in results for name in _published_servers(measured)}
    servers = [row(it.name, it.what) for it in SERVERS.values() if it.name in names]
    introduction = LEADING.format(details=details, build=_build(results))
    parts = [introduction, *rows, "", REMARKS.format(image=image)]
    parts += [*_notes(leading), METHOD, *_setups(results), ""]
    return "\n".join([*parts, "| server | |", "| --- | --- |", *servers, ""])


def leading_chart(results: Sequence[Measured]) -> str:
    """The chart of the leading rows, as SVG."""
    groups = []
    for measured in results:
        work = WORKS[measured.work]
        names = ("headwater", *work.leading_rivals)
        values = {name: measured.figure(name, work.figures[0]) for name in names}
        bars = [Bar(name, value, number(value)) for name, value in values.items() if value]
        if len(bars) > 1:
            groups.append((_title(measured), bars))
    return chart(groups)


def details_page(results: Sequence[Measured], leading: str) -> str:
    """`leading` is the link to the first page."""
    rows = [line for measured in results for line in _detailed_rows(measured)]
    shown = [measured for measured in results if _further_figures(measured)]
    return "\n".join([DETAILS.format(leading=leading), *rows, "", *_notes(shown)])


def with_works(readme: str) -> str:
    """The README of the harness, with the current table of works at its end."""
    rows = []
    for work in WORKS.values():
        others = "".join(f"; for {name} `{it}`" for name, it in work.arguments_of.items())
        client = BUSY_CLIENT if work.is_busy_replay else f"`{work.arguments}`{others}"
        rows.append(row(f"`{work.name}`", str(work.rounds), client))
    return "\n".join([readme[: readme.index(WORKS_HEADING)] + WORKS_HEADING, *rows, ""])


def _build(results: Sequence[Measured]) -> str:
    build = "the [profile-guided build](install.md#optimised-build)"
    count = sum(BUILD_NAMES["packages"] in measured.setup.versions for measured in results)
    if count == len(results):
        return f"All figures are of {build}."
    which = "Only some figures are" if count else "No figure here is"
    return f"{which} of {build}.\nThe [runs](#method) name their builds."


def _title(measured: Measured) -> str:
    work = WORKS[measured.work]
    return f"{work.title}: {UNITS[work.figures[0]]}"


def _leading_rows(measured: Measured) -> Iterator[str]:
    work = WORKS[measured.work]
    figure = work.figures[0]
    for rival in work.leading_rivals:
        leads = measured.leads(rival, figure)
        yield row(
            _title(measured),
            number(measured.figure("headwater", figure)),
            rival,
            number(measured.figure(rival, figure)),
            number(middle(leads)),
            spread(leads),
            number(middle(measured.leads(rival, cpu_figure(work)))),
            *(number(measured.figure(name, MEMORY)) for name in ("headwater", rival)),
        )


def _published_servers(measured: Measured) -> list[str]:
    return [name for name in measured.servers if SERVERS[name].what]


def _further_figures(measured: Measured) -> Sequence[str]:
    """The figures of the work, without one that the first page has for all measured servers."""
    work = WORKS[measured.work]
    others = set(_published_servers(measured)) - {"headwater", *work.leading_rivals}
    return work.figures[1:] if work.leading_rivals and not others else work.figures


def _detailed_rows(measured: Measured) -> Iterator[str]:
    work = WORKS[measured.work]
    for position, figure in enumerate(_further_figures(measured)):
        is_first = figure == work.figures[0]
        title = UNITS[figure] if position else f"{work.title}: {UNITS[figure]}"
        for name in _published_servers(measured):
            values = measured.values(name, figure)
            lead = None if name == "headwater" else middle(measured.leads(name, figure))
            costs = (cpu_figure(work), "sent_kb_per_read", MEMORY)
            cells = [number(measured.figure(name, cost)) if is_first else "" for cost in costs]
            yield row(title, name, number(middle(values)), spread(values), number(lead), *cells)
            title = ""


def _setups(results: Sequence[Measured]) -> Iterator[str]:
    """A row for each run that has contributed results."""
    yield "| run | date | versions | machine | a round |\n| --- | --- | --- | --- | --- |"
    for setup in dict.fromkeys(measured.setup for measured in results):
        length = f"{setup.seconds:g} s"
        yield row(f"`{setup.command}`", setup.date, setup.versions, setup.machine, length)


def noise_warnings(results: Sequence[Measured]) -> list[str]:
    """Names the works to measure again, because the machine was busy."""
    return [
        f"warning: other processes used {cores:.1f} cores while {name} ran {it.work}"
        for it in results
        for name in it.servers
        if (cores := it.figure(name, "others_cores") or 0) >= OTHERS_CORES_MAX
    ]


def _notes(results: Sequence[Measured]) -> list[str]:
    """What a reader of the table has to know besides."""
    runs = [(measured, name) for measured in results for name in measured.servers]
    notes = [f"- {name} failed in {it.work}: {why}" for it, name in runs if (why := it.error(name))]
    return [*notes, ""] if notes else []

"""The two pages of results: the leading rows with their chart and the method, and the others."""

from collections.abc import Iterator, Sequence
from itertools import product
from statistics import geometric_mean

from .chart import Bar, chart
from .results import Result, costs, cpu_figure, middle, origin
from .servers import ROOT, SERVERS
from .table import UNITS, number, row, spread
from .verdicts import LEAD_MIN, RIVALS, VERDICTS, verdicts
from .works import GUIDED_BUILD, MEMORY, PARTS, RIVAL, WORKS, Work

#: From here on other work on the machine may have changed the figures, and causes a warning.
OTHERS_CORES_MAX = 0.3

PAGE = ROOT / "docs" / "benchmarks.md"
DETAILS_PAGE = ROOT / "docs" / "reference" / "benchmarks.md"
#: From here on, `bench/interfaces/run` writes both pages.
INTERFACES_HEADING = "## Packages and commands"

BUSY_CLIENT = "none, its client is `bench/harness/busy_replay.py`"
LEADING_HEADINGS = """\
| workload | Headwater | rival | its result | speed-up | range | CPU speed-up | memory MB | its MB |
| --- | ---: | --- | ---: | ---: | ---: | ---: | ---: | ---: |"""
WORKS_HEADING = "| workload | rounds | arguments |\n| --- | ---: | --- |"

LEADING = """# Benchmarks

How fast is it? This page compares Headwater's throughput and latency with those of its rivals, on
the main workloads. [More results]({details}) cover other workloads and servers.
The last section sums up the [packages and commands](#packages-and-commands).

The speed-up says how many times better Headwater's result is; below 1, the rival wins. The range
shows the lowest and highest speed-up of all rounds, and the CPU speed-up compares the CPU time per
operation. `ds-rust` has neither TLS nor compression, so it runs behind nginx where a workload needs
them.

The figures in this table are from {origin}.
The [method](#method) names the commit and the machine.
"""

REMARKS = """![The results as bars]({image})

Memory means anonymous memory, which excludes the executable and the kernel's page cache. Headwater
keeps the newest messages in a [cache of its own](reference/memory.md#caches-and-buffers), which
`--memory` reduces.

The first replay of a chat is averaged over chats that are up to four minutes old. Headwater reads
them from [its cache or a segment](reference/memory.md#replays-of-chats). The second page also
times a chat that was written a moment ago.

Append rates depend heavily on the machine, and the fastest server can differ too. Measure them on
your own hardware.
"""

ORDINARY = """## Ordinary requests

These rows time the requests that most applications send, without TLS or a credential. An event is
JSON of 130 bytes. The figures are from {origin}.

{table}

The geometric mean of these speed-ups is {mean}, and the lowest is {lowest}.
"""

COMPARISON = """## Where Headwater leads and trails

Headwater *leads* in a topic if it was at least {lead} times as good in every round of each of its
rows on both pages, because a smaller advantage can vanish on another machine. It *trails* if it was
worse in every round of one row, or {lead} times worse in the median. The rest is *about equal*.

{table}
"""

GUIDED = """## The profile-guided build

`cargo install` makes a plain release build. `scripts/package` makes a
[profile-guided build](install.md#optimised-build) instead, which takes much longer to compile.
{gains}
"""

GAINS = """\
In the {count} workloads that both have run, its speed-up over the plain build has a geometric mean
of {mean}. It is highest in "{best}" ({highest}),
and lowest in "{worst}" ({lowest})."""

METHOD = """## Method

This command builds or installs every server, measures them in turn, and writes both pages:

```sh
bench/run
```

- Each round has a new server and data directory. A result is the median of the rounds, and a
  speed-up is the median of each round's ratio. [Most workloads](../bench/README.md#workloads) have
  three rounds.
- Client and servers share the machine, so compare figures within one row only.
- The network is loopback, where smaller responses save no time. In the rows with gzip, the reader
  acts as a remote client: it accepts gzip, and sends a proxy's `Via` header.
- For the first replay, `ds-rust` gets each chat in one append, and always uses its own disk. With
  `--durable-in`, Headwater uses MinIO on the same machine.
- For the ordinary requests, the client is `wrk`, with 64 connections unless the row says otherwise.
  It cannot send `HEAD` or a live read, so those rows have a slower client, and compare CPU time.
- Every server has each write on disk before it responds.
- The server "before" in a command is an earlier version, whose results are not shown.
"""

DETAILS = """# More benchmark results

This page adds workloads and servers to the [benchmarks]({leading}), which describe the method.
The figures are from {origin}.

Here, the range shows the lowest and highest result of all rounds. The speed-up compares Headwater
with the server in that row; if Headwater has no row, its result is on the first page. CPU is the
server's CPU time per message, request or delivery, or per MB of a long stream. "Sent" is the size
of one read's body on the network, while MB/s counts decompressed bytes.

| workload | server | result | range | speed-up | CPU µs | sent kB | memory MB |
| --- | --- | ---: | ---: | ---: | ---: | ---: | ---: |"""


def leading_page(results: Sequence[Result], details: str, image: str) -> str:
    """`details` and `image` are the links to the second page and to the chart."""
    leading = _part("leading", results)
    names = {name for measured in results for name in _published_servers(measured)}
    servers = [row(it.name, it.what) for it in SERVERS.values() if it.name in names]
    introduction = LEADING.format(details=details, origin=origin(leading or results))
    parts = [introduction, _leading_table(leading), "", REMARKS.format(image=image)]
    parts += [*_notes(leading), *_ordinary(_part("ordinary", results))]
    parts += [_comparison(results), _guided_build(results)]
    parts += [METHOD, *_setups(results), ""]
    return "\n".join([*parts, "| server | |", "| --- | --- |", *servers, ""])


def leading_chart(results: Sequence[Result]) -> str:
    """The chart of the leading rows, as SVG."""
    groups = []
    for measured in _part("leading", results):
        work = WORKS[measured.work]
        names = ("headwater", *work.leading_rivals)
        values = {name: measured.figure(name, work.figures[0]) for name in names}
        bars = [Bar(name, value, number(value)) for name, value in values.items() if value]
        if len(bars) > 1:
            groups.append((_title(work, work.figures[0]), bars))
    return chart(groups)


def details_page(results: Sequence[Result], leading: str) -> str:
    """`leading` is the link to the first page."""
    rows = [line for measured in results for line in _detailed_rows(measured)]
    shown = [measured for measured in results if _further_figures(measured)]
    introduction = DETAILS.format(leading=leading, origin=origin(shown or results))
    return "\n".join([introduction, *rows, "", *_notes(shown)])


def with_works(readme: str) -> str:
    """The README of the harness, with the current table of works at its end."""
    rows = []
    for work in (it for it in WORKS.values() if not it.is_ordinary):
        others = "".join(f"; for {name} `{it}`" for name, it in work.arguments_of.items())
        client = BUSY_CLIENT if work.is_busy_replay else f"`{work.arguments}`{others}"
        rows.append(row(f"`{work.name}`", str(work.rounds), client))
    return "\n".join([readme[: readme.index(WORKS_HEADING)] + WORKS_HEADING, *rows, ""])


def split_page(page: str) -> tuple[str, str]:
    """The part that `bench/run` writes, and that of `bench/interfaces/run`."""
    servers, heading, interfaces = page.partition(INTERFACES_HEADING)
    return servers, heading + interfaces


def join_page(servers: str, interfaces: str) -> str:
    return f"{servers.rstrip()}\n\n{interfaces}".rstrip() + "\n"


def _part(name: str, results: Sequence[Result]) -> list[Result]:
    return [result for result in results if result.work in PARTS[name]]


def _leading_table(results: Sequence[Result]) -> str:
    return "\n".join([LEADING_HEADINGS, *(line for it in results for line in _leading_rows(it))])


def _ordinary(results: Sequence[Result]) -> list[str]:
    """The section on ordinary requests, if any was compared."""
    rows = (it.leads(RIVAL[0], WORKS[it.work].figures[0]) for it in results)
    speed_ups = [lead for leads in rows if (lead := middle(leads))]
    if not speed_ups:
        return _notes(results)
    mean, lowest = number(geometric_mean(speed_ups)), number(min(speed_ups))
    table = _leading_table(results)
    section = ORDINARY.format(origin=origin(results), table=table, mean=mean, lowest=lowest)
    return [section, *_notes(results)]


def _comparison(results: Sequence[Result]) -> str:
    rows = [row("rival", *VERDICTS), row(*["---"] * 4)]
    for rival in RIVALS:
        topics = verdicts(rival, results).values()
        rows += [row(rival.name, *map(", ".join, topics))] if any(topics) else []
    return COMPARISON.format(lead=LEAD_MIN, table="\n".join(rows))


def _guided_build(results: Sequence[Result]) -> str:
    gains = {}
    for measured in results:
        work = WORKS[measured.work]
        leads = measured.leads(GUIDED_BUILD, work.figures[0])
        if gain := middle([1 / lead for lead in leads if lead]):
            gains[work.title] = gain
    if not gains:
        return GUIDED.format(gains="These runs have not compared the two builds.")
    worst, best = min(gains, key=gains.__getitem__), max(gains, key=gains.__getitem__)
    summary = GAINS.format(
        count=len(gains),
        mean=number(geometric_mean(gains.values())),
        best=best,
        highest=number(gains[best]),
        worst=worst,
        lowest=number(gains[worst]),
    )
    return GUIDED.format(gains=summary)


def _title(work: Work, figure: str) -> str:
    return f"{work.title}: {UNITS[figure]}"


def _leading_rows(measured: Result) -> Iterator[str]:
    work = WORKS[measured.work]
    for figure, rival in product(work.leading_figures, work.leading_rivals):
        leads = measured.leads(rival, figure)
        cells = [
            middle(measured.leads(rival, cpu_figure(work))),
            measured.figure("headwater", MEMORY),
            measured.figure(rival, MEMORY),
        ]
        is_first = figure == work.figures[0]
        yield row(
            _title(work, figure),
            number(measured.figure("headwater", figure)),
            rival,
            number(measured.figure(rival, figure)),
            number(middle(leads)),
            spread(leads),
            *(number(cost) if is_first else "" for cost in cells),
        )


def _published_servers(measured: Result) -> list[str]:
    return [name for name in measured.servers if SERVERS[name].what]


def _further_servers(measured: Result, figure: str) -> list[str]:
    """The servers whose result for `figure` is not on the first page."""
    work = WORKS[measured.work]
    shown = ("headwater", *work.leading_rivals) if figure in work.leading_figures else ()
    return [name for name in _published_servers(measured) if name not in (*shown, GUIDED_BUILD)]


def _further_figures(measured: Result) -> list[str]:
    """The figures that have a row on the second page."""
    return [it for it in WORKS[measured.work].figures if _further_servers(measured, it)]


def _detailed_rows(measured: Result) -> Iterator[str]:
    work = WORKS[measured.work]
    for position, figure in enumerate(_further_figures(measured)):
        is_first = figure == work.figures[0]
        title = UNITS[figure] if position else _title(work, figure)
        for name in _further_servers(measured, figure):
            values = measured.values(name, figure)
            lead = None if name == "headwater" else middle(measured.leads(name, figure))
            cells = [number(measured.figure(name, it)) if is_first else "" for it in costs(work)]
            yield row(title, name, number(middle(values)), spread(values), number(lead), *cells)
            title = ""


def _setups(results: Sequence[Result]) -> Iterator[str]:
    """A row for each run that has contributed results."""
    yield "| run | date | versions | machine | a round |\n| --- | --- | --- | --- | --- |"
    for setup in dict.fromkeys(measured.setup for measured in results):
        length = f"{setup.seconds:g} s"
        yield row(f"`{setup.command}`", setup.date, setup.versions, setup.machine, length)


def noise_warnings(results: Sequence[Result]) -> list[str]:
    """Names the works to measure again, because the machine was busy."""
    return [
        f"warning: other processes used {cores:.1f} cores while {name} ran {it.work}"
        for it in results
        for name in it.servers
        if (cores := it.figure(name, "others_cores") or 0) >= OTHERS_CORES_MAX
    ]


def _notes(results: Sequence[Result]) -> list[str]:
    """What a reader of the table has to know besides."""
    runs = [(measured, name) for measured in results for name in measured.servers]
    notes = [f"- {name} failed in {it.work}: {why}" for it, name in runs if (why := it.error(name))]
    return [*notes, ""] if notes else []

"""The page of results: one table with speed, processor time and memory, and the method."""

from statistics import median

from .chart import Bar, chart
from .servers import SERVERS
from .works import BUILDS, CPU, WORKS

UNITS = {
    "appends_per_s": "messages/s",
    "creates_per_s": "streams/s",
    "streams_per_s": "streams/s",
    "readers_per_s": "readers/s",
    "mb_per_s": "MB/s",
    "p50_ms": "median ms",
    "p99_ms": "p99 ms",
    "publishing_p99_ms": "p99 ms",
    "server_written_per_byte": "bytes written for each appended one",
    "bytes_per_stream": "bytes/stream",
    "bytes_per_reader": "bytes/reader",
    "log_start_s": "seconds from the log",
    "checkpoint_start_s": "seconds from a checkpoint",
}

#: From here on other work on the machine is told beside the figures that it may have changed.
OTHERS_CORES_MAX = 0.3

INTRODUCTION = """# Benchmarks

How fast is it? This page compares the throughput and latency of Headwater and its rivals.
All do the same work on one machine. The lead is the factor by which Headwater
is ahead of the server in that row; below 1, it is behind. CPU is the server's processor time for
each message, request or delivery, or for each MB of a long stream. Headwater's cache of the newest
messages grows to 67 MB of its memory, unless [`--memory`](operations.md#memory) reduces it.

Each read is measured three times: without `Accept-Encoding`, with `Accept-Encoding: gzip` from a
nearby client, and with the same from a client behind a proxy. "Sent" is the body of one read on
the network. The network here is loopback, where smaller responses save no time. MB/s counts
decompressed bytes.

| work | server | result | lead | CPU µs | sent kB | memory MB | release build |
| --- | --- | ---: | ---: | ---: | ---: | ---: | ---: |"""


class Results:
    """What was measured: medians of figures over the rounds, and of ratios within a round."""

    def __init__(self, lines):
        self._runs = {}
        for line in lines:
            runs = self._runs.setdefault((line["name"], line["server"]), {})
            runs[line["round"]] = line["figures"]

    def servers(self, work):
        """Those that were measured, in the order of the list of servers."""
        return [name for name in SERVERS if (work, name) in self._runs]

    def figure(self, work, server, figure):
        """The median, or None where the figure was never told."""
        values = self._values(work, server, figure).values()
        return median(values) if values else None

    def ratio(self, ours, theirs, figure):
        """The median of the ratios of two runs of one round, each a (work, server).

        What slows a whole round down, slows both runs and leaves their ratio alone.
        """
        own, other = self._values(*ours, figure), self._values(*theirs, figure)
        ratios = [own[number] / other[number] for number in own if other.get(number)]
        return median(ratios) if ratios else None

    def error(self, work, server):
        """The first thing that went wrong in any round, if anything did."""
        runs = self._runs.get((work, server), {}).values()
        return next(filter(None, (it.get("error") or it.get("first_failure") for it in runs)), None)

    def _values(self, work, server, figure):
        runs = self._runs.get((work, server), {})
        told = {number: run.get(figure) for number, run in runs.items()}
        return {number: value for number, value in told.items() if isinstance(value, (int, float))}


def page(lines, options, machine, image):
    """The whole page as Markdown. `image` is the name of the file that has its chart."""
    results = Results(lines)
    works = [work for work in WORKS.values() if results.servers(work.name)]
    rows = [row for work in works for row in _rows(work, results)]
    parts = [INTRODUCTION, *rows, "", f"![The results as bars]({image})", ""]
    parts += [*_notes(works, results), _method(options, machine), *_commands(works)]
    return "\n".join([*parts, ""])


def page_chart(lines):
    """The chart of the works that Headwater and another server have done, as SVG."""
    results, groups = Results(lines), []
    for work in WORKS.values():
        figure = work.figures[0]
        values = {name: results.figure(work.name, name, figure) for name in _shown(work, results)}
        bars = [Bar(name, value, _number(value)) for name, value in values.items() if value]
        if len(bars) > 1:
            groups.append((f"{work.title}: {UNITS[figure]}", bars))
    return chart(groups)


def comparison(lines):
    """The lead of both builds over `headwater-before`, in the result and in processor time."""
    results, rows = Results(lines), [_row("work", "dist", "CPU", "release", "CPU")]
    for work in WORKS.values():
        leads = [
            _lead(results, work, figure, "headwater-before", ours)
            for ours in ("headwater", "headwater-release")
            for figure in (work.figures[0], _cpu_figure(work))
        ]
        rows += [_row(work.name, *map(_number, leads))] if any(leads) else []
    return "\n".join(rows)


def _shown(work, results):
    """The servers that have a row."""
    return [name for name in results.servers(work.name) if name not in BUILDS[1:]]


def _rows(work, results):
    for number, figure in enumerate(work.figures):
        title = UNITS[figure] if number else f"{work.title}: {UNITS[figure]}"
        for name in _shown(work, results):
            is_ours = name == "headwater"
            costs = [None] * 3 if number else [_cpu_figure(work), "sent_kb_per_read", "server_rss_mb"]
            cells = [
                results.figure(work.name, name, figure),
                None if is_ours else _lead(results, work, figure, name),
                *(results.figure(work.name, name, cost) for cost in costs),
                results.figure(work.name, "headwater-release", figure) if is_ours else None,
            ]
            yield _row(title, name, *map(_number, cells))
            title = ""


def _cpu_figure(work):
    return "server_cpu_us_per_mb" if work.name.startswith("catch-up") else CPU


def _lead(results, work, figure, theirs, ours="headwater"):
    pair = [(work.name, ours), (work.name, theirs)]
    return results.ratio(*(pair if figure.endswith("_per_s") else pair[::-1]), figure)


def _method(options, machine):
    rounds = f"{options.rounds} round{'s' if options.rounds != 1 else ''} of {options.seconds:g} s"
    servers = "\n".join(f"| {it.name} | {it.what} |" for it in SERVERS.values() if it.what)
    return f"""## Method

This command builds or installs every server, measures them in turn, and writes this page:

```sh
{options.command}
```

- Machine: {machine}. Client and server share it, so compare figures within this page only.
- Date: {options.date}, Headwater {options.revision}
- {rounds}, each on a new server and data directory. Results are medians of the rounds, and leads
  are medians of the ratios within a round.
- Every server but `ceiling` has each write on disk before it answers.

| server | |
| --- | --- |
{servers}
"""


def _commands(works):
    yield "## Commands\n"
    yield "In the order of the table, `headwater bench` gets these arguments, `--url` and `--pid`:\n"
    for number, work in enumerate(works, 1):
        others = "".join(f"; for {name} `{it}`" for name, it in work.arguments_of.items())
        yield f"{number}. `{work.arguments}`{others}"


def _notes(works, results):
    """What a reader of the table has to know besides."""
    runs = [(work.name, name) for work in works for name in results.servers(work.name)]
    notes = [f"- {run[1]} failed in {run[0]}: {why}" for run in runs if (why := results.error(*run))]
    cores = {run: results.figure(*run, "others_cores") or 0 for run in runs}
    disturbed = {WORKS[run[0]].title: None for run in runs if cores[run] >= OTHERS_CORES_MAX}
    if disturbed:
        titles = ", ".join(f'"{title}"' for title in disturbed)
        notes.append(
            "- The hypervisor, kernel threads or other processes used up to "
            f"{max(cores.values()):.1f} cores during {titles}."
        )
    return [*notes, ""] if notes else []


def _row(*cells):
    return f"| {' | '.join(cells)} |"


def _number(value):
    """Three digits that matter, and thousands apart."""
    if value is None:
        return ""
    if value == 0 or abs(value) >= 100:
        return f"{value:,.0f}"
    return f"{value:.3g}"

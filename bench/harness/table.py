"""The page of results: a comparison with the rivals, and a table for each work."""

from statistics import median

from .chart import Bar, chart
from .measure import arguments_of
from .servers import SERVERS
from .works import COMPARED, CPU, WORKS

UNITS = {
    "appends_per_s": "messages/s",
    "creates_per_s": "streams/s",
    "streams_per_s": "streams/s",
    "mb_per_s": "MB/s",
    "write_mb_per_s": "write MB/s",
    "publish_mb_per_s": "publish MB/s",
    "p50_ms": "p50 ms",
    "p99_ms": "p99 ms",
    "p999_ms": "p99.9 ms",
    "max_ms": "max ms",
    "quiet_p99_ms": "p99 ms without",
    "publishing_p99_ms": "p99 ms during",
    "p99_ratio": "p99 during / without",
    "server_cpu_us_per_op": "server CPU µs/op",
    "server_cpu_us_per_mb": "server CPU µs/MB",
    "server_rss_mb": "server MB",
    "server_rss_with_readers_mb": "server MB",
    "server_written_per_byte": "written/appended",
    "server_cores_idle": "cores while idle",
    "bytes_per_stream": "bytes/stream",
    "bytes_per_reader": "bytes/reader",
    "descriptors": "open files",
    "log_start_s": "s from the log",
    "log_start_cpu_s": "CPU s from the log",
    "checkpoint_start_s": "s from a checkpoint",
    "checkpoint_start_cpu_s": "CPU s from a checkpoint",
    "stop_s": "s to stop",
}

#: Of the figures that lead a work. Higher is better for the others.
LOWER_IS_BETTER = {"p99_ms", "bytes_per_stream", CPU}

#: A table has the ratio to each of these.
RIVALS = ("ds-rust", "redis", "ceiling-fsync", "headwater-before")

SERVERS_HEAD = "| server | |"

#: From here on other work on the machine is told beside the figures that it may have changed.
OTHERS_CORES_MAX = 0.3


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

    def errors(self, work, server):
        """What went wrong in any round, each told once."""
        runs = self._runs.get((work, server), {}).values()
        told = [run.get("error") or run.get("first_failure") for run in runs]
        return list(dict.fromkeys(text for text in told if text))

    def _values(self, work, server, figure):
        runs = self._runs.get((work, server), {})
        told = {number: run.get(figure) for number, run in runs.items()}
        return {number: value for number, value in told.items() if isinstance(value, (int, float))}


def page(lines, options, machine, image, earlier=None):
    """The whole page as Markdown. `image` is the name of the file that has its chart.

    Works that were not measured keep what the page `earlier` says of them.
    """
    results, sections = Results(lines), dict(earlier.sections) if earlier else {}
    for work in WORKS.values():
        if results.servers(work.name):
            run = _run(options, machine, earlier) if earlier else ""
            sections[work.title] = _section(work, results, options) + run
    method = sections.get("Method", _method(options, machine)).partition(SERVERS_HEAD)[0]
    parts = [_comparison(_rows(results, earlier), image), method + _servers()]
    parts += [sections[work.title] for work in WORKS.values() if work.title in sections]
    return "\n".join(parts)


def page_chart(lines, earlier=None):
    """The chart of the comparison as SVG."""
    groups = []
    for row in _rows(Results(lines), earlier):
        texts = {name: row[name] for name in COMPARED if row.get(name, "-") != "-"}
        bars = [Bar(name, float(text.replace(",", "")), text) for name, text in texts.items()]
        groups.append((f"{row['work']}: {row['figure']}", bars))
    return chart(groups)


def _rows(results, earlier):
    """The cells by column for each work that Headwater and a rival have done."""
    for work in WORKS.values():
        figures = {name: results.figure(work.name, name, work.figures[0]) for name in COMPARED}
        figures = {name: value for name, value in figures.items() if value is not None}
        if "headwater" in figures and len(figures) > 1:
            numbers = figures | {"lead": _lead(work, figures, results)}
            cells = {column: _number(value) for column, value in numbers.items()}
            yield {"work": work.title, "figure": _unit(work), **cells}
        elif earlier and work.title in earlier.rows and not results.servers(work.name):
            yield earlier.rows[work.title]


def _unit(work):
    figure = work.figures[0]
    return UNITS[figure] + (" (lower is better)" if figure in LOWER_IS_BETTER else "")


def _comparison(rows, image):
    columns = ("work", "figure", *COMPARED, "lead")
    lines = ["# Benchmarks", "", _row(*columns), "| --- | --- |" + " ---: |" * (len(columns) - 2)]
    lines += [_row(*(row.get(column, "-") for column in columns)) for row in rows]
    legend = "The lead is the factor by which Headwater is ahead of the best rival."
    image = f"![The figures of the table as bars]({image})"
    return "\n".join([*lines, "", f"{legend} Below 1, it is behind.", "", image, ""])


def _lead(work, names, results):
    figure, ours = work.figures[0], (work.name, "headwater")
    pairs = [(ours, (work.name, name)) for name in names if name != "headwater"]
    pairs = [pair[::-1] if figure in LOWER_IS_BETTER else pair for pair in pairs]
    ratios = [results.ratio(*pair, figure) for pair in pairs]
    return min((ratio for ratio in ratios if ratio is not None), default=None)


def _method(options, machine):
    return f"""## Method

This command builds or installs every server, measures all of them on the same work in turn, and
writes this page:

```sh
{options.command}
```

Client and servers share one machine, so that server CPU per operation is often the sharper figure
than throughput. Compare figures within one page only.

- Machine: {machine}
- Date: {options.date}, Headwater {options.revision}
- {_rounds(options)}, the servers interleaved, each run on a fresh server and data
  directory. Figures are medians of the rounds, ratios are medians of the ratios within a round.
- MB are 10^6 bytes. Every acknowledged write of every server but `ceiling` is on disk.

"""


def _rounds(options):
    return f"{options.rounds} round{'s' if options.rounds != 1 else ''} of {options.seconds:g} s"


def _run(options, machine, earlier):
    """How a section was measured that is newer than the rest of its page."""
    where = "" if machine in earlier.sections.get("Method", "") else f" Machine: {machine}."
    when = f"{options.date}, Headwater {options.revision}, {_rounds(options)}"
    return f"\nFrom another run ({when}): `{options.command}`.{where}\n"


def _servers():
    servers = "\n".join(f"| {server.name} | {server.what} |" for server in SERVERS.values())
    return f"""{SERVERS_HEAD}
| --- | --- |
{servers}

Each command below needs a running server: give its URL with `--url`, and its process id with
`--pid` for the figures of the server.
"""


def _section(work, results, options):
    names = results.servers(work.name)
    rivals = [name for name in RIVALS if name in names]
    rivals += ["headwater"] if "headwater-tls" in names else []
    columns = ["server", *(UNITS.get(figure, figure) for figure in work.figures)]
    columns += [f"× {name}" for name in rivals]
    command = f"`headwater bench {' '.join(arguments_of(work, options))}`"
    lines = [f"## {work.title}", "", command, "", _row(*columns)]
    lines.append("| --- |" + " ---: |" * (len(columns) - 1))
    for name in names:
        cells = [results.figure(work.name, name, figure) for figure in work.figures]
        for rival in rivals:
            ours, theirs = (work.name, name), (work.name, rival)
            cells.append(results.ratio(ours, theirs, work.figures[0]))
        lines.append(_row(name, *map(_number, cells)))
    return "\n".join([*lines, "", *_notes(work, names, results)])


def _notes(work, names, results):
    """What a reader of the table has to know besides."""
    others = [results.figure(work.name, name, "others_cores") or 0 for name in names]
    notes = []
    if max(others) >= OTHERS_CORES_MAX:
        busiest = f"up to {max(others):.1f} cores"
        notes += [f"Not a quiet machine: other processes used {busiest} meanwhile.", ""]
    failures = [
        f"- {name}: {error}" for name in names for error in results.errors(work.name, name)
    ]
    return notes + (["What failed:", "", *failures, ""] if failures else [])


def _row(*cells):
    return f"| {' | '.join(map(str, cells))} |"


def _number(value):
    """Three digits that matter, and thousands apart."""
    if value is None:
        return "-"
    if value == 0 or abs(value) >= 100:
        return f"{value:,.0f}"
    return f"{value:.3g}"

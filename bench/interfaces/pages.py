"""The last section of both pages of benchmarks: a summary, and the results with their method."""

from collections.abc import Callable, Sequence

from bench.harness.pages import INTERFACES_HEADING
from bench.harness.table import number

from .results import Row
from .tables import amount, table
from .tasks import PACKAGE_TASKS, PACKAGES, PUBLISHED_SIZES, TASKS, WITH_RIVAL, sides_of

SMALL, LARGE = PUBLISHED_SIZES
PUBLISHED_SIDES = ("ours", "rival", "floor")
RIVALLED = [client for client in PACKAGES if client in WITH_RIVAL]

LEADING = """{heading}

Each client package was timed against `ds-rust` with the official client of the same language. The
rival is faster in {lost} of the {compared} cases. The second page has [the results]({details}),
and those of the commands.
"""

DETAILS = """{heading}

These tables time what an application calls. The rival is `ds-rust` with the official client of the
same language. The floor is the package's HTTP library plus JSON, with no retries and no protection
against duplicates. The figures are from {origin}.

This is the speed-up over the rival. Below 1 the rival wins; those cases are bold. crates.io has no
official client, so Rust has only a floor.

{speed_ups}

With a twentieth of each input, the rival wins in {lost_small} of these cases.

This is Headwater's time as a multiple of the floor, so less is better.

{floors}

The floor of a command is `curl`, or `cp` and `sync` for a backup. Unlike its floor, `export` syncs.

{commands}

This is the server's CPU time for a chat of 100 kB that was written a moment ago.

{replays}

A page that only appends and follows loads {ours} kB of the TypeScript package, minified and
gzipped, or {rival} kB of the official client.

### Method

`bench/interfaces/run --pages` measures these tables, and prints the time of each side.

- The messages are seeded JSON of about 100 bytes: edits, pieces of prose in several scripts, and
  events. A message of 1 MB has prose and 2,000 of those. The small input is a twentieth of the
  large one.
- Each side has a server and a client process of its own. After a warm-up, the sides take turns. A
  time is the median of the rounds, and a ratio is the median of each round's ratio. A rival that
  takes more than 2 s and ten times our time gets one round.
- After each run, the script compares the stored messages or the command's output with the input.
  For a package's read, it checks the number of messages, the sum of their ids, and the last one.
- Headwater runs at its defaults. The official clients follow with SSE, and batch concurrent
  appends. For a writer, TypeScript's uses its producer. Python's has none, so it gets 1,000
  concurrent appends at a time, or posts arrays if it is the blocking one.
- The floors are `fetch`, aiohttp, `http.client` and hyper, with the standard JSON library or
  `serde_json`.
  A floor sends the messages of 64 callers in one request, and reads a stream in one response. So a
  package that parses faster, or reads ahead, can beat it. `curl` uploads prepared arrays.
- CPU is the time of the client process, or that of the server for a replay. A follower gets 1,000
  messages a second in total, and its connections are open before the clock starts.
- Headwater gets the chats for a replay side by side, with an append for each message, and `ds-rust`
  gets each in one append. A repeated replay follows at least two others. With gzip, `ds-rust` runs
  behind nginx, and the CPU time is that of both.

{setups}
"""


def missing(results: Sequence[Row]) -> list[str]:
    """The clients and tasks for which the pages lack a size or a side."""
    complete = {(it.client, it.task, it.size) for it in results if _has_all_sides(it)}
    return [
        f"{client} {task.name}"
        for client, tasks in TASKS.items()
        for task in tasks
        if not all((client, task.name, size) in complete for size in PUBLISHED_SIZES)
    ]


def lost_cases(results: Sequence[Row], size: str = LARGE) -> tuple[int, int]:
    """In how many tasks of the packages the rival wins, and how many have a rival."""
    rows = (it for it in results if it.size == size and it.client in RIVALLED)
    speed_ups = [ratio for it in rows if (ratio := it.ratio("rival", "ours"))]
    return sum(ratio < 1 for ratio in speed_ups), len(speed_ups)


def leading_section(results: Sequence[Row], details: str) -> str:
    """`details` is the link to the section on the second page."""
    lost, compared = lost_cases(results)
    return LEADING.format(heading=INTERFACES_HEADING, lost=lost, compared=compared, details=details)


def details_section(results: Sequence[Row]) -> str:
    large = [it for it in results if it.size == LARGE]
    commands = [
        [it.title, amount(it, "ours"), amount(it, "floor"), _over_floor(it)]
        for it in large
        if it.client == "commands"
    ]
    replays = [
        [it.title, _microseconds_each(it, "ours"), _microseconds_each(it, "rival"), _speed_up(it)]
        for it in large
        if it.client == "server"
    ]
    (bundle,) = (it for it in large if it.client == "browser")
    timed = [it for it in results if it.size in PUBLISHED_SIZES and it.client != "browser"]
    setups = dict.fromkeys((*it.setup, str(len(it.rounds))) for it in timed)
    return DETAILS.format(
        heading=INTERFACES_HEADING,
        origin=" and ".join(dict.fromkeys(it.revision for it in large)),
        lost_small=lost_cases(results, SMALL)[0],
        speed_ups=_by_package(large, RIVALLED, _speed_up),
        floors=_by_package(large, list(PACKAGES), _over_floor),
        commands=table(["command", "ms", "floor ms", "multiple of the floor"], commands),
        replays=table(["task", "µs a chat", "rival's µs", "speed-up"], replays),
        ours=amount(bundle, "ours"),
        rival=amount(bundle, "rival"),
        setups=table(["run", "date", "version", "machine", "rounds"], setups, labels=4),
    )


def _has_all_sides(result: Row) -> bool:
    sides = result.definition.sides_among(sides_of(result.client, PUBLISHED_SIDES))
    return all(result.median(side) for side in sides)


def _speed_up(result: Row) -> str:
    ratio = result.ratio("rival", "ours")
    return f"**{number(ratio)}**" if ratio and ratio < 1 else number(ratio)


def _over_floor(result: Row) -> str:
    return number(result.ratio("ours", "floor"))


def _microseconds_each(result: Row, side: str) -> str:
    return number((result.median(side) or 0) * 1e6 / result.definition.count_in(result.size))


def _by_package(results: Sequence[Row], clients: Sequence[str], cell: Callable[[Row], str]) -> str:
    """A row for each task that has a figure."""
    cells = {(it.client, it.task): cell(it) for it in results}
    rows = [
        [task.title_in(LARGE), *(cells[client, task.name] for client in clients)]
        for task in PACKAGE_TASKS
    ]
    return table(["task", *(PACKAGES[it] for it in clients)], [it for it in rows if any(it[1:])])

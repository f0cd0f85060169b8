"""Where Headwater leads and where it trails, by one rule for the README and the first page."""

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median

from .ordinary import APPENDS, LIVE_READS, REPLAYS, SMALL_READS, Ordinary
from .results import Result
from .works import MEMORY, WORKS

#: A smaller advantage can vanish on another machine.
LEAD_MIN = 1.3
LEADS, EQUAL, TRAILS = VERDICTS = ("Headwater leads in", "about equal", "Headwater trails in")


@dataclass(frozen=True)
class Topic:
    """What a reader calls one or several works."""

    name: str
    #: All figures of these count.
    works: tuple[str, ...]
    #: A figure that also counts in every other work.
    everywhere: str | None = None


@dataclass(frozen=True)
class Rival:
    """A rival as the README calls it, and the topics in which it is compared."""

    name: str
    #: A work has one of these.
    servers: tuple[str, ...]
    topics: tuple[Topic, ...]


def _names(rows: Sequence[Ordinary]) -> tuple[str, ...]:
    return tuple(row.name for row in rows)


PLAIN_APPENDS = (
    *("append-64", "append-sustained", "append-1", "append-1000", "append-16k", "append-alone"),
    *("open-loop", *_names(APPENDS)),
)

RIVALS = (
    Rival(
        "the Rust server `durable-streams`",
        ("ds-rust", "ds-rust+nginx"),
        (
            Topic("appends without TLS", PLAIN_APPENDS),
            Topic("appends with TLS", ("append-tls",)),
            Topic("creating streams", ("create",)),
            Topic("loading a large document", ("newcomer", "newcomer-proxied")),
            Topic("small reads", _names(SMALL_READS)),
            Topic("long uncompressed reads", ("catch-up-1", "catch-up-8")),
            Topic("long reads with gzip", ("catch-up-1-proxied", "catch-up-8-proxied")),
            Topic("live delivery", ("fan-out", "pairs", *_names(LIVE_READS))),
            Topic("replays with gzip", ("chat-proxied", "replay-proxied")),
            Topic("uncompressed replays", ("chat", "replay", *_names(REPLAYS))),
            Topic("a chat's first replay", ("busy-chat", "busy-chat-store")),
            Topic("memory use", ("idle",), MEMORY),
        ),
    ),
    Rival(
        "Redis Streams",
        ("redis",),
        (
            Topic("single appends", ("append-64",)),
            Topic("batches", ("append-many",)),
            Topic("live delivery", ("pairs",)),
        ),
    ),
)


def verdicts(rival: Rival, results: Sequence[Result]) -> dict[str, list[str]]:
    """The names of the topics for each verdict. A topic that lacks a result can only be lost."""
    found: dict[str, list[str]] = {verdict: [] for verdict in VERDICTS}
    for topic in rival.topics:
        rows = _speed_ups(rival, topic, results)
        verdict = _verdict(list(rows.values()))
        is_complete = all((work, WORKS[work].figures[0]) in rows for work in topic.works)
        if is_complete or verdict == TRAILS:
            found[verdict].append(topic.name)
    return found


def _speed_ups(
    rival: Rival, topic: Topic, results: Sequence[Result]
) -> dict[tuple[str, str], list[float]]:
    """The speed-ups of each measured row of a topic, by its work and its figure."""
    rows = {}
    for result in results:
        own = WORKS[result.work].figures if result.work in topic.works else ()
        for figure in filter(None, (*own, topic.everywhere)):
            if leads := [it for server in rival.servers for it in result.leads(server, figure)]:
                rows[result.work, figure] = leads
    return rows


def _verdict(rows: Sequence[Sequence[float]]) -> str:
    if any(max(speed_ups) < 1 or median(speed_ups) <= 1 / LEAD_MIN for speed_ups in rows):
        return TRAILS
    return LEADS if all(min(speed_ups) >= LEAD_MIN for speed_ups in rows) else EQUAL

"""Where Headwater leads and where it trails, by one rule for the README and the first page."""

from collections.abc import Sequence
from dataclasses import dataclass

from .results import Measured
from .works import MEMORY, WORKS

#: A smaller advantage can vanish on another machine.
LEAD_MIN = 1.3
LEADS, EQUAL, TRAILS = VERDICTS = ("Headwater leads in", "about equal", "Headwater trails in")


@dataclass(frozen=True)
class Topic:
    """What a reader calls one or several works."""

    name: str
    works: tuple[str, ...]
    #: Without it, the first figure of each work counts.
    figure: str | None = None


@dataclass(frozen=True)
class Rival:
    """A rival as the README calls it, and the topics in which it is compared."""

    name: str
    #: A work has one of these.
    servers: tuple[str, ...]
    topics: tuple[Topic, ...]


RIVALS = (
    Rival(
        "the Rust server `durable-streams`",
        ("ds-rust", "ds-rust+nginx"),
        (
            Topic("appends without TLS", ("append-64", "append-sustained")),
            Topic("appends with TLS", ("append-tls",)),
            Topic("creating streams", ("create",)),
            Topic("loading a document", ("newcomer", "newcomer-proxied")),
            Topic("long uncompressed reads", ("catch-up-1",)),
            Topic("live delivery", ("fan-out", "pairs")),
            Topic("replays with gzip", ("chat-proxied",)),
            Topic("uncompressed replays", ("chat",)),
            Topic("a chat's first replay", ("busy-chat", "busy-chat-store")),
            Topic("memory use", ("append-64",), MEMORY),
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


def verdicts(rival: Rival, results: Sequence[Measured]) -> dict[str, list[str]]:
    """The names of the topics for each verdict. A topic that lacks a result has no verdict."""
    by_work = {measured.work: measured for measured in results}
    found: dict[str, list[str]] = {verdict: [] for verdict in VERDICTS}
    for topic in rival.topics:
        works = [_speed_ups(by_work.get(work), rival, topic) for work in topic.works]
        if all(works):
            found[_verdict(works)].append(topic.name)
    return found


def _speed_ups(measured: Measured | None, rival: Rival, topic: Topic) -> list[float]:
    if measured is None:
        return []
    figure = topic.figure or WORKS[measured.work].figures[0]
    return [lead for server in rival.servers for lead in measured.leads(server, figure)]


def _verdict(works: Sequence[Sequence[float]]) -> str:
    if any(max(speed_ups) < 1 for speed_ups in works):
        return TRAILS
    return LEADS if all(min(speed_ups) >= LEAD_MIN for speed_ups in works) else EQUAL

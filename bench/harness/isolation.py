"""The loads of `bench/bucket-limits`, and its table."""

from dataclasses import dataclass
from statistics import median

#: The highest allowed p99 of the other customers, as a multiple of that in the baseline.
RATIO_MAX = 1.5


@dataclass(frozen=True)
class Load:
    """What one customer sends while the others are measured."""

    title: str
    #: As a multiple of its limit. With `None`, each connection sends as fast as it is answered.
    factor: int | None
    is_limited: bool = True
    #: To a second server, so that it shares only the machine with the others.
    is_elsewhere: bool = False


BASELINE = Load("sends nothing", 0)
FLOOD = Load("sends ten times its limit", 10)
LOADS = [
    BASELINE,
    Load("sends at its limit", 1),
    FLOOD,
    Load("the same to a second server", 10, is_elsewhere=True),
    Load("the same without a limit", 10, is_limited=False),
    Load("sends without a pause", None),
    Load("the same without a limit", None, is_limited=False),
]


@dataclass(frozen=True)
class Run:
    """The result of one load in one round. The rates are those of the one customer."""

    p99_ms: float
    accepted_per_s: float = 0
    refused_per_s: float = 0
    #: For how long a hypervisor has paused the cores meanwhile.
    steal_ms: float = 0


Round = dict[Load, Run]


def check(load: Load, limit: int, run: Run) -> None:
    """Fails if a run has not measured the load that it names."""
    sent = run.accepted_per_s + run.refused_per_s
    if load.factor and sent < 0.9 * load.factor * limit:
        raise ValueError(f"{load.title}: the client has sent only {sent:.0f} requests a second")
    if load.is_limited and run.accepted_per_s > 1.5 * limit:
        raise ValueError(f"{load.title}: {run.accepted_per_s:.0f} requests a second were accepted")


def ratio(rounds: list[Round], load: Load) -> float:
    """The median change of p99. It is taken within each round, since the machine's speed varies."""
    return median(runs[load].p99_ms / runs[BASELINE].p99_ms for runs in rounds)


def table(rounds: list[Round]) -> str:
    lines = [
        "| one customer | accepted/s | refused/s | p99 of the others | ratio | steal time |",
        "| --- | ---: | ---: | ---: | ---: | ---: |",
    ]
    for load in LOADS:
        runs = [runs[load] for runs in rounds]
        accepted = median(run.accepted_per_s for run in runs)
        refused = median(run.refused_per_s for run in runs)
        p99 = median(run.p99_ms for run in runs)
        cells = f"{accepted:,.0f} | {refused:,.0f} | {p99:.2f} ms | {ratio(rounds, load):.2f}"
        steal = median(run.steal_ms for run in runs)
        lines.append(f"| {load.title} | {cells} | {steal:.0f} ms |")
    return "\n".join(lines)

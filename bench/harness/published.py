"""The results that the pages show. They are committed, so that a run can renew some of them."""

import json
from collections.abc import Callable, Iterable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import median

from .results import Result, Setup, costs
from .servers import ROOT, SERVERS
from .works import WORKS

PUBLISHED = ROOT / "bench" / "results.jsonl"

#: By server and figure: the lowest value of all rounds, their median and the highest, or only the
#: median.
Summaries = dict[str, dict[str, list[float]]]


@dataclass(frozen=True)
class Published(Result):
    """A summary of all rounds of one work."""

    results: Summaries
    speed_ups: Summaries
    errors: dict[str, str]

    @staticmethod
    def of(result: Result) -> "Published":
        work = WORKS[result.work]
        servers = [name for name in result.servers if SERVERS[name].what]

        def summaries(names: Iterable[str], find: Callable[[str, str], list[float]]) -> Summaries:
            shown = (*work.figures, *costs(work))
            return {
                name: {it: _summary(values) for it in shown if (values := find(name, it))}
                for name in names
            }

        return Published(
            result.work,
            result.setup,
            summaries(servers, result.values),
            summaries((name for name in servers if name != "headwater"), result.leads),
            {name: why for name in servers if (why := result.error(name))},
        )

    @property
    def servers(self) -> list[str]:
        return [name for name in SERVERS if name in self.results]

    def values(self, server: str, figure: str) -> list[float]:
        return self.results.get(server, {}).get(figure, [])

    def leads(self, rival: str, figure: str) -> list[float]:
        return self.speed_ups.get(rival, {}).get(figure, [])

    def error(self, server: str) -> str | None:
        return self.errors.get(server)


def read(file: Path = PUBLISHED) -> list[Published]:
    lines = map(json.loads, file.read_text(encoding="utf-8").splitlines())
    return [Published(**(line | {"setup": Setup(**line["setup"])})) for line in lines]


def text(results: Sequence[Published]) -> str:
    """The content of the file, with a line for each work."""
    return "".join(f"{json.dumps(asdict(result))}\n" for result in results)


def renewed(published: Sequence[Published], measured: Iterable[Result]) -> list[Published]:
    """`published`, in which each measured work replaces a result that is not newer."""
    both = sorted([*published, *map(Published.of, measured)], key=lambda it: it.setup.date)
    newest = {result.work: result for result in both}
    return [newest[name] for name in WORKS if name in newest]


def _summary(values: Sequence[float]) -> list[float]:
    kept = [min(values), median(values), max(values)] if len(values) > 1 else values
    return [round(value, 4) for value in kept]

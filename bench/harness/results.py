"""What was measured. Each work has a file, so that several runs add up to the same pages."""

import json
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import median
from typing import Any

from .servers import SERVERS, build_name
from .works import CPU, MEMORY, WORKS, Work

#: What `headwater bench --json` has printed for one server in one round.
Figures = Mapping[str, Any]


@dataclass(frozen=True)
class Setup:
    """What all works of one run of `bench/run` have in common."""

    command: str
    date: str
    versions: str
    machine: str
    seconds: float
    #: The version that the binary names, and its key in `BUILD_NAMES` if that is known.
    version: str = "unknown"
    build: str | None = None


@dataclass(frozen=True)
class Result(ABC):
    """What the pages need to know of one work."""

    work: str
    setup: Setup

    @property
    @abstractmethod
    def servers(self) -> list[str]:
        """Those that were measured, in the order of the list of servers."""

    @abstractmethod
    def values(self, server: str, figure: str) -> list[float]:
        """The results of the rounds."""

    @abstractmethod
    def leads(self, rival: str, figure: str) -> list[float]:
        """The factors by which Headwater was ahead of `rival` in the rounds."""

    @abstractmethod
    def error(self, server: str) -> str | None:
        """The first thing that went wrong in any round, if anything did."""

    def figure(self, server: str, figure: str) -> float | None:
        return middle(self.values(server, figure))


@dataclass(frozen=True)
class Measured(Result):
    """All rounds of one work."""

    #: The figures of each server.
    rounds: list[dict[str, Figures]]

    def save(self, folder: Path) -> None:
        """Replaces the earlier results of the work."""
        folder.mkdir(parents=True, exist_ok=True)
        (folder / f"{self.work}.json").write_text(json.dumps(asdict(self)), encoding="utf-8")

    @property
    def servers(self) -> list[str]:
        return [name for name in SERVERS if any(name in figures for figures in self.rounds)]

    def values(self, server: str, figure: str) -> list[float]:
        values = (_value(figures, server, figure) for figures in self.rounds)
        return [value for value in values if value is not None]

    def leads(self, rival: str, figure: str) -> list[float]:
        """What slows a whole round down slows both servers, and leaves their ratio alone."""
        order = ("headwater", rival) if figure.endswith("_per_s") else (rival, "headwater")
        pairs = ([_value(figures, name, figure) for name in order] for figures in self.rounds)
        return [above / below for above, below in pairs if above is not None and below]

    def error(self, server: str) -> str | None:
        runs = (figures.get(server, {}) for figures in self.rounds)
        return next(filter(None, (it.get("error") or it.get("first_failure") for it in runs)), None)


def load(folder: Path) -> list[Measured]:
    """The results in `folder`, in the order of the works."""
    files = (folder / f"{name}.json" for name in WORKS)
    saved = (json.loads(file.read_text(encoding="utf-8")) for file in files if file.exists())
    return [Measured(it["work"], Setup(**it["setup"]), it["rounds"]) for it in saved]


def origin(results: Iterable[Result]) -> str:
    """Names each version and build of Headwater that has contributed to `results`."""
    names = (f"{build_name(it.setup.build)} of version {it.setup.version}" for it in results)
    return " and ".join(dict.fromkeys(names))


def costs(work: Work) -> tuple[str, ...]:
    """What the pages show beside the figures of a work."""
    return (cpu_figure(work), "sent_kb_per_read", MEMORY)


def cpu_figure(work: Work) -> str:
    return "server_cpu_us_per_mb" if work.name.startswith("catch-up") else CPU


def middle(values: Iterable[float]) -> float | None:
    """The median, or None without values."""
    ordered = sorted(values)
    return median(ordered) if ordered else None


def _value(figures: Mapping[str, Figures], server: str, figure: str) -> float | None:
    value = figures.get(server, {}).get(figure)
    return value if isinstance(value, (int, float)) else None

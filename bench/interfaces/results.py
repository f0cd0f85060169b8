"""What was measured. Each row has a file, so that several runs add up to the same pages."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path

from bench.harness.results import middle

from .tasks import SIZES, TASKS, Task
from .timing import Figures


@dataclass(frozen=True)
class Row:
    """All rounds of one task through one client in one size."""

    client: str
    task: str
    size: str
    #: The figures of each side.
    rounds: list[dict[str, Figures]]
    #: The command, date, versions and machine.
    setup: list[str]

    @property
    def definition(self) -> Task:
        return next(task for task in TASKS[self.client] if task.name == self.task)

    @property
    def title(self) -> str:
        return self.definition.title_in(self.size)

    @property
    def revision(self) -> str:
        return self.setup[2]

    def median(self, side: str, figure: str | None = None) -> float | None:
        figure = figure or self.definition.figure
        return middle(it[side][figure] for it in self.rounds if figure in it.get(side, {}))

    def ratios(self, above: str, below: str, figure: str | None = None) -> list[float]:
        """One for each round with both sides. What slows a whole round leaves its ratio alone."""
        figure = figure or self.definition.figure
        pairs = ([it.get(side, {}).get(figure) for side in (above, below)] for it in self.rounds)
        return [first / second for first, second in pairs if first and second]

    def ratio(self, above: str, below: str, figure: str | None = None) -> float | None:
        return middle(self.ratios(above, below, figure))

    def save(self, folder: Path) -> None:
        """Replaces the earlier results of the row."""
        folder.mkdir(parents=True, exist_ok=True)
        _file(folder, self.client, self.task, self.size).write_text(json.dumps(asdict(self)))


def load(folder: Path) -> list[Row]:
    """The rows in `folder`, in the order of the tables."""
    files = (
        _file(folder, client, task.name, size)
        for client, tasks in TASKS.items()
        for task in tasks
        for size in SIZES
    )
    return [Row(**json.loads(file.read_text())) for file in files if file.exists()]


def _file(folder: Path, client: str, task: str, size: str) -> Path:
    return folder / f"{client}.{task}.{size}.json"

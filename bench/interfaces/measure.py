"""Measures the tasks of one client. Its servers and workers serve all tasks and rounds."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial

from . import bundle, commands, packages, replays
from .inputs import Inputs
from .sides import Side, Stack, start_sides
from .tasks import BUNDLE, PACKAGES, Task
from .timing import Figures, Trial, interleave
from .workers import start_worker

#: Prepares a task with a name and a count for one side.
Prepare = Callable[[str, int], Trial]

#: Before the rounds, each side does the task once in this size, which compiles and caches its code.
WARM_UP_SIZE = "small"


@contextmanager
def start_client(
    stack: Stack, inputs: Inputs, client: str, names: Sequence[str]
) -> Iterator[dict[str, Prepare]]:
    with start_sides(stack, names) as sides, ExitStack() as workers:

        def preparer(side: Side) -> Prepare:
            if client in PACKAGES:
                worker = workers.enter_context(start_worker(client, side))
                return partial(packages.prepare, worker, inputs)
            if client == "browser":
                return lambda _task, _count: partial(bundle.measure, side)
            module = commands if client == "commands" else replays
            return partial(module.prepare, side, inputs)

        yield {side.name: preparer(side) for side in sides}


def measure_task(
    sides: dict[str, Prepare], task: Task, sizes: Sequence[str], rounds: int
) -> Iterator[tuple[str, list[dict[str, Figures]]]]:
    """Yields each size with its rounds."""

    def run(count: int, times: int) -> list[dict[str, Figures]]:
        trials = {name: sides[name](task.name, count) for name in task.sides_among(sides)}
        return interleave(trials, times) if trials else []

    if task == BUNDLE:
        rounds = 1
    elif list(sizes) != ["tiny"]:
        run(task.count_in(WARM_UP_SIZE), 1)
    for size in sizes:
        yield size, run(task.count_in(size), rounds)

"""The clocks, and the order in which the sides take turns."""

import resource
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from bench.harness.chats import WrongResponse
from tests.support.measurements import processor_seconds

#: The result of one side in one round: `seconds`, `cpu_seconds` or `bytes`.
Figures = dict[str, float]
#: Runs a prepared task once on one side, and checks its result.
Trial = Callable[[], Figures]

#: No side may take longer for one task.
RUN_SECONDS_MAX = 300
#: A rival that takes this long, and that many times as long as we do, gets no further round.
SLOW_SECONDS = 2
SLOW_FACTOR = 10

IDLE_LOOK_SECONDS = 0.01
IDLE_CORES = 0.05
IDLE_LOOKS_MAX = 300


def cpu_seconds_of(pids: Sequence[int]) -> float:
    return sum(map(processor_seconds, pids))


def cpu_seconds_of_children() -> float:
    """Of those that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


@contextmanager
def stopwatch(cpu_seconds: Callable[[], float]) -> Iterator[Figures]:
    """The figures are there after the block."""
    figures: Figures = {}
    cpu, clock = cpu_seconds(), time.perf_counter()
    yield figures
    figures["seconds"] = time.perf_counter() - clock
    figures["cpu_seconds"] = cpu_seconds() - cpu


@contextmanager
def time_limit(process: subprocess.Popen[bytes]) -> Iterator[None]:
    """The `timeout` of `subprocess` polls, which would add up to 50 ms to a measurement."""
    watchdog = threading.Timer(RUN_SECONDS_MAX, process.kill)
    watchdog.start()
    try:
        yield
    finally:
        watchdog.cancel()


def run_to_end(command: Sequence[str], stdin: bytes = b"", folder: Path | None = None) -> bytes:
    """Returns the output."""
    pipe = subprocess.PIPE
    process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, cwd=folder)
    with process, time_limit(process):
        output, errors = process.communicate(stdin)
    if process.returncode:
        raise WrongResponse(f"{command} exited with {process.returncode}: {errors.decode()[-999:]}")
    return output


def wait_until_idle(pids: Sequence[int]) -> None:
    """So that a compaction or a garbage collection does not count for the next side."""
    for _ in range(IDLE_LOOKS_MAX):
        before = cpu_seconds_of(pids)
        time.sleep(IDLE_LOOK_SECONDS)
        if cpu_seconds_of(pids) - before < IDLE_CORES * IDLE_LOOK_SECONDS:
            return


def interleave(trials: Mapping[str, Trial], rounds: int) -> list[dict[str, Figures]]:
    """The figures of each side in each round. Another side goes first each time."""
    sides, results = list(trials), []
    for number in range(rounds):
        first = number % len(sides)
        figures = {side: trials[side]() for side in sides[first:] + sides[:first]}
        results.append(figures)
        if _is_rival_slow(figures):
            sides.remove("rival")
    return results


def _is_rival_slow(figures: Mapping[str, Figures]) -> bool:
    ours, rival = (figures.get(side, {}).get("seconds", 0) for side in ("ours", "rival"))
    return bool(ours) and rival > max(SLOW_SECONDS, SLOW_FACTOR * ours)

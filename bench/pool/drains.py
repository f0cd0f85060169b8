"""Lets the sides drain the same load in turn, and compares their times."""

import argparse
import tempfile
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import NamedTuple

from bench.harness.servers import Installation, home, serving
from bench.object_store.node import Node
from bench.object_store.table import heading, row
from bench.pool.sides import ROOT, PoolServer, RedisServer, Worker, start_worker
from tests.support.measurements import processor_seconds

#: Each slot of `redis` reads and acknowledges its own messages. `redis-batched` does so for all
#: slots at once, so that the slowest handler would delay the others.
REDIS_SIDES = ["redis", "redis-batched"]
#: The default of the packages.
MAX_BATCH = 100


class Load(NamedTuple):
    streams: int
    #: In each stream.
    messages: int
    slots: int


class Cost(NamedTuple):
    """The time for one message, and the CPU time that the worker and the server take for it."""

    seconds: float
    worker_seconds: float
    server_seconds: float


@dataclass(frozen=True)
class Side:
    name: str
    server: PoolServer | RedisServer
    worker: Worker

    def drain(self, load: Load) -> Cost:
        queue, count = self.server.fill(load.streams, load.messages), load.streams * load.messages
        before = {pid: processor_seconds(pid) for pid in (self.worker.process.pid, self.server.pid)}
        size = min(load.messages, MAX_BATCH)
        (seconds,) = self.worker.seconds("drain", queue, count, load.slots, size)
        worker, server = (processor_seconds(pid) - used for pid, used in before.items())
        assert self.server.unfinished(queue) == 0, "messages are not acknowledged"
        return Cost(seconds / count, worker / count, server / count)


def pool_sides(
    stack: ExitStack,
    language: str,
    options: argparse.Namespace,
    start: Callable[[Path | None], AbstractContextManager[Node]],
) -> list[Side]:
    """This version, and the one to compare it with. `start` takes the binary of a server."""
    versions = {"headwater": (ROOT, None)}
    if options.before or options.before_binary:
        versions["before"] = (options.before or ROOT).resolve(), options.before_binary
    sides = []
    for name, (checkout, binary) in versions.items():
        server = PoolServer(stack.enter_context(start(binary)))
        worker = stack.enter_context(start_worker(language, "headwater", server.url, checkout))
        sides.append(Side(name, server, worker))
    return sides


def disk_sides(stack: ExitStack, language: str, options: argparse.Namespace) -> list[Side]:
    sides = pool_sides(stack, language, options, lambda binary: Node.temporary(binary=binary))
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    path = stack.enter_context(home("redis", folder))
    process, url = stack.enter_context(serving(Installation(folder), "redis", path))
    for name in REDIS_SIDES:
        worker = stack.enter_context(start_worker(language, name, url))
        sides.append(Side(name, RedisServer(url, process.pid), worker))
    return sides


def take_turns(sides: list[Side], load: Load, rounds: int) -> list[tuple[Cost, ...]]:
    """The costs of each side in each round. A further round before them warms up."""
    _, *measured = ([side.drain(load) for side in sides] for _ in range(rounds + 1))
    return list(zip(*measured, strict=True))


def compare(title: str, load: Load, options: argparse.Namespace) -> None:
    heading(title, "messages a second", "speed-up of Headwater", "worker µs", "server µs")
    for language in options.languages:
        with ExitStack() as stack:
            sides = disk_sides(stack, language, options)
            costs = take_turns(sides, load, options.rounds)
        for side, rounds in zip(sides, costs, strict=True):
            seconds, *used = map(median, zip(*rounds, strict=True))
            pairs = zip(rounds, costs[0], strict=True)
            speed_up = median(its.seconds / ours.seconds for its, ours in pairs)
            cells = f"{1 / seconds:,.0f}", f"{speed_up:.2f}", *(f"{1e6 * it:.1f}" for it in used)
            row(f"{language}, {side.name}", *cells)

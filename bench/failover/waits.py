"""How long writers wait after each fault of the owner.

A writer at a standby waits for the longest time between two of its acknowledgements. A client at a
silent owner waits until a line is stored that it gets just after the fault. It connects through a
relay, which from the fault on leads new connections to a standby, and leaves the old ones open.
"""

import itertools
import os
import signal
import sys
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from bench.object_store.node import WAIT_SECONDS_MAX
from bench.object_store.store import Store
from bench.object_store.table import heading, row
from tests.support.relay import Relay
from tests.support.server import eventually

from .clients import Client
from .cluster import LOOK_SECONDS, Cluster, Writer

#: A standby extends its limits for some seconds after the slow requests of a start.
WARM_UP_SECONDS = 20
HEARTBEAT_SECONDS = 1.2
AT_STANDBY = "at a standby"


def _stop(cluster: Cluster) -> None:
    cluster.owner.process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, cluster.owner.pid, os.WSTOPPED)


FAULTS: dict[str, Callable[[Cluster], None]] = {
    "sigstop": _stop,
    "drop": lambda it: it.machine.drop_packets(it.machine.front, it.machine.peers),
    "kill": lambda it: it.owner.process.kill(),
    "sigterm": lambda it: it.owner.process.terminate(),
}
SILENT_FAULTS = ["sigstop", "drop"]


@dataclass(frozen=True)
class Side:
    """A version, with the command of each of its clients."""

    name: str
    binary: Path
    clients: dict[str, list[str]]


@dataclass(frozen=True)
class Round:
    side: Side
    fault: str
    nodes: int
    #: The seconds from a heartbeat to the fault. A wait depends on them, so rounds spread them.
    phase: float

    def run(self, store: Store) -> dict[str, float]:
        """The wait of each writer."""
        with ExitStack() as stack:
            cluster = Cluster(stack, store, self.side.binary, self.nodes)
            owner, standby = cluster.owner, cluster.standbys[0]
            balancer = Relay(f"{owner.host}:{owner.port}")
            stack.callback(balancer.close)
            commands = self.side.clients.items() if self.fault in SILENT_FAULTS else ()
            clients = [Client(stack, *it, f"http://{balancer.host}", standby) for it in commands]
            writer = Writer(stack, standby)
            self._warm_up(cluster, clients)

            acks_before = len(writer.acks)
            FAULTS[self.fault](cluster)
            began = time.monotonic()
            balancer.upstream = f"{standby.host}:{standby.port}"
            for client in clients:
                client.send()
            with ThreadPoolExecutor(len(clients) + 1) as pool:
                ends = list(pool.map(Client.await_lines, clients))
            eventually("the failover", WAIT_SECONDS_MAX, cluster.has_moved, LOOK_SECONDS)
            writer.await_ack()
            writer.stop_and_check(standby)

        times = [at for at, _ in writer.acks[acks_before - 1 :]]
        waits = {AT_STANDBY: max(later - earlier for earlier, later in itertools.pairwise(times))}
        waits |= {client.name: end - began for client, end in zip(clients, ends, strict=True)}
        shown = ", ".join(f"{name} {seconds:.2f} s" for name, seconds in waits.items())
        print(f"{self.side.name}, {self.fault}, {self.nodes} nodes: {shown}", file=sys.stderr)
        return waits

    def _warm_up(self, cluster: Cluster, clients: list[Client]) -> None:
        """Ends at the round's phase, while the clients have open connections to the owner."""
        for client in clients:
            client.send()
            client.await_lines()
        until = time.monotonic() + WARM_UP_SECONDS
        while time.monotonic() < until:
            for client in clients:
                client.send()
            cluster.relay.await_heartbeat()
        time.sleep(self.phase)


def measure(
    store: Store, sides: list[Side], faults: list[str], sizes: list[int], rounds: int, at_once: int
) -> None:
    """Prints the median of each case, with its shortest and its longest wait."""
    plan = [
        Round(side, fault, nodes, HEARTBEAT_SECONDS * (number + 0.5) / rounds)
        for number, fault, nodes, side in itertools.product(range(rounds), faults, sizes, sides)
    ]
    waits: dict[tuple[str, str], dict[tuple[str, int], list[float]]] = defaultdict(dict)
    with ThreadPoolExecutor(at_once) as pool:
        for done, result in zip(plan, pool.map(lambda it: it.run(store), plan), strict=True):
            for writer, seconds in result.items():
                waits[done.fault, writer].setdefault((done.side.name, done.nodes), []).append(
                    seconds
                )

    columns = list(itertools.product((side.name for side in sides), sizes))
    heading("fault", "writer", *(f"{name}, {nodes} nodes" for name, nodes in columns))
    for case, by_column in waits.items():
        cells = [by_column.get(column) for column in columns]
        row(*case, *(_summary(it) if it else "" for it in cells))


def _summary(seconds: list[float]) -> str:
    return f"{median(seconds):.2f} s ({min(seconds):.1f} to {max(seconds):.1f})"

"""Counts the failovers under faults that must cause none.

A cluster of each size gets one fault after another. Its owner has a writer in one pass through the
faults, and only a reader in the next, so that only the heartbeats show that the owner is alive.
"""

import itertools
import os
import random
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from http.client import HTTPException
from pathlib import Path

from bench.object_store.node import WAIT_SECONDS_MAX, Node
from bench.object_store.store import Store
from bench.object_store.table import heading, row
from tests.support.server import eventually

from .cluster import LOOK_SECONDS, STREAM, Cluster, Writer

PAUSE_SECONDS = 2
SLOW_PUT_SECONDS = 2.5
SLOW_REQUEST_SECONDS = 1
FAULT_SECONDS = 12
BUSY_SECONDS = 5
#: A partition and slow PUTs that begin closer together may cause a failover.
APART_SECONDS = 4
#: After a fault, a standby is patient for some heartbeats. The next fault must not profit by that.
CALM_SECONDS = (5, 7)


def _pause(node: Node) -> None:
    began = time.monotonic()
    node.process.send_signal(signal.SIGSTOP)
    time.sleep(PAUSE_SECONDS)
    node.process.send_signal(signal.SIGCONT)
    if (seconds := time.monotonic() - began) > 1.1 * PAUSE_SECONDS:
        print(f"The machine has stretched a pause to {seconds:.1f} s.", file=sys.stderr)


@contextmanager
def _slow_puts(cluster: Cluster) -> Iterator[None]:
    cluster.relay.put_delay = SLOW_PUT_SECONDS
    yield
    cluster.relay.put_delay = 0


@contextmanager
def _slow_requests(cluster: Cluster) -> Iterator[None]:
    usual, cluster.relay.delay = cluster.relay.delay, SLOW_REQUEST_SECONDS
    yield
    cluster.relay.delay = usual


@contextmanager
def _partition(cluster: Cluster) -> Iterator[None]:
    cluster.machine.drop_packets(cluster.machine.peers)
    yield
    cluster.machine.drop_packets()


def _lasting(
    *faults: Callable[[Cluster], AbstractContextManager[None]],
) -> Callable[[Cluster], None]:
    """Begins the faults one after another, and ends them together."""

    def run(cluster: Cluster) -> None:
        with ExitStack() as stack:
            for fault in faults:
                stack.enter_context(fault(cluster))
                time.sleep(APART_SECONDS)
            time.sleep(FAULT_SECONDS - APART_SECONDS)

    return run


def _busy_cores(_: Cluster) -> None:
    command = ["timeout", str(BUSY_SECONDS), "sh", "-c", "while :; do :; done"]
    for loop in [subprocess.Popen(command) for _ in range(2 * (os.cpu_count() or 1))]:
        loop.wait()


FAULTS: dict[str, Callable[[Cluster], None]] = {
    "the owner pauses": lambda it: _pause(it.owner),
    "a standby pauses": lambda it: _pause(it.standbys[0]),
    "slow PUTs": _lasting(_slow_puts),
    "all requests are slow": _lasting(_slow_requests),
    "a partition": _lasting(_partition),
    "a partition, then slow PUTs": _lasting(_partition, _slow_puts),
    "slow PUTs, then a partition": _lasting(_slow_puts, _partition),
    "all cores are busy": _busy_cores,
}


def _keep_reading(stack: ExitStack, owner: Node) -> None:
    """An owner that no client reaches would give up during a partition."""
    has_ended = threading.Event()

    def read() -> None:
        while not has_ended.wait(0.3):
            with suppress(OSError, HTTPException):
                owner.call("HEAD", f"/demo/{STREAM}")

    threading.Thread(target=read, daemon=True).start()
    stack.callback(has_ended.set)


def _causes_failover(cluster: Cluster, fault: str, has_writer: bool) -> bool:
    def is_served() -> bool:
        return all(it.answers(f"/demo/{STREAM}?offset=now") for it in cluster.standbys)

    with ExitStack() as stack:
        writer = Writer(stack, cluster.owner) if has_writer else None
        FAULTS[fault](cluster)
        eventually("the end of a fault", WAIT_SECONDS_MAX, is_served, LOOK_SECONDS)
        time.sleep(random.uniform(*CALM_SECONDS))
        if writer:
            writer.stop_and_check(cluster.standbys[0])
    return cluster.has_moved()


def _run(store: Store, binary: Path, nodes: int, until: float) -> list[tuple[str, bool]]:
    """Each fault that it has caused, and whether a failover followed."""
    plan, results = itertools.cycle(itertools.product([False, True], FAULTS)), []
    while time.monotonic() < until:
        with ExitStack() as stack:
            cluster = Cluster(stack, store, binary, nodes)
            _keep_reading(stack, cluster.owner)
            has_moved = False
            while not has_moved and time.monotonic() < until:
                has_writer, fault = next(plan)
                has_moved = _causes_failover(cluster, fault, has_writer)
                results.append((fault, has_moved))
                outcome = "FAILOVER" if has_moved else "no failover"
                print(f"{nodes} nodes, {fault}: {outcome}", file=sys.stderr)
    return results


def measure(store: Store, binary: Path, sizes: list[int], seconds: float) -> int:
    """Returns the number of failovers."""
    until = time.monotonic() + seconds
    with ThreadPoolExecutor(len(sizes)) as pool:
        runs = pool.map(lambda nodes: _run(store, binary, nodes, until), sizes)
        counts = Counter(itertools.chain.from_iterable(runs))
    heading("fault", "times", "failovers")
    for fault in FAULTS:
        row(fault, str(counts[fault, False] + counts[fault, True]), str(counts[fault, True]))
    return sum(counts[fault, True] for fault in FAULTS)

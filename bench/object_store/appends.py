"""Appends with --replicate. The cases take turns; figures are medians."""

import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from statistics import median
from typing import TypeVar

from tests.support.relay import Relay

from .node import Node, serve, wait_until
from .store import Store
from .table import heading, row

T = TypeVar("T")

#: `headwater bench` creates this many streams at once.
STREAMS = 16
WARM_UP_SECONDS = 0.5
SAMPLES = 10


@dataclass(frozen=True)
class Load:
    """The figures of a load, and the values of one metric during it."""

    figures: dict[str, float]
    samples: list[float]


def replicate(store: Store, rounds: int, seconds: float) -> None:
    """Compares the rate of appends with that of a server without a replica."""
    relay = store.relay()
    failing = Relay(store.host, relay.delay)

    def append(node: Node) -> Load:
        # Each case pays for the same scrapes.
        metric = "replay_bytes" if node is local else "replication_lag_seconds"
        load = _load(node, 64, seconds, metric)
        # Uploads must not slow the next case.
        _catch_up(replicating)
        return load

    with (
        serve(relay) as local,
        serve(relay, "--replicate", store.fresh_url()) as replicating,
        serve(failing, "--replicate", store.fresh_url()) as cut_off,
    ):
        _catch_up(cut_off)
        failing.is_away = True
        cases = {"no replica": local, "--replicate": replicating, "the store away": cut_off}
        results = take_turns([partial(append, node) for node in cases.values()], rounds)
        behind = cut_off.metric("replication_lag_bytes")
        failing.is_away = False
        took = _catch_up(cut_off)

    heading("appends with", "per second", "ratio", "lag: median, maximum")
    rates = [[load.figures["appends_per_s"] for load in case] for case in results]
    for no, name in enumerate(cases):
        ratio = median(rate / base for rate, base in zip(rates[no], rates[0], strict=True))
        lags = [lag for load in results[no] for lag in load.samples]
        lag = f"{median(lags):.2f} s, {max(lags):.2f} s" if no else ""
        row(name, f"{median(rates[no]):,.0f}", f"{ratio:.2f}", lag)
    print(f"\nWith the store back, the replica caught up {behind / 1e6:.1f} MB in {took:.1f} s.")


def take_turns(cases: list[Callable[[], T]], rounds: int) -> list[list[T]]:
    """The results of each case. The order is random, since a fixed one favours some cases."""
    results = [{case: case() for case in random.sample(cases, len(cases))} for _ in range(rounds)]
    return [[one[case] for one in results] for case in cases]


def _load(node: Node, connections: int, seconds: float, metric: str) -> Load:
    options = {"streams": STREAMS, "seconds": seconds, "warm_up": WARM_UP_SECONDS}
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(node.bench, "append", connections=connections, **options)
        time.sleep(WARM_UP_SECONDS)
        samples = [node.metric(metric)]
        began = time.monotonic()
        for no in range(1, SAMPLES + 1):
            time.sleep(max(0, began + seconds * no / SAMPLES - time.monotonic()))
            samples.append(node.metric(metric))
        return Load(running.result(), samples)


def _catch_up(node: Node) -> float:
    return wait_until(lambda: node.metric("replication_lag_bytes") == 0)

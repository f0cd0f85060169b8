"""Appends with --durable-in and --replicate. The cases take turns; figures are medians."""

import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from statistics import mean, median
from typing import TypeVar

from tests.support.relay import Relay

from .node import Node, serve, wait_until
from .store import Store
from .table import heading, row, verdict

T = TypeVar("T")

#: The default of --store-window.
WINDOW_MS = 50
#: `headwater bench` creates this many streams at once.
STREAMS = 16
WARM_UP_SECONDS = 0.5
SAMPLES = 10


@dataclass(frozen=True)
class Load:
    """The figures of a load, and the values of one metric during it."""

    figures: dict[str, float]
    samples: list[float]
    sampled_seconds: float


def durable(store: Store, rounds: int, seconds: float) -> None:
    """Compares appends and commits with the store's own PUT."""
    relay = store.relay()

    def put() -> tuple[float, float]:
        times = store.put_times(relay.host, seconds)
        return median(times) * 1000, 1 / mean(times)

    def append(connections: int) -> tuple[float, float]:
        load = _load(node, connections, seconds, "commit_duration_seconds_count")
        return load.figures["p50_ms"], (load.samples[-1] - load.samples[0]) / load.sampled_seconds

    with serve(relay, "--durable-in", store.fresh_url()) as node:
        node.await_ready()
        results = _take_turns([put, lambda: append(1), lambda: append(64)], rounds)
    put_ms, one_ms, many_ms = (median(ms for ms, _ in case) for case in results)
    puts, _, commits = (median(rate for _, rate in case) for case in results)
    ms_max, rate_min = 1.5 * put_ms + WINDOW_MS, 0.9 * puts

    heading("--durable-in", "Headwater", "PUT of the store", "target")
    for name, ms in ("1 connection", one_ms), ("64 connections", many_ms):
        target = verdict(f"≤ {ms_max:.1f} ms", ms <= ms_max)
        row(f"p50 of an append, {name}", f"{ms:.1f} ms", f"{put_ms:.1f} ms", target)
    target = verdict(f"≥ {rate_min:.1f}", commits >= rate_min)
    row("commits a second, 64 connections", f"{commits:.1f}", f"{puts:.1f}", target)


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
        results = _take_turns([partial(append, node) for node in cases.values()], rounds)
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


def _take_turns(cases: list[Callable[[], T]], rounds: int) -> list[list[T]]:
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
        sampled_seconds = time.monotonic() - began
        return Load(running.result(), samples, sampled_seconds)


def _catch_up(node: Node) -> float:
    return wait_until(lambda: node.metric("replication_lag_bytes") == 0)

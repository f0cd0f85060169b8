"""The latency of appends with --durable-in. The cases take turns; figures are medians of rounds."""

import json
import subprocess
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple

from tests.support.relay import Relay

from .appends import WARM_UP_SECONDS, take_turns
from .node import headwater, serve
from .store import Store
from .table import heading, row

PACKAGE_LOAD = Path(__file__).with_name("package.mjs")
PACKAGE_BUILD = Path(__file__).parents[2] / "sdk/typescript/build"


class Setup(NamedTuple):
    #: Of the times of PUTs: see `VaryingRelay`.
    sigma: float
    #: The round trip between the clients and the node.
    distance_ms: float
    window: str


class Latency(NamedTuple):
    median_ms: float
    p99_ms: float


def measure(store: Store, setup: Setup, rounds: int, seconds: float) -> None:
    subprocess.check_call([PACKAGE_BUILD])
    relay = store.relay(setup.sigma)

    def put() -> Latency:
        return _latency([1000 * took for took in store.put_times(relay.host, seconds)])

    with serve(relay, "--durable-in", store.fresh_url(), "--store-window", setup.window) as node:
        node.await_ready()
        network = Relay(f"127.0.0.1:{node.port}", setup.distance_ms / 1000)
        writers = partial(_writers, f"http://{network.host}", seconds)
        package = partial(_package, f"http://{network.host}", seconds)
        cases = {
            "a PUT to the store": put,
            "an awaited append, 1 writer": lambda: writers(1),
            "an awaited append, 4 writers": lambda: writers(4),
            "an awaited append, 64 writers": lambda: writers(64),
            "appends that are not awaited, 300 a second": lambda: package("appends", 8),
            "a token to its reader, 1 answer": lambda: package("answers", 1),
            "a token to its reader, 8 answers": lambda: package("answers", 8),
        }
        results = take_turns(list(cases.values()), rounds)

    heading("with `--durable-in`", "median", "99th percentile")
    for name, case in zip(cases, results, strict=True):
        row(name, *(f"{median(figures):.0f} ms" for figures in zip(*case, strict=True)))


def _writers(url: str, seconds: float, count: int) -> Latency:
    load = f"--connections={count}", f"--streams={count}"
    times = f"--seconds={seconds}", f"--warm-up={WARM_UP_SECONDS}"
    figures = headwater("bench", "append", f"--url={url}/demo", "--keep", *load, *times)
    assert figures["failed"] == 0, figures
    return Latency(figures["p50_ms"], figures["p99_ms"])


def _package(url: str, seconds: float, load: str, count: int) -> Latency:
    command = ["node", str(PACKAGE_LOAD), url, load, str(count), str(seconds)]
    return _latency(json.loads(subprocess.check_output(command)))


def _latency(times_ms: list[float]) -> Latency:
    return Latency(median(times_ms), sorted(times_ms)[len(times_ms) * 99 // 100])

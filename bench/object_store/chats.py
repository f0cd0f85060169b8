"""How long writers wait for a failover by the number of streams, and what a standby pays."""

import itertools
import json
import os
import signal
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPException

from tests.support.relay import Relay

from .node import Node, serve, wait_until
from .store import Store
from .table import heading, row, verdict

CHATS_A_REQUEST = 1_000
FILLING_REQUESTS = 32

#: The steady writes: so many writers, each with requests of so many new chats, one at a time.
WRITERS, CHATS_A_WRITE = 4, 10
WRITE_PAUSE_SECONDS = 0.02
WRITING_SECONDS = 3

#: How much longer than in the smallest cluster writers may wait for a prepared standby.
EXTRA_SECONDS_MAX = 1.5

GETS = 'store_requests_total{operation="get"}'


def add_chats(node: Node, count: int) -> None:
    """Creates finished chats: closed, with attributes, a message and a producer."""
    appends = [
        {
            "stream": f"chat-{os.urandom(16).hex()}",
            "create": {"attrs": {"user": f"u{number}", "title": "a short title"}},
            "messages": ["hello"],
            "close": True,
            "producer": {"id": os.urandom(8).hex(), "epoch": 0, "seq": 0},
        }
        for number in range(count)
    ]
    body = json.dumps({"appends": appends}).encode()
    _, answer = node.call("POST", "/-/append/demo", body, "application/json")
    assert answer.count(b'"status":201') == count, answer[:300]


@contextmanager
def steady_writes(node: Node) -> Iterator[list[float]]:
    """Yields the times of all acknowledgements so far."""
    times: list[float] = []
    has_ended = threading.Event()

    def write() -> None:
        while not has_ended.wait(WRITE_PAUSE_SECONDS):
            # A request that was under way when the owner died gets 503.
            with suppress(ConnectionError, HTTPException):
                add_chats(node, CHATS_A_WRITE)
                times.append(time.monotonic())

    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(write) for _ in range(WRITERS)]
        try:
            yield times
        finally:
            has_ended.set()
    for writer in writers:
        writer.result()


class Cluster:
    """An owner that is replaced again and again, each time by a new node."""

    def __init__(self, stack: ExitStack, relay: Relay, url: str) -> None:
        self.stack, self.relay, self.url = stack, relay, url
        self.owner = self.start()
        self.owner.await_ready()

    def start(self, *flags: str) -> Node:
        return self.stack.enter_context(serve(self.relay, "--durable-in", self.url, *flags))

    def fill(self, chats: int) -> None:
        requests = (chats - int(self.owner.metric("streams"))) // CHATS_A_REQUEST
        with ThreadPoolExecutor(FILLING_REQUESTS) as pool:
            list(pool.map(lambda _: add_chats(self.owner, CHATS_A_REQUEST), range(requests)))

    def take_over(self, stop: signal.Signals, is_cold: bool) -> tuple[float, list[str]]:
        """The longest time without an acknowledgement, and what the standby has paid before."""
        standby = self.start(*["--cold-standby"] * is_cold)
        seconds = wait_until(lambda: is_cold or standby.metric("standby_prepared") == 1)
        gets = standby.metric(GETS)
        with steady_writes(standby) as times:
            time.sleep(WRITING_SECONDS)
            costs = [f"{seconds:.1f} s", f"{gets:.0f}", f"{standby.memory() / 1e6:.0f} MB"]
            self.owner.process.send_signal(stop)
            standby.await_ready()
            promoted_at = time.monotonic()
            wait_until(lambda: times[-1] > promoted_at + 1)
        assert self.owner.process.wait() in (0, -signal.SIGKILL), "the old owner has failed"
        self.owner = standby
        return max(later - earlier for earlier, later in itertools.pairwise(sorted(times))), costs


def measure(store: Store, sizes: list[int], url: str | None, standbys: list[str]) -> None:
    """The store at `url` keeps its chats for the next run."""
    relay, first_waits = store.relay(), None
    heading("chats", "standby", "SIGTERM", "kill -9", "prepared after", "GETs", "memory", "target")
    with ExitStack() as stack:
        cluster = Cluster(stack, relay, url or store.fresh_url())
        for chats in sizes:
            cluster.fill(chats)
            for kind in standbys:
                stopped, _ = cluster.take_over(signal.SIGTERM, kind == "cold")
                killed, costs = cluster.take_over(signal.SIGKILL, kind == "cold")
                first_waits = first_waits or (stopped, killed)
                extra = max(stopped - first_waits[0], killed - first_waits[1])
                target = verdict(f"≤ {EXTRA_SECONDS_MAX} s more", extra <= EXTRA_SECONDS_MAX)
                rest = ["", "", costs[-1], ""] if kind == "cold" else [*costs, target]
                row(f"{chats:,}", kind, f"{stopped:.1f} s", f"{killed:.1f} s", *rest)
        assert cluster.owner.stop() == 0, "the last owner has failed"

"""The waits of clients during a split, and the rate of the log before and after one."""

import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass

from tests.support.relay import Relay

from .node import Node, headwater, serve, wait_until
from .store import Store
from .table import heading, row

MOVING, STAYING = "demo", "stay"
MB = 10**6
WRITERS = 4
MESSAGE_BYTES = 256 << 10
#: Each bucket has enough in flight to fill the next commit while one is under way.
CONNECTIONS = 40


@dataclass
class Wait:
    """The longest time that one append of a client has taken."""

    seconds: float = 0
    appends: int = 0


def pauses(store: Store, sizes: list[int], streams: int) -> None:
    relay = store.relay()
    waits = ["planned failover", "moving bucket", "other bucket"]
    heading("data", *waits, "whole split")
    for megabytes in sizes:
        seconds = _pause(store, relay, megabytes, streams)
        row(f"{megabytes:,} MB", *(f"{it:.2f} s" for it in seconds))


def _pause(store: Store, relay: Relay, megabytes: int, streams: int) -> list[float]:
    source, target = store.fresh_url(), store.fresh_url()
    flags = ("--durable-in", source)
    with serve(relay, *flags) as first, serve(relay, *flags) as owner:
        first.await_ready()
        first.call("PUT", f"/{STAYING}")
        with _delayed(relay, 0):
            last = _fill(first, megabytes, streams)
        _await_prepared(owner)
        with _client(owner, f"/{MOVING}/failover") as take_over:
            assert first.stop() == 0, "the old owner has failed"
            owner.await_ready()
        with _follower(relay, source, target) as new:
            _await_prepared(new)
            with (
                _client(new, f"/{MOVING}/split") as moving,
                _client(owner, f"/{STAYING}/split") as staying,
            ):
                seconds = _split(owner, target)
            assert new.read(f"data-{megabytes - 1}") == last, "the data has changed"
    return [take_over.seconds, moving.seconds, staying.seconds, seconds]


def rates(store: Store, delay: float, seconds: float) -> None:
    relay, source, target = store.relay(), store.fresh_url(), store.fresh_url()
    with serve(relay, "--durable-in", source) as old:
        old.await_ready()
        old.call("PUT", f"/{STAYING}")
        with _delayed(relay, delay):
            loads = _load({MOVING: old, STAYING: old}, seconds)
            one = _rate([ack for acks in loads for ack in acks], delay)
        with _follower(relay, source, target) as new:
            _split(old, target)
            with _delayed(relay, delay):
                loads = _load({MOVING: new, STAYING: old}, seconds)
                two = sum(_rate(acks, delay) for acks in loads)
    heading("added to a PUT", "one cluster", "two clusters", "ratio")
    row(f"{delay * 1000:.0f} ms", f"{one:.1f} MB/s", f"{two:.1f} MB/s", f"{two / one:.2f}")


def _load(nodes: dict[str, Node], seconds: float) -> list[list[float]]:
    """For each bucket, the times of the responses to its appends."""
    message = random.randbytes(MESSAGE_BYTES)
    acks: dict[str, list[float]] = {bucket: [] for bucket in nodes}

    def append(bucket: str) -> None:
        while time.monotonic() < end:
            nodes[bucket].call("POST", f"/{bucket}/load", message)
            acks[bucket].append(time.monotonic())

    for bucket, node in nodes.items():
        node.call("PUT", f"/{bucket}/load", b"first")
    end = time.monotonic() + seconds
    with ThreadPoolExecutor(CONNECTIONS * len(nodes)) as pool:
        list(pool.map(append, [*nodes] * CONNECTIONS))
    return list(acks.values())


def _rate(acks: list[float], delay: float) -> float:
    """The megabytes a second of one cluster, without its first commit and its last one."""
    acks = sorted(acks)
    starts = [at for at in range(1, len(acks)) if acks[at] - acks[at - 1] > delay / 2]
    assert len(starts) >= 3, "the load is too short for this delay"
    # The responses of a commit arrive together, after the time that it has taken.
    first, last = starts[0], starts[-1]
    return (last - first) * MESSAGE_BYTES / MB / (acks[last - 1] - acks[first - 1])


def _fill(node: Node, megabytes: int, streams: int) -> bytes:
    """Creates empty streams in both buckets, and some with a megabyte. Returns their content."""
    count = max((streams - megabytes) // 2, 1)
    load = (f"--streams={count}", "--connections=2000", "--seconds=600", "--keep")
    for bucket in (MOVING, STAYING):
        figures = headwater("bench", "create", f"--url={node.url}/{bucket}", *load)
        assert figures["failed"] == 0, figures
    content = random.randbytes(MB)
    paths = [f"/{MOVING}/data-{number}" for number in range(megabytes)]
    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(lambda path: node.call("PUT", path, content), paths))
    return content


def _follower(relay: Relay, source: str, target: str) -> AbstractContextManager[Node]:
    return serve(relay, "--durable-in", target, "--split-from", source)


def _await_prepared(node: Node) -> None:
    wait_until(lambda: node.answers("/-/readyz?role=any") and node.metric("standby_prepared") == 1)


def _split(owner: Node, target: str) -> float:
    began = time.monotonic()
    headwater("cluster", "split", target, f"--bucket={MOVING}", f"--url={owner.url}")
    return time.monotonic() - began


@contextmanager
def _delayed(relay: Relay, delay: float) -> Iterator[None]:
    usual = relay.delay
    relay.delay = delay
    yield
    relay.delay = usual


@contextmanager
def _client(node: Node, stream: str) -> Iterator[Wait]:
    """Appends one message after another, from before the block until after it."""
    wait, is_done = Wait(), threading.Event()

    def append() -> None:
        while not is_done.is_set():
            began = time.monotonic()
            wait_until(lambda: _appends(node, stream))
            wait.seconds = max(wait.seconds, time.monotonic() - began)
            wait.appends += 1

    def wait_for_appends() -> None:
        count = wait.appends + 3
        wait_until(lambda: wait.appends >= count or appending.done())

    wait_until(lambda: node.answers("/-/readyz?role=any"))
    node.call("PUT", stream, b"first")
    with ThreadPoolExecutor() as pool:
        appending = pool.submit(append)
        try:
            wait_for_appends()
            wait.seconds = 0
            yield wait
            wait_for_appends()
        finally:
            is_done.set()
        appending.result()


def _appends(node: Node, stream: str) -> bool:
    try:
        node.call("POST", stream, b"next")
    except ConnectionError:
        return False
    return True

"""The processor time of the owner and of a standby for each kind of work. Figures are medians."""

import time
from concurrent.futures import ThreadPoolExecutor
from statistics import median

from tests.support.measurements import processor_seconds

from .node import Node, serve, wait_until
from .store import Store
from .table import heading, row

#: The benchmark of each work, its options, and how many operations an append is.
WORKS: dict[str, tuple[str, dict[str, float], int]] = {
    "append": ("append", {"connections": 2000, "streams": 2000}, 1),
    "delivery, 2,000 readers of a stream": ("fan-out", {"readers": 2000, "rate": 8}, 2000),
    "append and its only reader": ("fan-out", {"streams": 1000, "readers": 1, "rate": 8}, 1),
}
WARM_UP_SECONDS = 0.5


def measure(store: Store, rounds: int, seconds: float) -> None:
    relay, flags = store.relay(), ("--durable-in", store.fresh_url())
    with serve(relay, *flags) as owner, serve(relay, *flags) as standby:
        wait_until(lambda: standby.metric("uplinks") > 0)
        heading("µs for one", "owner, direct", "owner, through a standby", "that standby")
        for name, work in WORKS.items():
            cases = [
                _costs(entry, owner, standby, work, seconds)
                for _ in range(rounds)
                for entry in (owner, standby)
            ]
            direct, through = cases[::2], cases[1::2]
            columns = [it[0] for it in direct], *zip(*through, strict=True)
            row(name, *(f"{median(column) * 1e6:.1f}" for column in columns))


def _costs(
    entry: Node, owner: Node, standby: Node, work: tuple[str, dict[str, float], int], seconds: float
) -> tuple[float, float]:
    """The seconds of both nodes for an operation, while all clients use `entry`."""
    command, options, operations_an_append = work

    def counters() -> tuple[float, float, float]:
        appended = owner.metric("appended_messages_total")
        return appended, processor_seconds(owner.pid), processor_seconds(standby.pid)

    with ThreadPoolExecutor() as pool:
        first = counters()[0]
        load = pool.submit(entry.bench, command, seconds=seconds + WARM_UP_SECONDS, **options)
        wait_until(lambda: counters()[0] > first or load.done())
        time.sleep(WARM_UP_SECONDS)
        before = counters()
        time.sleep(seconds)
        appends, *spent = (now - was for now, was in zip(counters(), before, strict=True))
        load.result()
    operations = appends * operations_an_append
    return spent[0] / operations, spent[1] / operations

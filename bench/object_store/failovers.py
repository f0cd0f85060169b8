"""The time from the end of an owner until a node serves a read, and then an append."""

import time
import zlib
from concurrent.futures import ThreadPoolExecutor

from .node import Node, headwater, serve, wait_until
from .store import Store
from .table import heading, row, verdict

#: The stream that is read after a failover. It is the oldest one, and has no further appends.
OLD, OLD_CONTENT = "old", b"written before all other streams"
#: The stream for single appends.
NUMBERS = "numbers"
APPEND_BYTES = 64
READERS = 16
TAIL_ATTEMPTS_MAX = 5


class Cluster:
    """Two nodes. Each fault returns the time from which its failover counts."""

    def __init__(self, url: str, owner: Node, standby: Node) -> None:
        self.url, self.owner, self.standby = url, owner, standby
        self.numbers = b"numbers\n"
        owner.await_ready()
        owner.call("PUT", f"/demo/{OLD}", OLD_CONTENT)
        owner.call("PUT", f"/demo/{NUMBERS}", self.numbers)

    def measure(self, state: str, tail_slots: int) -> None:
        """Prints a row for each fault, and checks the data."""
        before = self._contents()
        for name, fault, seconds_max in [
            ("kill -9, other node", self._kill, 15),
            ("SIGTERM, other node", self._terminate, 3),
            ("kill -9, restart", self._restart, 6),
        ]:
            slots = self._lengthen_tail(tail_slots)
            read, append = self._first_answers(fault())
            target = verdict(f"≤ {seconds_max} s", append <= seconds_max)
            row(state, name, str(slots), f"{read:.2f} s", f"{append:.2f} s", target)
            assert self.standby.process.wait() in (0, -9), "the old owner has failed"
            self.standby.start()
        assert self._contents() == before, "the streams have changed"
        assert self.owner.read(NUMBERS) == self.numbers, "single appends have changed"

    def _kill(self) -> float:
        self.owner, self.standby = self.standby, self.owner
        self.standby.process.kill()
        return time.monotonic()

    def _terminate(self) -> float:
        self.owner, self.standby = self.standby, self.owner
        self.standby.process.terminate()
        # No request is in flight, so the drain ends when the port is closed.
        wait_until(lambda: not self.standby.answers("/-/version"))
        return time.monotonic()

    def _restart(self) -> float:
        self.standby.kill()
        began = time.monotonic()
        self.owner.kill()
        self.owner.start()
        return began

    def _first_answers(self, since: float) -> tuple[float, float]:
        self.owner.await_ready()
        assert self.owner.read(OLD) == OLD_CONTENT, "the oldest stream has changed"
        read = time.monotonic() - since
        self._append()
        return read, time.monotonic() - since

    def _append(self) -> None:
        line = b"%d\n" % len(self.numbers)
        self.owner.call("POST", f"/demo/{NUMBERS}", line)
        self.numbers += line

    def _lengthen_tail(self, slots_min: int) -> int:
        """Appends one by one. The tail begins again if a log file ends in the meantime."""
        for _ in range(TAIL_ATTEMPTS_MAX):
            slots = int(headwater("cluster", "status", self.url)["tail_slots"])
            if slots >= slots_min:
                return slots
            for _ in range(slots_min - slots):
                self._append()
        raise AssertionError(f"the tail does not reach {slots_min} slots")

    def _contents(self) -> tuple[dict[str, int], list[int]]:
        """The length of each stream, and the checksums of those with data."""
        tails = self.owner.tails()
        del tails[NUMBERS]
        written = [name for name, tail in tails.items() if tail]
        with ThreadPoolExecutor(READERS) as pool:
            return tails, list(pool.map(lambda name: zlib.crc32(self.owner.read(name)), written))


def measure(store: Store, streams: int, appends: int, connections: int, tail_slots: int) -> None:
    relay, url = store.relay(), store.fresh_url()
    heading("after", "fault", "tail slots", "read", "append", "target")
    with serve(relay, "--durable-in", url) as first, serve(relay, "--durable-in", url) as second:
        cluster = Cluster(url, first, second)
        created = first.bench("create", streams=streams, connections=connections, seconds=600)
        cluster.measure(f"{created['creates']:,} streams", 0)
        appended = _append_many(cluster.owner, appends, connections)
        cluster.measure(f"{appended:,} appends", tail_slots)
        tails = cluster.owner.tails()
    stored = sum(tails.values())
    assert len(tails) > streams and stored > appended * APPEND_BYTES, "data is missing"
    print(f"\nAll {len(tails):,} streams are unchanged, with {stored:,} bytes.")


def _append_many(node: Node, count: int, connections: int) -> int:
    """Sends at least `count` appends. The first run shows how long the rest will take."""
    done, seconds = 0, 3.0
    while done < count:
        options = {"connections": connections, "size": APPEND_BYTES, "warm_up": 0}
        figures = node.bench("append", seconds=seconds, **options)
        done += int(figures["appends"])
        seconds = min(max((count - done) / max(figures["appends_per_s"], 1), 2), 15)
    return done

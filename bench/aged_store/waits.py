"""Runs operations of a cluster beside a client that appends, and records its longest wait."""

import json
import threading
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial

from tests.support.measurements import Metrics
from tests.support.server import Server

from .client import Client, expect, wait_until
from .meter import Cost
from .runner import Runner

#: The pause between two appends of the client whose waits are measured.
TICK_SECONDS = 0.02
TICKS = "/v1/stream/ticks"
BULK = "/v1/stream/bulk"
BULK_MESSAGE = json.dumps("x" * (256 << 10)).encode()
#: A look at the metrics costs as much as several appends.
LOOK_SECONDS = 0.1


class WaitRunner(Runner):
    """The rows that several parts of the benchmark have. Their names begin with `part`."""

    part: str

    def _write_steadily(self, compacted_bytes: int) -> None:
        with self._beside_appends("first compaction") as client:
            client.call("PUT", BULK, b"[]")
            _write_until_compacted(client, compacted_bytes // 6)
        with self._beside_appends("steady writes") as client:
            _write_until_compacted(client, compacted_bytes)

    def _take_over(self, standby: Server) -> None:
        old = self._running
        self._server = standby
        try:
            with self._beside_appends("failover") as client:
                expect("the exit code of the old owner", old.stop(), 0)
                wait_until("the failover", lambda: client.ask("GET", "/-/readyz")[0] == 200)
        finally:
            old.kill()

    def _split(self, source: str) -> None:
        """Moves a new bucket. The row includes the audit of the target, which ends the split."""
        bucket = f"moving-{uuid.uuid4().hex}"
        target = f"{source}-{bucket}"
        with self._client() as client:
            client.call("PUT", f"/{bucket}")
            client.call("PUT", f"/{bucket}/stream", b"[1]")
        with self._prepared(f"--durable-in={target}", f"--split-from={source}") as new:
            with self._beside_appends("split") as client:
                self._run(Cost(), "cluster", "split", target, f"--bucket={bucket}")
                wait_until("the end of the split", lambda: not _is_splitting(client), 0.2)
            with self._client(new) as client:
                expect("the moved stream", client.get_json(f"/{bucket}/stream?offset=-1"), [1])

    @contextmanager
    def _prepared(self, *flags: str) -> Iterator[Server]:
        """A further node. It ends with the block, unless it has become the measured one."""
        directory = self.folder / f"node-{uuid.uuid4().hex}"
        node = Server(str(directory), *self._flags, *flags, environment=self._environment)
        try:
            with self._client(node) as client:
                wait_until("a prepared node", lambda: metric(client, "standby_prepared") == 1)
            yield node
        finally:
            if node is not self._server:
                node.kill()

    @contextmanager
    def _beside_appends(self, name: str) -> Iterator[Client]:
        is_done = threading.Event()
        with self._client() as client:
            client.call("PUT", TICKS, b"[]")
        with (
            self._measure(f"{self.part}: {name}") as cost,
            self._peaks_of_server(cost),
            self._client() as client,
            ThreadPoolExecutor(1) as pool,
        ):
            ticks = pool.submit(_longest_wait, self._client(), is_done)
            try:
                yield client
            finally:
                is_done.set()
            cost.longest_append_seconds = ticks.result()


def _longest_wait(connection: closing[Client], is_done: threading.Event) -> float:
    """The listing stands for the appends to those streams that share a lock with the API keys."""
    longest = 0.0
    with connection as client:
        while not longest or not is_done.wait(TICK_SECONDS):
            for request in [("POST", TICKS, b"1"), ("GET", "/-/keys?limit=1", b"")]:
                began = time.monotonic()
                wait_until("a success", partial(_succeeds, client, *request))
                longest = max(longest, time.monotonic() - began)
    return longest


def _succeeds(client: Client, method: str, path: str, body: bytes) -> bool:
    """A slow failover answers with 503, which clients repeat."""
    status, answer = client.ask(method, path, body)
    if status >= 300:
        expect(f"{method} {path}: {answer!r}", status, 503)
    return status < 300


def _write_until_compacted(client: Client, compacted_bytes: int) -> None:
    """The writes do not wait for the metrics, which are slow while many files are counted."""
    is_done = threading.Event()

    def write() -> None:
        while not is_done.wait(TICK_SECONDS):
            client.call("POST", BULK, BULK_MESSAGE)

    def has_ended() -> bool:
        written = metric(client, 'disk_written_bytes_total{file="segment"}')
        return written >= compacted_bytes or writes.done()

    with ThreadPoolExecutor(1) as pool:
        writes = pool.submit(write)
        try:
            wait_until("the compactions", has_ended, LOOK_SECONDS)
        finally:
            is_done.set()
        writes.result()


def _is_splitting(client: Client) -> bool:
    return client.get_json("/-/split")["phase"] is not None


def metric(client: Client, name: str) -> float:
    """0 while the node does not have it."""
    return Metrics(client.ask("GET", "/-/metrics")[1]).get(f"headwater_{name}", 0)

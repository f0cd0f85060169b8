"""Runs old reads and maintenance on a store with many segments, while a client appends."""

import json
import re
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

from server import Server

from .client import Client, expect, wait_until
from .history import BUCKET, History, purge, serving
from .meter import Cost, CountingRelay
from .runner import Report, Runner

PAGE_MESSAGES = 10
#: The pause between two appends of the client whose waits are measured.
TICK_SECONDS = 0.02
BULK_MESSAGE = json.dumps("x" * (256 << 10)).encode()


class Maintenance(Runner):
    """Each place gets a new store in `folder`, since its tiny segments are merged after a purge.

    The steady writes last until compaction has written `compacted_bytes`.
    """

    def __init__(
        self, history: History, compacted_bytes: int, folder: Path, report: Report, *flags: str
    ) -> None:
        super().__init__(folder, report, *flags)
        self._history = history
        self._compacted_bytes = compacted_bytes

    def on_disk(self) -> None:
        directory = self._generate()
        self._read_and_write(directory)
        self._erase()
        self._stop(None)
        self._run(Cost(), "verify", directory)

    def in_store(self, url: str, relay: CountingRelay) -> None:
        self._use_store(relay)
        source = f"{url}/source"
        self._start("history: move to the store", self._generate(), f"--replicate={source}")
        self._stop(None)
        flags = (f"--durable-in={source}", "--store-delete-after=1s")
        self._read_and_write(self.folder / "history-cache", *flags)
        self._take_over(*flags)
        with self._split(source, f"{url}/target"):
            self._erase()
        self._stop(None)

    def _generate(self) -> Path:
        directory = self.folder / f"history-{self._place}"
        with self._history.written_around(directory), serving(directory) as client:
            for path in (f"/{BUCKET}/ticks", f"/{BUCKET}/bulk", "/demo/moving"):
                client.call("PUT", path, b"[1]")
        return directory

    def _read_and_write(self, directory: Path, *flags: str) -> None:
        """The pages come before the deletion, so that no survey adds to their cost."""
        self._start("history: start", directory, *flags)
        for name, record in [("first", 0), ("middle", self._history.segments // 3)]:
            with self._measure(f"history: {name} page") as cost, self._peaks_of_server(cost):
                self._check_page("kept", record)
        with self._client() as client:
            client.call("DELETE", f"/{BUCKET}/deleted")
        self._stop(None)
        self._start("history: start after a deletion", directory, *flags, waits_until_quiet=False)
        with self._beside_appends("history: steady writes") as client:

            def write() -> bool:
                client.call("POST", f"/{BUCKET}/bulk", BULK_MESSAGE)
                written = _metric(client, 'disk_written_bytes_total{file="segment"}')
                return written >= self._compacted_bytes

            wait_until("the compactions", write, TICK_SECONDS)

    def _erase(self) -> None:
        kept = self._history.segments // 2
        path = f"/{BUCKET}/trimmed"
        with self._beside_appends("history: retention rule") as client:
            rule = f"max-bytes={kept * self._history.stored_bytes('trimmed')}"
            client.call("PUT", f"{path}/retention-rule", Stream_Retention=rule)
            first = f"{path}?record=0&max_records=1"
            wait_until("the rule", lambda: client.ask("GET", first)[0] == 410)
        with self._beside_appends("history: purge") as client:
            purge(client)
        self._check_page("kept", 0)
        self._check_page("trimmed", self._history.segments - kept)

    def _take_over(self, *flags: str) -> None:
        old = self._running
        with self._prepared("history-standby", *flags) as standby:
            self._server = standby
            try:
                with self._beside_appends("history: take-over") as client:
                    expect("the exit code of the old owner", old.stop(), 0)
                    wait_until("the take-over", lambda: client.ask("GET", "/-/readyz")[0] == 200)
            finally:
                old.kill()
        self._check_page("kept", 0)

    @contextmanager
    def _split(self, source: str, target: str) -> Iterator[None]:
        """The target runs during the block: the source deletes no object before its audit."""
        flags = (f"--durable-in={target}", f"--split-from={source}")
        with self._prepared("history-target", *flags) as new, closing(Client(new.port)) as client:
            with self._beside_appends("history: split"):
                self._run(Cost(), "cluster", "split", target, "--bucket=demo")
            expect("the moved stream", client.get_json("/demo/moving?offset=-1"), [1])
            yield

    @contextmanager
    def _prepared(self, name: str, *flags: str) -> Iterator[Server]:
        """A further node. It ends with the block, unless it has become the measured one."""
        node = Server(str(self.folder / name), *self._flags, *flags, environment=self._environment)
        try:
            with closing(Client(node.port)) as client:
                wait_until("a prepared node", lambda: _metric(client, "standby_prepared") == 1)
            yield node
        finally:
            if node is not self._server:
                node.kill()

    def _check_page(self, name: str, first: int) -> None:
        path = f"/{BUCKET}/{name}?record={first}&max_records={PAGE_MESSAGES}"
        records = range(first, self._history.segments)[:PAGE_MESSAGES]
        with self._client() as client:
            expect(path, client.get_json(path), [self._history.message(name, at) for at in records])

    @contextmanager
    def _beside_appends(self, name: str) -> Iterator[Client]:
        is_done = threading.Event()

        def longest_wait(client: Client) -> float:
            longest = 0.0
            while not longest or not is_done.wait(TICK_SECONDS):
                began = time.monotonic()
                client.call("POST", f"/{BUCKET}/ticks", b"1")
                longest = max(longest, time.monotonic() - began)
            return longest

        with (
            self._measure(name) as cost,
            self._peaks_of_server(cost),
            self._client() as client,
            ThreadPoolExecutor(1) as pool,
        ):
            ticks = pool.submit(longest_wait, client)
            try:
                yield client
            finally:
                is_done.set()
            cost.longest_append_seconds = ticks.result()


def _metric(client: Client, name: str) -> float:
    """0 while the node does not have it."""
    text = client.ask("GET", "/-/metrics")[1].decode()
    found = re.search(rf"^headwater_{re.escape(name)} (\S+)", text, re.MULTILINE)
    return float(found[1]) if found else 0

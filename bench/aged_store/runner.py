"""Starts and stops a server, runs commands, and reports what each of these costs."""

import os
import signal
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from tests.support.measurements import processor_seconds
from tests.support.server import BINARY, Server, ready_url

from . import meter
from .client import Client, WrongResult, expect, wait_until
from .meter import Cost, CountingStore, Traffic

#: A server is quiet when it takes less than this part of a core, for this many seconds.
QUIET_LOAD = 0.02
QUIET_SECONDS = 0.3

#: Called with the place of the data, the name of an operation, and its cost.
Report = Callable[[str, str, Cost], None]


class Runner:
    """Measures one server at a time. `folder` gets all directories."""

    def __init__(self, folder: Path, report: Report, *flags: str) -> None:
        self.folder = folder
        self._report = report
        self._flags = ("--shutdown-delay=0s", *flags)
        self._place = "disk"
        self._environment = {"HEADWATER_CONFIG": os.devnull}
        self._store: CountingStore | None = None
        self._key: str | None = None
        self._server: Server | None = None

    def close(self) -> None:
        if self._server:
            self._server.kill()

    def move(self, url: str, store: CountingStore) -> None:
        """Moves the directory `data` to the empty `url` of `store`."""
        self._use_store(store)
        data = self.folder / "data"
        self._start("move to the store", data, f"--replicate={url}", waits_until_quiet=False)
        self._stop(None)

    @property
    def _running(self) -> Server:
        assert self._server
        return self._server

    def _use_store(self, store: CountingStore) -> None:
        self._place = "store"
        self._store = store
        self._environment |= store.environment()

    def _start(
        self, name: str | None, directory: Path, *flags: str, waits_until_quiet: bool = True
    ) -> None:
        """A start lasts until the server is ready. With `--replicate`, the replica is complete."""
        self._server = None
        with self._measure(name, directory) as cost:
            all_flags = (*self._flags, *flags)
            server = Server(str(directory), *all_flags, environment=self._environment, wait=False)
            self._server = server
            with meter.peaks(server.pid, cost):
                server.url = ready_url(server.process, server.log)
                server.port = int(server.url.rsplit(":", 1)[1])
                with self._client() as client:
                    wait_until("readiness", lambda: client.ask("GET", "/-/readyz")[0] == 200)
                    if any(flag.startswith("--replicate") for flag in flags):
                        wait_until("the replica", lambda: _is_replicated(client), 0.2)
        if waits_until_quiet:
            self._wait_until_quiet()

    def _wait_until_quiet(self) -> None:
        """Keeps the background work of a start out of the next operation's cost."""

        def is_quiet() -> bool:
            before = processor_seconds(self._running.pid)
            time.sleep(QUIET_SECONDS)
            return processor_seconds(self._running.pid) - before < QUIET_LOAD * QUIET_SECONDS

        wait_until("a quiet server", is_quiet, 0)

    def _stop(self, name: str | None) -> None:
        server = self._running
        with self._measure(name) as cost, self._peaks_of_server(cost):
            os.kill(server.pid, signal.SIGTERM)
            meter.wait_for_end(server.pid)
        expect("the exit code of the server", server.process.wait(), 0)
        server.kill()

    def _command(self, name: str, *arguments: str | Path, output: Path | None = None) -> None:
        with self._measure(name, output) as cost:
            self._run(cost, *arguments)

    def _run(self, cost: Cost, *arguments: str | Path) -> None:
        kept = {name: it for name, it in os.environ.items() if not name.startswith("HEADWATER_")}
        environment = kept | self._environment | {"STREAM_URL": self._running.url}
        with tempfile.TemporaryFile() as output:
            command = [BINARY, *arguments]
            process = subprocess.Popen(command, stdout=output, stderr=output, env=environment)
            with meter.peaks(process.pid, cost):
                meter.wait_for_end(process.pid)
            cost.processor_seconds += processor_seconds(process.pid)
            if process.wait():
                output.seek(0)
                raise WrongResult(f"{command}: {output.read()[-2000:].decode(errors='replace')}")

    def _client(self, node: Server | None = None) -> closing[Client]:
        return closing(Client((node or self._running).port, self._key))

    @contextmanager
    def _peaks_of_server(self, cost: Cost) -> Iterator[None]:
        meter.forget_peak(self._running.pid)
        with meter.peaks(self._running.pid, cost):
            yield

    @contextmanager
    def _measure(self, name: str | None, directory: Path | None = None) -> Iterator[Cost]:
        cost = Cost()
        before = self._traffic()
        used_before = processor_seconds(self._server.pid) if self._server else 0
        reads = meter.reads(self._server.pid) if self._server else 0
        began = time.monotonic()
        yield cost
        cost.seconds = time.monotonic() - began
        cost.processor_seconds += processor_seconds(self._running.pid) - used_before
        after = self._traffic()
        cost.requests = after.requests - before.requests
        cost.reads = max(0, meter.reads(self._running.pid) - reads)
        cost.store_bytes = after.sizes - before.sizes
        cost.files = meter.count_files(directory) if directory else None
        if name:
            self._report(self._place, name, cost)

    def _traffic(self) -> Traffic:
        return self._store.traffic() if self._store else Traffic(Counter(), Counter())


def _is_replicated(client: Client) -> bool:
    status = client.get_json("/-/store")
    return status["lag_bytes"] == 0 and status["restorable_to_ms"] is not None

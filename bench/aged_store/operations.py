"""Runs what operators and clients do against an aged store, first on a disk, then in a store."""

import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from tests.support.server import Server

from . import reads
from .client import Client, expect
from .meter import Cost, CountingStore
from .plan import BLOCK_STREAMS, SMALL_BUCKET, Plan, Stream
from .runner import Report, Runner

READS: dict[str, Callable[[Client, Plan], None]] = {
    f"replay {reads.SAMPLE} chats": reads.replay,
    f"bootstrap {reads.SAMPLE} documents": reads.bootstrap,
    "read forks, keys and TTLs": reads.other_kinds,
    "list all streams": reads.listing,
    "search by name and by attribute": reads.search,
    "feed: all streams": reads.whole_feed,
    "feed: one change": reads.one_change,
    "console": reads.console,
}


class Operations(Runner):
    """`folder` has the aged store as `data`, and gets all further directories."""

    def __init__(self, plan: Plan, folder: Path, report: Report, *flags: str) -> None:
        super().__init__(folder, report, *flags)
        self.plan = plan

    def on_disk(self) -> None:
        data = self.folder / "data"
        self._start("start", data)
        self._read()
        self._copy(str(data))
        self._purge(data)
        self._stop("stop")

    def in_store(self, url: str, store: CountingStore) -> None:
        self.move(url, store)
        cache = self.folder / "cache"
        self._start("start", cache, f"--durable-in={url}")
        self._read()
        self._copy(url)
        self._stop("stop")
        # A purge waits until the store has deleted what is replaced.
        self._start("start with a cache", cache, f"--durable-in={url}", "--store-delete-after=1s")
        self._purge(cache)
        self._stop(None)

    def _read(self) -> None:
        for name, read in READS.items():
            with self._measure(name) as cost, self._peaks_of_server(cost), self._client() as client:
                read(client, self.plan)

    def _copy(self, source: str) -> None:
        backup = self.folder / "backup"
        restored = self.folder / "restored"
        self._command("backup", "backup", source, backup, output=backup)
        self._command("backup again", "backup", source, backup, output=backup)
        # A server locks its directory, so the commands for a disk read its backup.
        origin = source if self._store else backup
        self._command("verify", "verify", origin)
        self._command("restore", "restore", origin, restored, output=restored)
        self._check_restored(restored)
        self._copy_streams(origin)
        for directory in (backup, restored):
            shutil.rmtree(directory)

    def _check_restored(self, directory: Path) -> None:
        server = Server(str(directory), "--paused", *self._flags)
        try:
            with closing(Client(server.port)) as client:
                for read in (reads.replay, reads.bootstrap, reads.other_kinds):
                    read(client, self.plan)
        finally:
            server.kill()

    def _copy_streams(self, origin: str | Path) -> None:
        document = Stream(self.plan, 0, "doc", 0)
        one = f"{self._place}-one/{document.name}"
        restored = f"{self._place}-restored"
        imported = f"{self._place}-imported"
        saved = self.folder / f"{self._place}-saved"
        streams = BLOCK_STREAMS * len(self.plan.small_blocks)
        with self._client() as client:
            client.call("PUT", f"/{self._place}-one")
        for name, source, copy in [
            ("one stream", document.path[1:], one),
            (f"{streams} streams", SMALL_BUCKET, restored),
        ]:
            self._command(f"restore-stream: {name}", "restore-stream", origin, source, "--as", copy)
        self._command(f"export: {streams} streams", "export", SMALL_BUCKET, saved, output=saved)
        url = f"{self._running.url}/{SMALL_BUCKET}"
        self._command(f"import: {streams} streams", "import", url, "--as", imported)
        with self._client() as client:
            reads.check_stream(client, document, f"/{one}")
            reads.check_copy(client, self.plan, restored)
            reads.check_copy(client, self.plan, imported)
        index = (saved / "index.ndjson").read_text().splitlines()
        expect("the exported streams", len(index), streams)

    def _purge(self, directory: Path) -> None:
        """Erases one document, and all else that was deleted since the last purge."""
        document = Stream(self.plan, 0, "doc", 2 if self._store else 3)
        with self._client() as client:
            client.call("DELETE", document.path)
        with self._measure("purge", directory) as cost, self._peaks_of_server(cost):
            command = Cost()
            self._run(command, "purge")
            cost.processor_seconds += command.processor_seconds
        with self._client() as client:
            age = client.get_json("/-/purge")["oldest_deletion_age_ms"]
            expect("the age of the oldest deletion after a purge", age, None)
            # The bucket has its number of streams again.
            client.call("PUT", f"{document.path}-new", b"[]")
            reads.replay(client, self.plan)
            reads.other_kinds(client, self.plan)

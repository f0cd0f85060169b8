"""The second dimension of the aged store: many tiny segments, and many buckets with a key each."""

import json
import os
import shutil
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.support import faketime
from tests.support.server import Server

from .bulk import send_all
from .client import Client, expect, wait_until
from .generate import clock_of
from .plan import PERIODS
from .segments import Manifest

BUCKET = "history"
#: The streams with a message in each segment, and their shares of its bytes. That of `purged` is
#: so small that only a purge rewrites a segment for it.
SHARES = {"kept": 4, "trimmed": 3, "purged": 1}
#: Compaction keeps runs of this length apart from shorter ones, such as those of the audit log.
LONG_RUN_BYTES = 64 << 10
MESSAGES_AN_APPEND = 5_000
LAST_PERIOD = PERIODS - 1


@dataclass(frozen=True)
class History:
    segments: int
    buckets: int

    def stored_bytes(self, name: str) -> int:
        """Of one message, with its quotes and its separator."""
        return SHARES[name] * max(10, LONG_RUN_BYTES // self.segments + 1)

    def message(self, name: str, record: int) -> str:
        return str(record).zfill(self.stored_bytes(name) - len('"",'))

    @contextmanager
    def written_around(self, directory: Path, period: int = LAST_PERIOD) -> Iterator[None]:
        """Creates `directory` in `period`. The block adds other streams, before the segments."""
        self._reserve_log_files(directory, period)
        with serving(directory, period) as client:
            self._write_streams(client)
        names, last_file = self._remove_streams(Manifest(directory))
        yield
        with serving(directory) as client:
            add_customers(client, self.buckets)
        manifest = Manifest(directory)
        for record in range(self.segments):
            messages = {
                stream: f'"{self.message(name, record)}",'.encode()
                for stream, name in names.items()
            }
            manifest.add(record, messages, record + 1 if record + 1 < self.segments else last_file)
        manifest.store()

    def _reserve_log_files(self, directory: Path, period: int) -> None:
        """Lets the log begin after the files that the segments replace."""
        with serving(directory, period):
            manifest = Manifest(directory)
        shutil.rmtree(directory / "log")
        (directory / "log").mkdir()
        manifest.set_floor(self.segments + 1)
        manifest.store()

    def _write_streams(self, client: Client) -> None:
        client.call("PUT", f"/{BUCKET}")
        for name in SHARES:
            client.call("PUT", f"/{BUCKET}/{name}", b"[]")
            for first in range(0, self.segments, MESSAGES_AN_APPEND):
                records = range(first, self.segments)[:MESSAGES_AN_APPEND]
                body = json.dumps([self.message(name, record) for record in records])
                client.call("POST", f"/{BUCKET}/{name}", body.encode())
        purge(client)

    def _remove_streams(self, manifest: Manifest) -> tuple[dict[int, str], int]:
        """Removes their real segments. Returns their names by id, and their last log file."""
        lengths: Counter[int] = Counter()
        last_file = 0
        for segment in list(manifest.segments):
            runs = manifest.runs(segment)
            if all(length >= LONG_RUN_BYTES for _, length in runs):
                for stream, length in runs:
                    lengths[stream] += length
                last_file = max(last_file, segment.last_file)
                manifest.remove(segment)
        manifest.store()
        names = {self.segments * self.stored_bytes(name): name for name in SHARES}
        expect("the lengths of the compacted streams", sorted(lengths.values()), sorted(names))
        return {stream: names[length] for stream, length in lengths.items()}, last_file


@contextmanager
def serving(directory: Path, period: int | None = None) -> Iterator[Client]:
    """Without a period, the server has the real clock, which it reads much faster."""
    environment = {"HEADWATER_CONFIG": os.devnull} if period is None else clock_of(period)
    server = Server(str(directory), "--shutdown-delay=0s", environment=environment)
    try:
        with closing(Client(server.port)) as client:
            yield client
        expect("the exit code of the server", server.stop(), 0)
    finally:
        server.kill()
        faketime.clean_up(server.pid)


def purge(client: Client) -> None:
    client.call("POST", "/-/purge")
    wait_for_purge(client)


def wait_for_purge(client: Client) -> None:
    wait_until("the purge", lambda: client.get_json("/-/purge")["oldest_deletion_age_ms"] is None)


def add_customers(client: Client, count: int, keys_each: int = 1) -> list[str]:
    """Returns their buckets."""
    buckets = [f"customer-{number}" for number in range(count)]
    send_all(client, "PUT", ((f"/{bucket}", None) for bucket in buckets))
    keys = (("/-/keys", {"scopes": [f"{bucket}:read"]}) for bucket in buckets * keys_each)
    send_all(client, "POST", keys)
    return buckets

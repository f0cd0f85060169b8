"""Runs old reads and maintenance on a store with many segments, while a client appends."""

from bisect import bisect_left
from pathlib import Path

from .client import Client, expect, wait_until
from .history import BUCKET, History, wait_for_purge
from .meter import CountingStore
from .runner import Report
from .waits import BULK, WaitRunner

PAGE_MESSAGES = 10
#: Each size loses data in equally many segments, so that the rows show what the others cost.
DISCARDED_MESSAGES_MAX = 500


class Maintenance(WaitRunner):
    """`folder` has the aged store as `data`.

    The steady writes last until compaction has written `compacted_bytes`.
    """

    part = "history"

    def __init__(
        self, history: History, compacted_bytes: int, folder: Path, report: Report, *flags: str
    ) -> None:
        super().__init__(folder, report, *flags)
        self._history = history
        self._compacted_bytes = compacted_bytes

    def on_disk(self) -> None:
        directory = self.folder / "data"
        self._read_and_restart(directory)
        self._write_steadily(self._compacted_bytes)
        self._stop(None)
        self._start(None, directory, waits_until_quiet=False)
        self._erase()
        self._stop(None)

    def in_store(self, url: str, store: CountingStore) -> None:
        """The data was moved to `url`."""
        self._use_store(store)
        flags = (f"--durable-in={url}", "--store-delete-after=1s")
        self._read_and_restart(self.folder / "history-cache", *flags)
        with self._prepared(*flags) as standby:
            self._write_steadily(self._compacted_bytes)
            self._take_over(standby)
        self._erase()
        self._split(url)
        self._check_page("kept", 0)
        self._stop(None)

    def _read_and_restart(self, directory: Path, *flags: str) -> None:
        """The pages come before the deletion, so that no survey adds to their cost."""
        self._start("history: start", directory, *flags)
        for name, record in [("first", 0), ("middle", self._history.segments // 3)]:
            with self._measure(f"history: {name} page") as cost, self._peaks_of_server(cost):
                self._check_page("kept", record)
        with self._client() as client:
            self._discard_oldest(client, "trimmed")
        self._stop(None)
        self._start("history: start after a deletion", directory, *flags, waits_until_quiet=False)
        with self._beside_appends("first expiry") as client:
            streams = client.get_json("/-/stats")["streams"]
            client.call("PUT", f"/{BUCKET}/expiring", b"[1]", Stream_TTL="1")
            wait_until("the expiry", lambda: client.get_json("/-/stats")["streams"] <= streams)

    def _erase(self) -> None:
        """Follows a start or a failover."""
        first = self._begin_purge()
        with self._beside_appends("rest of the purge") as client:
            wait_for_purge(client)
        self._check_page("kept", 0)
        self._check_page("purged", first)

    def _begin_purge(self) -> int:
        """Returns the first message of `purged` that stays."""
        with self._beside_appends("retention rule") as client:
            first = self._discard_oldest(client, "purged")
        with self._beside_appends("first purge, until its rewrite") as client:
            client.call("DELETE", BULK)
            client.call("POST", "/-/purge")
            wait_until("the rewrite", lambda: _has_reached_rewrite(client))
        return first

    def _discard_oldest(self, client: Client, name: str) -> int:
        """Lets a rule discard further messages, and returns the first one that stays."""
        path = f"/{BUCKET}/{name}"
        segments = self._history.segments

        def is_kept(record: int) -> bool:
            return client.ask("GET", f"{path}?record={record}&max_records=1")[0] != 410

        oldest = bisect_left(range(segments), True, key=is_kept)
        first = oldest + min(DISCARDED_MESSAGES_MAX, segments // 20)
        rule = f"max-bytes={(segments - first) * self._history.stored_bytes(name)}"
        client.call("PUT", f"{path}/retention-rule", Stream_Retention=rule)
        wait_until("the rule", lambda: not is_kept(first - 1))
        return first

    def _check_page(self, name: str, first: int) -> None:
        path = f"/{BUCKET}/{name}?record={first}&max_records={PAGE_MESSAGES}"
        records = range(first, self._history.segments)[:PAGE_MESSAGES]
        with self._client() as client:
            expect(path, client.get_json(path), [self._history.message(name, at) for at in records])


def _has_reached_rewrite(client: Client) -> bool:
    status = client.get_json("/-/purge")
    return not status["requested"] and status["phase"] not in ("log", "checkpoint")

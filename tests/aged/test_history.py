"""The smallest form of `bench/aged_store/run --segments`, which checks each operation's result.

These tests add bounds on counts. Each bound is below the number of segments.
"""

from contextlib import closing

from bench.aged_store.history import History
from bench.aged_store.maintenance import Maintenance
from tests.aged.measured import Measured

HISTORY = History(segments=200, buckets=20)
COMPACTED_BYTES = 1 << 20
FLAGS = ["--memory=64MiB", "--log-file-size=1MiB", "--replay-max=2MiB", "--store-window=5ms"]


class ManySegments(Measured):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        with HISTORY.written_around(cls.folder / "data"):
            store = cls.start_minio()
        maintenance = Maintenance(HISTORY, COMPACTED_BYTES, cls.folder, cls.report, *FLAGS)
        with closing(maintenance):
            maintenance.on_disk()
            maintenance.move(*store)
            maintenance.in_store(*store)

    @classmethod
    def report(cls, place, name, cost):
        super().report(place, name.removeprefix("history: "), cost)

    def test_the_store_has_its_segments(self):
        self.assertGreater(self.costs["disk", "start"].files, HISTORY.segments)
        # The segments that have lost data on the disk are merged.
        untouched = HISTORY.segments - HISTORY.segments // 20
        self.assertGreater(self.requests("move to the store", "PUT segment"), untouched)

    def test_an_old_page_reads_few_segments(self):
        for page in ("first page", "middle page"):
            with self.subTest(page):
                self.assertIn(self.costs["disk", page].reads, range(1, HISTORY.segments))
                self.assertIn(self.requests(page, "GET segment"), range(1, HISTORY.segments // 2))

    def test_a_start_downloads_no_old_segments(self):
        self.assertLess(self.requests("start", "GET segment"), HISTORY.segments // 10)

    def test_steady_writes_and_a_failover_upload_no_intact_old_segments(self):
        rewritten = HISTORY.segments // 20
        new = HISTORY.segments // 10
        for operation in ("first compaction", "steady writes", "failover"):
            with self.subTest(operation):
                self.assertLess(self.requests(operation, "PUT segment"), rewritten + new)

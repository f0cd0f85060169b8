"""The smallest form of `bench/aged-store --segments`, which checks the result of each operation.

These tests add bounds on counts. Each bound is below the number of segments.
"""

import os
import sys
import tempfile
import unittest
from contextlib import closing
from pathlib import Path
from unittest import mock

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / folder) for folder in ("bench", "tests/support", "tests/stores")]

import stores  # noqa: E402
from aged_store.history import History  # noqa: E402
from aged_store.maintenance import Maintenance  # noqa: E402
from aged_store.meter import CountingRelay  # noqa: E402

HISTORY = History(segments=200, buckets=20)
COMPACTED_BYTES = 1 << 20
FLAGS = ["--memory=64MiB", "--log-file-size=1MiB", "--replay-max=2MiB"]


class ManySegments(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.costs = {}
        folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="headwater-aged-")))
        store = cls.enterClassContext(stores.minio())
        cls.enterClassContext(mock.patch.dict(os.environ, store.environ(), clear=True))
        relay = cls.enterClassContext(closing(CountingRelay(store.port)))

        def report(place, name, cost):
            cls.costs[place, name.removeprefix("history: ")] = cost

        with closing(Maintenance(HISTORY, COMPACTED_BYTES, folder, report, *FLAGS)) as maintenance:
            maintenance.on_disk()
            maintenance.in_store(f"{store.url}/history", relay)

    def requests(self, operation, kind):
        return self.costs["store", operation].requests[kind]

    def test_the_store_has_its_segments(self):
        self.assertGreater(self.costs["disk", "start"].files, HISTORY.segments)
        self.assertGreater(self.requests("move to the store", "PUT segment"), HISTORY.segments)

    def test_an_old_page_reads_few_segments(self):
        for page in ("first page", "middle page"):
            with self.subTest(page):
                self.assertIn(self.costs["disk", page].reads, range(1, HISTORY.segments))
                self.assertIn(self.requests(page, "GET segment"), range(1, HISTORY.segments // 2))

    def test_a_start_downloads_no_old_segments(self):
        self.assertLess(self.requests("start", "GET segment"), HISTORY.segments // 10)

    def test_steady_writes_and_a_take_over_upload_no_old_segments(self):
        for operation in ("steady writes", "take-over"):
            with self.subTest(operation):
                self.assertLess(self.requests(operation, "PUT segment"), HISTORY.segments // 10)

"""The smallest form of `bench/aged_store/run`, which checks the result of each operation.

These tests add bounds on counts. The store has more snapshots than any bound that is to be
independent of its size.
"""

from contextlib import closing

from bench.aged_store.generate import generate
from bench.aged_store.operations import READS, Operations
from bench.aged_store.plan import Plan
from bench.aged_store.reads import SAMPLE
from tests.aged.measured import Measured

PLAN = Plan(streams=2400, seed=1)
SNAPSHOTS = PLAN.streams // 10
#: The copies of the small bucket and of one document add these on the disk, and again in the store.
COPIED_SNAPSHOTS = 2 * 40 + 1
#: Log files, segments, checkpoints and manifests.
OTHER_FILES_MAX = 60
FLAGS = ["--log-file-size=1MiB"]


class AgedStore(Measured):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        generate(PLAN, cls.folder / "data", *FLAGS)
        with closing(Operations(PLAN, cls.folder, cls.report, *FLAGS)) as operations:
            operations.on_disk()
            operations.in_store(*cls.start_minio())

    def test_no_operation_holds_a_descriptor_for_each_snapshot(self):
        for operation, cost in self.costs.items():
            with self.subTest(operation):
                self.assertLess(cost.descriptors, SNAPSHOTS)

    def test_restarts_and_replaced_snapshots_leave_no_files(self):
        for operation in ("start", "backup", "backup again", "restore"):
            with self.subTest(operation):
                files = self.costs["disk", operation].files
                self.assertIn(files - SNAPSHOTS, range(OTHER_FILES_MAX))

    def test_the_move_uploads_each_snapshot_once(self):
        stored = SNAPSHOTS + COPIED_SNAPSHOTS - 1
        self.assertEqual(self.requests("move to the store", "PUT blob"), stored)

    def test_only_a_bootstrap_downloads_snapshots_to_the_server(self):
        for operation in ("start", *READS, "stop", "start with a cache"):
            with self.subTest(operation):
                most = 2 * SAMPLE if operation.startswith("bootstrap") else 0
                self.assertLessEqual(self.requests(operation, "GET blob"), most)

    def test_a_replay_needs_few_requests_however_many_appends_its_chat_had(self):
        operation = f"replay {SAMPLE} chats"
        downloads = self.requests(operation, "GET segment") + self.requests(operation, "GET file")
        self.assertIn(downloads, range(1, 4 * SAMPLE))

    def test_a_copy_downloads_only_the_snapshots_that_it_lacks(self):
        stored = SNAPSHOTS + COPIED_SNAPSHOTS - 1
        for operation, needed in [
            ("backup", stored),
            ("backup again", 0),
            ("verify", stored),
            ("restore", stored),
            ("restore-stream: one stream", 1),
            ("restore-stream: 400 streams", 40),
        ]:
            with self.subTest(operation):
                self.assertIn(self.requests(operation, "GET blob"), range(needed, 2 * needed + 1))

    def test_a_purge_rewrites_no_snapshot(self):
        self.assertEqual(self.requests("purge", "PUT blob"), 0)
        self.assertGreaterEqual(self.requests("purge", "DELETE blob"), 1)

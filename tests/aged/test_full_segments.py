"""The smallest form of `bench/aged_store/run --full-segments` that gets segment lists."""

from contextlib import closing

from bench.aged_store.full_segments import FullSegments
from bench.aged_store.memory_store import MemoryStore
from tests.aged.measured import Measured
from tests.support.server import Server, eventually

SEGMENTS = 4_200
#: A list has at least this much for a segment of the full size.
ENTRY_BYTES = 64
COMPACTED_BYTES = 1 << 20
FLAGS = ["--memory=64MiB", "--log-file-size=1MiB", "--replay-max=2MiB", "--store-window=5ms"]
#: They need more than a quarter of that memory.
TOO_MANY_SEGMENTS = 21_000
WARNING = "the segments of the store take more than their part of the memory"


class FullSize(Measured):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.store = cls.enterClassContext(closing(MemoryStore()))
        with closing(FullSegments(cls.folder, cls.report, *FLAGS)) as full:
            full.run(cls.store, SEGMENTS, COMPACTED_BYTES)

    def test_only_a_start_transfers_the_entries_of_all_segments(self):
        all_entries = SEGMENTS * ENTRY_BYTES
        start = self.costs["store", "full size: start"]
        self.assertGreater(start.store_bytes["GET body"], all_entries)
        for operation in ("first compaction", "steady writes"):
            with self.subTest(operation):
                cost = self.costs["store", f"full size: {operation}"]
                self.assertLess(cost.metadata_bytes, all_entries)

    def test_segments_within_their_memory_cause_no_warning(self):
        self.assertNotIn(WARNING, (self.folder / "full.log").read_text())

    def test_segments_beyond_their_memory_cause_a_warning_and_no_refusal(self):
        folder = self.folder / "too-many"
        folder.mkdir()
        with closing(FullSegments(folder, self.report, *FLAGS)) as full:
            flag = f"--durable-in={full.create(self.store, TOO_MANY_SEGMENTS)}"
        server = Server(str(folder / "data"), flag, *FLAGS, environment=self.store.environment())
        self.addCleanup(server.kill)
        eventually("the warning", 120, lambda: WARNING in server.log())
        self.assertEqual(server.ask("PUT", "/demo/new", b"text").status, 201)

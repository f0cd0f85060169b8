"""The smallest form of `bench/aged-store --customers`, which checks the result of each task."""

from contextlib import closing

from measured import Measured

# isort: split
from aged_store.memory_store import BUCKET, MemoryStore
from aged_store.tasks import CHANGES, Tasks

CUSTOMERS = 40
FLAGS = ["--log-file-size=1MiB", "--store-window=5ms"]


class ManyCustomers(Measured):
    def test_each_task_ends_and_only_the_replaced_snapshots_are_deleted(self):
        store = self.enterContext(closing(MemoryStore()))
        with closing(Tasks(CUSTOMERS, 0, self.folder, self.report, *FLAGS)) as tasks:
            tasks.on_disk()
            tasks.in_store(f"s3://{BUCKET}/tasks", store)
        blobs = store.call("GET", f"/{BUCKET}?prefix=tasks/blob/").count(b"<Key>")
        self.assertEqual(blobs, (CUSTOMERS - CHANGES) // 10)

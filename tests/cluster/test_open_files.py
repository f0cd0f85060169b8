"""A store with more snapshots than a process may open files.

`BACKUP_DOCUMENTS` sets their number.
"""

import concurrent.futures
import os

from tests.cluster.nodes import StoreTest, catch_up, fields, is_ready, wait_until

OPEN_FILES = 256
DOCUMENTS = int(os.environ.get("BACKUP_DOCUMENTS", "300"))


def snapshot(number):
    return f"/demo/{number}/snapshot/{0:020}"


class OpenFiles(StoreTest):
    def limited(self, *arguments):
        output = self.headwater(*arguments, "--json", open_files=OPEN_FILES)
        self.assertEqual(output.returncode, 0, (arguments, output.stderr))
        return fields(output)

    def assert_has_snapshots(self, node):
        for number in range(DOCUMENTS):
            self.assertEqual(node.ask("GET", snapshot(number)).body, b"state %d" % number)

    def test_the_data_moves_to_a_store_and_back(self):
        node = self.serve("disk", open_files=OPEN_FILES)

        def add(number):
            node.ask("PUT", f"/demo/{number}", b"edit")
            return node.ask("PUT", snapshot(number), b"state %d" % number).status

        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            self.assertEqual(set(pool.map(add, range(DOCUMENTS))), {204})
        self.assertEqual(node.stop(), 0)
        node = self.replicating("disk", open_files=OPEN_FILES)
        catch_up(node)
        self.assertEqual(node.stop(), 0)

        self.assertEqual(self.limited("verify", self.url)["streams"], DOCUMENTS)
        self.assertEqual(self.limited("backup", self.url, "backup")["streams"], DOCUMENTS)
        exported = self.limited("inspect", "export", self.url, "export")
        self.assertEqual((exported["streams"], exported["incomplete"]), (DOCUMENTS, 0))
        self.limited("restore", self.url, "restored")
        self.assert_has_snapshots(self.serve("restored", open_files=OPEN_FILES))
        other = self.serve("other")
        self.limited("restore-stream", self.url, "demo", "--url", other.url)
        self.assert_has_snapshots(other)

        owner = self.durable("cache", open_files=OPEN_FILES)
        wait_until("the owner", lambda: is_ready(owner))
        self.assert_has_snapshots(owner)

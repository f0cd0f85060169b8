"""A replica on a real store: `tests/stores/run minio .venv/bin/pytest tests/stores`"""

import random
import shutil

from tests.cluster.nodes import StoreTest, metric, read_all, wait_until

BINARY_TYPE = {"Content-Type": "application/octet-stream"}
# SeaweedFS derives an object's Content-Type from its content.
PAGE = b"<html><body>a snapshot</body></html>"
SNAPSHOT = f"/demo/a/snapshot/{0:020}"


class Restore(StoreTest):
    def test_a_lost_disk_is_restored_twice_with_all_acknowledged_data(self):
        node, data = self.replicating("a", "--log-file-size", "1MiB"), b""
        self.assertEqual(node.ask("PUT", "/demo/a", b"", BINARY_TYPE).status, 201)
        self.assertEqual(node.ask("PUT", SNAPSHOT, PAGE).status, 204)
        for loss in range(2):
            for size in [1, 300_000, 1_500_000, 20_000]:
                message = random.Random(size + loss).randbytes(size)
                self.assertEqual(node.ask("POST", "/demo/a", message, BINARY_TYPE).status, 204)
                data += message
            wait_until("lag 0", lambda: metric(node, "headwater_replication_lag_bytes") == 0)
            node.kill()
            shutil.rmtree(node.data)

            for command in [["verify", self.url], ["restore", self.url, "a"]]:
                output = self.headwater(*command)
                self.assertEqual(output.returncode, 0, output.stderr)
            node.start()
            self.assertTrue(read_all(node, "/demo/a") == data)
            self.assertEqual(node.ask("GET", SNAPSHOT).body, PAGE)

"""`--replicate`: a copy that follows the disk."""

import json
import os
import shutil

from tests.cluster.gateway import CUT, IGNORE_CONDITION
from tests.cluster.nodes import ROOT, StoreTest, catch_up, metric, read_all, wait_until

GOLDEN = ROOT / "crates/cli/tests/golden/9068ca9"
INDEX = json.loads((GOLDEN / "index.json").read_text())


def contents(node):
    """The successful reads among the requests that the golden directory lists."""
    paths = [request.split()[1] for request in INDEX["answers"] if request.startswith("GET ")]
    answers = {path: node.ask("GET", path) for path in paths if "/bootstrap" not in path}
    return {path: answer.body for path, answer in answers.items() if answer.status == 200}


class Replica(StoreTest):
    def test_a_store_that_was_away_catches_up_and_need_not_fence(self):
        gateway = self.gateway()
        gateway.fail_with(CUT)
        node = self.replicating("a", gateway=gateway)
        self.assertEqual(node.ask("PUT", "/demo/a", b"one;").status, 201)
        gateway.fail_with(IGNORE_CONDITION)
        catch_up(node)

        gateway.fail_with(503)
        self.assertEqual(node.ask("POST", "/demo/a", b"two;" * 1000).status, 204)
        self.assertEqual(node.ask("PUT", f"/demo/a/snapshot/{4:020}", b"state").status, 204)
        self.assertGreater(metric(node, "headwater_replication_lag_bytes"), 4000)
        wait_until("a lag", lambda: metric(node, "headwater_replication_lag_seconds") > 1)
        gateway.fail_with(IGNORE_CONDITION)
        catch_up(node)
        self.assertEqual(metric(node, "headwater_replication_lag_seconds"), 0)
        node.kill()
        shutil.rmtree(node.data)

        serve = ["serve", "--listen", "127.0.0.1:0", "--data-dir"]
        for flags in [["a", "--replicate"], ["b", "--durable-in"]]:
            refused = self.headwater(*serve, *flags, self.url)
            self.assertEqual(refused.returncode, 2, refused.stderr)
            self.assertIn("headwater restore", refused.stderr)

        self.assertEqual(self.headwater("restore", self.url, "a").returncode, 0)
        node.start()
        self.assertEqual(read_all(node, "/demo/a"), b"one;" + b"two;" * 1000)
        self.assertEqual(node.ask("GET", f"/demo/a/snapshot/{4:020}").body, b"state")
        catch_up(node)

    def test_a_directory_of_the_first_release_moves_into_the_store(self):
        shutil.copytree(GOLDEN, self.folder / "a")
        for path, length in INDEX["lengths"].items():
            os.truncate(self.folder / "a" / path, length)
        node = self.replicating("a")
        before = contents(node)
        self.assertGreater(len(before), 30)
        catch_up(node)
        self.assertEqual(node.stop(), 0)
        self.assertEqual(contents(self.durable("b")), before)

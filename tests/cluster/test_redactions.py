"""A redaction reaches standbys, successors, replicas, backups and exports."""

import itertools
import json

from tests.cluster.nodes import catch_up, is_ready, read_all, store, wait_until
from tests.cluster.uplinks import JSON, ClusterTest, data, proxied
from tests.support.server import files

SECRET = b"4111-1111-2222-3333"
MESSAGE = b"card: " + SECRET
MASKED = b"card: " + b"x" * len(SECRET)
REDACTION = json.dumps({"ranges": [{"offset": 6, "length": len(SECRET)}]})
TEXT = {"Content-Type": "text/plain"}
FAST_STORE = ["--store-window", "1ms", "--store-delete-after", "1s"]


def places_with_secret(*contents):
    return [place for place, content in itertools.chain(*contents) if SECRET in content]


class Redactions(ClusterTest):
    def fill(self, node):
        """Creates `a` with a snapshot, and `fork`, which has inherited both from a deleted fork."""
        tail = self.expect(201, node, "PUT", "/demo/a", MESSAGE, TEXT)["stream-next-offset"]
        self.expect(204, node, "PUT", f"/demo/a/snapshot/{tail}", SECRET, TEXT)
        for name, source in [("middle", "a"), ("fork", "middle")]:
            headers = {**TEXT, "Stream-Forked-From": f"/demo/{source}"}
            self.expect(201, node, "PUT", f"/demo/{name}", None, headers)
        self.expect(204, node, "DELETE", "/demo/middle")

    def redact(self, node):
        self.expect(200, node, "POST", "/demo/fork/redactions", REDACTION, JSON)

    def check(self, node):
        for path in ("/demo/a", "/demo/fork"):
            self.assertEqual(read_all(node, path), MASKED)
            self.assertEqual(next(data(self.follow(node, path, "-1"))), MASKED.decode())
            bootstrap = self.expect(200, node, "GET", f"{path}/bootstrap").body
            self.assertIn(MASKED, bootstrap)
            self.assertNotIn(SECRET, bootstrap)

    def objects(self):
        return store().objects(self.url.rpartition("/")[2])

    def test_a_standby_with_warm_caches_masks_its_reads_and_keeps_the_masks_as_the_owner(self):
        owner, standby = self.pair_with_fast_failover(*FAST_STORE)
        self.fill(owner)
        old = self.expect(200, standby, "HEAD", "/demo/a")["stream-incarnation"]
        live = data(self.follow(standby, "/demo/a", "-1"))
        self.assertEqual(next(live), MESSAGE.decode())
        for path in ("/demo/a", "/demo/fork", "/demo/a/bootstrap") * 2:
            self.assertIn(SECRET, self.expect(200, standby, "GET", path).body)

        self.redact(standby)
        before = proxied(standby)
        self.check(standby)
        self.assertEqual(list(live), [])
        refused = standby.ask("GET", f"/demo/a?incarnation={old}")
        self.assert_problem(refused, 409, code="STREAM_REPLACED", redacted=True)
        closed = {"Stream-Incarnation": old, "Stream-Closed": "true"}
        for status, method in [(200, "HEAD"), (204, "POST")]:
            answer = self.expect(status, standby, method, "/demo/a", None, closed)
            self.assertEqual(answer["stream-incarnation"], old)
        self.assertEqual(proxied(standby), before, "the standby has served all of these itself")

        owner.kill()
        wait_until("the failover", lambda: is_ready(standby))
        self.check(standby)
        self.tool("purge", "--url", standby.url, says="erased")
        self.assertEqual(places_with_secret(self.objects(), files(standby.data)), [])
        self.check(standby)

    def test_a_backup_before_the_purge_is_restored_and_exported_with_its_masks(self):
        node = self.serve("a")
        self.fill(node)
        self.redact(node)
        self.tool("backup", "a", "backup")
        self.tool("verify", "backup")
        self.tool("restore", "backup", "restored")
        self.check(self.serve("restored"))

        self.tool("inspect", "export", "backup", "salvaged")
        contents = list(files(self.folder / "salvaged"))
        self.assertEqual(places_with_secret(contents), [])
        self.assertEqual(sum(content == MASKED for _, content in contents), 3)

        other = self.serve("other")
        self.tool("restore-stream", "backup", "demo/fork", "--url", other.url)
        self.assertEqual(read_all(other, "/demo/fork"), MASKED)

    def test_a_replica_has_the_masks_and_after_a_purge_not_the_bytes(self):
        node = self.replicating("a", *FAST_STORE)
        self.fill(node)
        self.redact(node)
        catch_up(node)
        self.tool("restore", self.url, "restored")
        self.check(self.serve("restored"))
        self.tool("purge", "--url", node.url, says="erased")
        self.assertEqual(places_with_secret(self.objects(), files(node.data)), [])

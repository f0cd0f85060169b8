"""Masks move with their buckets, and a fork can redact what its moved source has left behind."""

from tests.cluster.nodes import store
from tests.split.clusters import SplitTest

EARLY, LATE = "early-4111-1111", "later-2222-3333"


class Redactions(SplitTest):
    def redact(self, node, path, offset):
        ranges = [{"offset": offset, "length": len(EARLY)}]
        self.expect(200, node, "POST", f"{path}/redactions", {"ranges": ranges})

    def test_each_cluster_redacts_and_erases_its_own_copy_of_shared_bytes(self):
        old = self.old_node("old")
        self.create(old, "/acme", "/globex")
        self.expect(201, old, "PUT", "/acme/chat", [EARLY, LATE])
        self.expect(201, old, "PUT", "/globex/fork", None, {"Stream-Forked-From": "/acme/chat"})
        self.redact(old, "/acme/chat", 1)
        new = self.new_node("new")
        self.split(old, "--bucket=acme")
        self.wait_for_the_end(old, new)

        masked = "x" * len(EARLY)
        for url, node, path in [(self.url, old, "/globex/fork"), (self.target, new, "/acme/chat")]:
            self.assertEqual(self.get(node, path), [masked, LATE])
            self.redact(node, path, len(EARLY) + 4)
            self.command(node, "purge")
            self.assertEqual(self.get(node, path), [masked, masked])
            for key, content in store().objects(url.rpartition("/")[2] + "/"):
                self.assertFalse(EARLY.encode() in content or LATE.encode() in content, key)

"""Restores of both sides of a split, a target that never starts, and a lost object."""

import datetime
import json

from tests.cluster.nodes import USAGE, store, wait_until
from tests.split.clusters import FAST, HISTORY, SplitTest, wait_until_it_serves


class Restores(SplitTest):
    def setUp(self):
        super().setUp()
        self.gateway_of_old = self.gateway()
        self.gateway_of_new = self.gateway()
        self.old = self.old_node("old", HISTORY, gateway=self.gateway_of_old)
        self.create(self.old, "/acme", "/globex", "/acme/orders", "/globex/orders")
        self.expect(204, self.old, "POST", "/acme/orders", 1)
        self.new = self.new_node("new", HISTORY, gateway=self.gateway_of_new)

    def begin(self):
        self.expect(202, self.old, "POST", "/-/split", {"target": self.target, "buckets": ["acme"]})

    def test_a_state_from_before_the_split_names_the_buckets_that_have_moved(self):
        before = datetime.datetime.now(datetime.UTC).isoformat()
        self.split(self.old, "--bucket=acme")
        self.wait_for_the_end(self.old, self.new)
        self.tool("restore", self.url, "before", "--at", before, says=f"acme to {self.target}")
        self.assertNotIn("a split", self.tool("restore", self.url, "newest").stderr)

        status = json.loads(self.tool("cluster", "status", self.target, "--json").stdout)
        first = ("--at", status["restorable_from"])
        self.tool("restore", self.target, "first", *first, code=USAGE, says="a later time")
        self.tool("restore", self.target, "of-new", says="route them")

    def test_both_sides_are_saved_from_the_source_if_the_target_never_takes_over(self):
        def refuse_claims(method, path):
            return 503 if method == "PUT" and ("/manifest/" in path or "/log/" in path) else None

        self.gateway_of_new.fault = refuse_claims
        self.begin()
        wait_until("the audit", lambda: self.get(self.old, "/-/split")["phase"] == "audit")
        for command in ("backup", "restore"):
            self.tool(command, self.target, command, code=USAGE, says=f"a copy of {self.url}")

        other = wait_until_it_serves(self.serve("other", environment=FAST))
        self.command(other, "restore-stream", self.url, "acme")
        self.assertEqual(self.get(other, "/acme/orders"), [1])

        self.assertEqual(self.old.stop(), 0)
        self.tool("restore", self.url, "restored")
        restored = wait_until_it_serves(self.serve("restored", environment=FAST))
        self.wait_for_the_end(restored)
        self.expect(204, restored, "POST", "/globex/orders", 2)
        self.expect(421, restored, "POST", "/acme/orders", 2)

    def test_the_copy_goes_on_when_no_stream_needs_a_lost_object(self):
        self.expect(204, self.old, "PUT", f"/globex/orders/snapshot/{0:020}", [])

        def lose_blobs(method, path):
            is_blob = method == "PUT" and "/blob/" in path
            if is_blob and self.is_in_target(path):
                store().send("DELETE", path.replace(f"{self.url}-b"[4:], self.url[4:]))
            return 503 if is_blob and not self.is_in_target(path) else None

        self.gateway_of_old.fault = lose_blobs
        self.begin()
        wait_until("the loss", lambda: "missing" in (self.get(self.old, "/-/split")["error"] or ""))
        self.expect(204, self.old, "DELETE", "/globex/orders")
        self.wait_for_the_end(self.old)
        self.assertEqual(self.get(self.new, "/acme/orders"), [1])

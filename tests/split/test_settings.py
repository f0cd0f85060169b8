"""New nodes whose settings differ from those of the old ones."""

from tests.cluster.nodes import wait_for_log, wait_until
from tests.split.clusters import CONFLICT, FAST, SplitTest, wait_until_it_serves


class Settings(SplitTest):
    def node_without_auth(self, name, *flags):
        node = self.serve(name, "--durable-in", self.target, "--split-from", self.url, *flags)
        self.wait_until_listed(self.target, node)
        return node

    def hold_copies(self, method, path):
        return 503 if method == "PUT" and self.is_in_target(path) and "/log/" in path else None

    def test_no_node_without_auth_gets_a_bucket_unless_the_operator_allows_it(self):
        gateway = self.gateway()
        old = self.old_node("old", gateway=gateway)
        self.create(old, "/acme", "/acme/orders")
        new = self.new_node("new", "--conceal", "--forward-moved")
        self.wait_until_listed(self.url, old)
        notes = self.split(old, "--bucket=acme", "--dry-run").stderr.splitlines()
        self.assertEqual(len(notes), 2, notes)
        self.assertIn(f"--conceal differs from that of this cluster at {new.url}", notes[0])
        self.assertIn(f"--forward-moved is not set at {old.url}:", notes[1])

        early = self.node_without_auth("early")
        weakness = f"--auth differs at {early.url}"
        self.split(old, "--bucket=acme", "--dry-run", code=CONFLICT, says=weakness)
        self.split(old, "--bucket=acme", code=CONFLICT, says=weakness)
        self.split(old, "--bucket=acme", "--dry-run", "--allow-weaker-access", says=weakness)
        self.assertEqual(self.copies(), [])

        # The consent to a cancelled split does not hold for the next one.
        gateway.fault = self.hold_copies
        request = {"target": self.target, "buckets": ["acme"]}
        consent = request | {"allow_weaker_access": True}
        self.assertIn(weakness, self.expect(202, old, "POST", "/-/split", consent).body.decode())
        self.expect(202, old, "DELETE", "/-/split")
        gateway.fail_with(None)
        self.wait_for_the_end(old)
        self.remove(early)

        gateway.fault = self.hold_copies
        self.expect(202, old, "POST", "/-/split", request)
        late = self.node_without_auth("late")
        gateway.fail_with(None)
        wait_until("the objection", lambda: late.url in (self.get(old, "/-/split")["error"] or ""))
        self.expect(401, late, "GET", "/acme/orders", key=None)
        self.split(old, "--bucket=acme", "--allow-weaker-access")
        self.expect(200, new, "GET", "/acme/orders")
        self.assertNotIn("is ignored", new.log())

    def test_a_node_without_auth_is_refused_even_if_no_node_forwards(self):
        old = self.old_node("old")
        self.create(old, "/acme", "/acme/orders")
        new = self.node_without_auth("new", "--forward-moved=false")
        self.split(old, "--bucket=acme", code=CONFLICT, says=f"--auth differs at {new.url}")

    def test_a_node_warns_if_it_has_begun_a_cluster_without_split_from(self):
        old = self.old_node("old")
        first = self.serve("new", "--durable-in", self.target, environment=FAST)
        self.assertEqual(wait_until_it_serves(first).stop(), 0)
        for directory in ("new", "empty"):
            wait_for_log(self.new_node(directory), f"--split-from {self.url} is ignored")
        self.split(old, "--bucket=demo", code=CONFLICT, says="without --split-from")

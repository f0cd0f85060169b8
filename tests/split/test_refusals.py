"""An operator's mistake in a split, or after one, is refused before anything changes."""

from tests.cluster.nodes import USAGE
from tests.split.clusters import CONFLICT, HISTORY, SplitTest

WEAKER = "--allow-weaker-access"


class Refusals(SplitTest):
    def writes_to_target(self, method, path):
        return method == "PUT" and self.is_in_target(path)

    def test_each_mistake_is_named_and_changes_nothing(self):
        gateway = self.gateway()
        old = self.old_node("old", HISTORY, gateway=gateway)
        self.create(old, "/acme", "/globex", "/acme/orders")

        def refused(target, bucket, says, flags=(WEAKER,)):
            split = ["cluster", "split", target, f"--bucket={bucket}", *flags]
            self.command(old, *split, code=CONFLICT, says=says)

        refused(self.target, "acme", "--split-from")
        new = self.new_node("new", HISTORY, "--anonymous=acme:read")
        refused(self.url, "acme", "both clusters have the prefix")
        refused("s3://elsewhere/b", "acme", "only in the prefix")
        refused(f"{self.url}/log", "acme", "among the objects")
        refused(self.target, "acne", "acne")
        refused(self.target, "acme", "--anonymous differs", flags=())
        gateway.fault = lambda *request: 501 if self.writes_to_target(*request) else None
        refused(self.target, "acme", "cannot copy objects")
        gateway.fail_with(None)
        shared = self.create_key(old, "acme:read", "globex:read")["key_id"]
        refused(self.target, "acme", "--duplicate-keys")
        self.split(old, "--bucket=acme", "--dry-run", WEAKER, says=shared)
        wrong = ["--durable-in", f"{self.url}-c", "--split-from", f"{self.url}-typo"]
        self.tool("serve", "--listen=127.0.0.1:0", *wrong, code=USAGE, says="-typo")

        self.assertIsNone(self.status()["split_phase"])
        self.assertEqual(self.copies(), [])
        self.expect(204, new, "POST", "/acme/orders", 1)
        self.assertEqual(self.get(old, "/acme/orders"), [1])

        self.assertNotIn("split", self.tool("backup", self.url, "of-old").stderr)
        self.check_that_a_public_bucket_can_be_allowed(old, new)
        self.check_that_neither_cluster_replaces_the_backup_of_the_other_one(old, new)

    def check_that_a_public_bucket_can_be_allowed(self, old, new):
        flags = ("--bucket=acme", "--duplicate-keys", WEAKER)
        done = self.split(old, *flags, says=f"back up {self.target}")
        self.assertRegex(done.stderr, f"warning: .*--anonymous differs at {new.url}")
        self.assertEqual(self.get(new, "/acme/orders", key=None), [1])
        self.expect(401, new, "GET", "/-/audit-log", key=None)

    def check_that_neither_cluster_replaces_the_backup_of_the_other_one(self, old, new):
        self.wait_for_the_end(old, new)
        self.tool("backup", self.target, "of-old", code=USAGE, says="another cluster")
        for _ in range(2):
            self.tool("backup", self.target, "of-new", says=f"cluster of {self.url}, ")
        self.tool("backup", self.url, "of-new", code=USAGE, says="another cluster")
        self.tool("backup", self.url, "of-old", code=USAGE, says="to a new directory")
        self.assertIn("acme/orders", self.tool("inspect", "streams", "of-old").stdout)
        for _ in range(2):
            self.tool("backup", self.url, "of-rest", says=f"{self.target}, which has acme")

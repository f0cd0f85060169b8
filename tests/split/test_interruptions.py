"""While the owner copies, the operator cancels the split, or the new cluster fails."""

import threading
import time

from tests.cluster.gateway import DENY
from tests.cluster.nodes import GUARD_SECONDS, UNAVAILABLE, store, wait_until
from tests.split.clusters import CONFLICT, DATA, SplitTest


class Interruptions(SplitTest):
    """Each test begins while the store holds back the first copy."""

    def setUp(self):
        super().setUp()
        self.is_copying, self.may_copy = threading.Event(), threading.Event()
        self.status_of_deletion = lambda: None
        gateway = self.gateway()
        self.old = self.old_node("old", gateway=gateway)
        self.create(self.old, "/acme", "/acme/orders", "/globex")
        self.new = self.new_node("new")
        gateway.fault = self.fault
        self.expect(202, self.old, "POST", "/-/split", {"target": self.target, "buckets": ["acme"]})
        self.assertTrue(self.is_copying.wait(GUARD_SECONDS))

    def fault(self, method, path):
        is_copy = self.is_in_target(path) and any(f"/{it}/" in path for it in DATA)
        if is_copy and method == "PUT":
            self.is_copying.set()
            self.may_copy.wait(GUARD_SECONDS)
        return self.status_of_deletion() if is_copy and method == "DELETE" else None

    def cancel(self):
        self.expect(202, self.old, "DELETE", "/-/split")
        self.may_copy.set()

    def wait_for_error(self, text):
        self.may_copy.set()
        wait_until(text, lambda: text in (self.get(self.old, "/-/split")["error"] or ""))
        self.expect(204, self.old, "POST", "/acme/orders", 1)

    def test_a_cancelled_split_leaves_no_copy_and_can_be_repeated(self):
        self.assertEqual(self.status()["split_phase"], "copy")
        self.expect(204, self.new, "POST", "/acme/orders", 1)
        # A slow deletion does not count as a failed one.
        delays = iter([1])
        self.status_of_deletion = lambda: time.sleep(next(delays, 0))
        self.cancel()
        self.split(self.old, "--cancel")
        self.wait_for_the_end(self.old)
        self.assertEqual(list(delays), [])
        self.assertEqual(self.copies(), [])
        self.expect(204, self.old, "POST", "/acme/orders", 2)
        for _ in range(2):
            self.split(self.old, "--bucket=acme")
        self.assertEqual(self.get(self.new, "/acme/orders"), [1, 2])

    def test_a_prefix_in_which_a_deletion_has_timed_out_is_not_used_again(self):
        statuses = iter([504])
        self.status_of_deletion = lambda: next(statuses, None)
        self.cancel()
        self.wait_for_the_end(self.old)
        self.assertEqual(self.copies(), [])
        self.split(self.old, "--bucket=acme", code=CONFLICT, says="another prefix")

    def test_a_cancellation_that_leaves_copies_fails(self):
        self.status_of_deletion = lambda: DENY
        self.cancel()
        self.split(self.old, "--cancel", code=UNAVAILABLE, says=f"may remain in {self.target}")
        self.assertIsNone(self.get(self.old, "/-/split")["phase"])

    def test_the_buckets_stay_until_a_new_node_runs(self):
        self.remove(self.new)
        self.wait_for_error("no node")
        self.new.start()
        self.split(self.old, "--bucket=acme")
        self.assertEqual(self.get(self.new, "/acme/orders"), [1])

    def test_a_prefix_that_was_emptied_gets_no_bucket_until_the_split_is_repeated(self):
        self.new.kill()
        for key in self.keys_in_target():
            store().send("DELETE", f"/{self.target.split('/')[2]}/{key}")
        new = self.new_node("another")
        self.wait_for_error("was emptied")
        self.split(self.old, "--cancel")
        self.split(self.old, "--bucket=acme")
        self.assertEqual(self.get(new, "/acme/orders"), [1])
        self.expect(421, new, "PUT", "/globex/orders")

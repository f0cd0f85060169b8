"""Leases move with their bucket."""

import json

from tests.split.clusters import SplitTest

POOL = "/-/subscriptions/acme/agents"


class Pools(SplitTest):
    def claim(self, node):
        answer = self.expect(200, node, "POST", f"{POOL}/claim", {"worker": "w", "limit": 1})
        return json.loads(answer.body)["wakes"][0]

    def test_a_lease_continues_on_the_new_cluster_and_an_ended_one_stays_ended(self):
        old = self.old_node("old")
        new = self.new_node("new")
        self.create(old, "/acme", "/acme/session")
        pool = {"type": "pool", "pattern": "inbox.*", "lease_ttl_ms": 600_000}
        self.expect(201, old, "PUT", POOL, pool)
        self.expect(201, old, "PUT", "/acme/inbox.a", [1])
        ended = self.claim(old)["lease"]
        self.expect(204, old, "POST", f"{POOL}/release", {"lease": ended})
        running = self.claim(old)["lease"]
        self.expect(201, old, "PUT", "/acme/inbox.b", [1])

        self.split(old, "--bucket=acme")
        self.wait_for_the_end(old, new)
        self.expect(421, old, "POST", f"{POOL}/ack", {"lease": running})
        self.expect(421, old, "POST", "/acme/session", 1, {"Stream-Lease": running})
        self.expect(200, new, "POST", f"{POOL}/ack", {"lease": running})
        self.expect(204, new, "POST", "/acme/session", 2, {"Stream-Lease": running})
        self.expect(409, new, "POST", "/acme/session", 3, {"Stream-Lease": ended})
        self.assertEqual(self.get(new, "/acme/session"), [2])
        self.assertEqual(self.claim(new)["streams"][0]["path"], "inbox.b")

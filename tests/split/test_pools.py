"""Leases move with their bucket."""

import json
import socket
import threading

from tests.cluster.nodes import GUARD_SECONDS
from tests.cluster.uplinks import finish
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

    def test_the_fence_refuses_an_ack_together_with_its_claim(self):
        is_fenced, may_decide = threading.Event(), threading.Event()

        def hold_the_fence(method, path):
            if method == "PUT" and self.is_in_target(path) and "/manifest/" in path:
                is_fenced.set()
                may_decide.wait(GUARD_SECONDS)

        store = self.gateway()
        old = self.old_node("old", "--takeover-after=1h", gateway=store)
        new = self.new_node("new", "--takeover-after=1h")
        self.create(old, "/acme")
        self.expect(201, old, "PUT", POOL, {"type": "pool", "pattern": "inbox.*"})
        self.expect(201, old, "PUT", "/acme/inbox.a", [1])
        done = {"lease": self.claim(old)["lease"], "done": True, "retry_after_ms": 600_000}
        ack = {"wakes": [done], "claim": {"worker": "w", "limit": 2}}
        self.expect(201, old, "PUT", "/acme/inbox.b", [2])
        # The request is admitted before the fence, and its body arrives behind it.
        body = json.dumps(ack).encode()
        headers = {"Content-Length": len(body), "Expect": "100-continue"}
        connection = self.begin(old, "POST", f"{POOL}/ack", body[:1], headers)
        self.assertEqual(connection.sock.recv(12, socket.MSG_PEEK), b"HTTP/1.1 100")
        store.fault = hold_the_fence
        self.expect(202, old, "POST", "/-/split", {"target": self.target, "buckets": ["acme"]})
        self.assertTrue(is_fenced.wait(GUARD_SECONDS))
        connection.send(body[1:])
        may_decide.set()
        self.assertIn(finish(connection).status, (421, 503))

        self.wait_for_the_end(old, new)
        response = json.loads(self.expect(200, new, "POST", f"{POOL}/ack", ack).body)
        self.assertTrue(response["results"][0]["ok"])
        wakes = response["wakes"] or [self.claim(new)]
        claimed = [(wake["streams"][0]["path"], wake["generation"]) for wake in wakes]
        self.assertEqual(claimed, [("inbox.b", 2)])

"""Leases move with their bucket, and a claim on all pools of one name reaches each cluster."""

import json
import socket
import threading

from tests.cluster.nodes import GUARD_SECONDS, wait_until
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
        pool = {"type": "pool", "pattern": "inbox.*", "lease_ttl_ms": 600_000}
        self.expect(201, old, "PUT", POOL, pool)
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


class PoolsOfOneName(SplitTest):
    """`a` gives the buckets of `b` and `c` to `b`, which then gives one of them to `c`."""

    FLAGS = ("--forward-moved", "--takeover-after=1h", "--long-poll-timeout=5m")

    def claim(self, node, *clusters, limit=5, wait=0, status=200, **options):
        path = "/-/pools/agents/claim" + (f"?cluster={','.join(clusters)}" if clusters else "")
        body, headers = {"worker": "w", "limit": limit}, {"Prefer": f"wait={wait}"}
        return json.loads(self.expect(status, node, "POST", path, body, headers, **options).body)

    def test_each_cluster_is_reached_from_each_node_after_two_splits(self):
        a, b, c = self.url, self.target, f"{self.url}-c"
        old, standby = (self.old_node(name, *self.FLAGS) for name in ("old", "standby"))
        for bucket in ("in-a", "in-b", "in-c"):
            self.create(old, f"/{bucket}")
            pool = {"type": "pool", "pattern": "inbox.*", "lease_ttl_ms": 600_000}
            self.expect(201, old, "PUT", f"/-/subscriptions/{bucket}/agents", pool)
        self.assertEqual(self.claim(standby)["cluster"], None)

        middle = self.new_node("middle", *self.FLAGS)
        body = json.dumps({"worker": "w", "limit": 1})
        waiting = self.begin(standby, "POST", "/-/pools/agents/claim", body)
        wait_until("the claim", lambda: b"_pool_waiting_claims 1" in self.metrics(old))
        self.split(old, "--bucket=in-b", "--bucket=in-c")
        news = json.loads(finish(waiting).body)
        self.assertEqual((news["cluster"], news["neighbors"]), (a, [b]))
        self.wait_for_the_end(old, middle)

        self.url, self.target = b, c
        last = self.new_node("last", *self.FLAGS)
        self.split(middle, "--bucket=in-c")
        self.wait_for_the_end(middle, last)
        # A claim that lacks a cluster does not wait.
        self.assertEqual(self.claim(old, b, a, wait=200)["neighbors"], sorted([a, c]))

        routes = {"in-a": (a, b, c), "in-b": (b, a, c), "in-c": (c, b, a)}
        for number, node in enumerate((old, standby, middle, last)):
            for bucket in routes:
                self.expect(201, node, "PUT", f"/{bucket}/inbox.{number}", [bucket])
            for bucket, route in routes.items():
                self.assertTrue(self.claim(node, *route, limit=0, wait=200)["ready"])
                claimed = self.claim(node, *route)
                (wake,) = claimed["wakes"]
                self.assertEqual((claimed["cluster"], wake["bucket_id"]), (route[0], bucket))
                link = wake["streams"][0]
                acks = [{"stream": f"inbox.{number}", "offset": link["tail_offset"]}]
                done = {"lease": wake["lease"], "acks": acks, "done": True}
                self.expect(200, node, "POST", f"/-/subscriptions/{bucket}/agents/ack", done)

        # The clusters on the way need not know the key.
        token = self.create_key(last, "*:subscribe,read")["token"]
        self.assertEqual(self.claim(standby, c, b, a, key=token)["cluster"], c)
        self.claim(standby, b, a, c, key=token, status=401)

    def metrics(self, node):
        return self.expect(200, node, "GET", "/-/metrics").body

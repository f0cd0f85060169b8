"""Pools with a standby, a failover and a restore."""

import json

from tests.cluster.nodes import is_ready, metric, read_all, wait_until
from tests.cluster.uplinks import JSON, ClusterTest, finish, proxied

POOL = "/-/subscriptions/demo/agents"
CONFIG = json.dumps({"type": "pool", "pattern": "inbox.*", "lease_ttl_ms": 600_000})
CLAIM = json.dumps({"worker": "w", "limit": 1})
SESSION = "/demo/session"
APPENDS = json.dumps({"appends": [{"stream": "session", "messages": [1]}]})


def leased(wake):
    return {**JSON, "Stream-Lease": wake["lease"]}


class Pools(ClusterTest):
    def claim(self, node):
        answer = self.expect(200, node, "POST", f"{POOL}/claim", CLAIM, JSON)
        return json.loads(answer.body)["wakes"][0]

    def send(self, status, node, verb, wake):
        body = json.dumps({"lease": wake["lease"]})
        self.expect(status, node, "POST", f"{POOL}/{verb}", body, JSON)

    def leases(self, node):
        """An ended and a running lease of the stream `inbox.a`."""
        self.expect(201, node, "PUT", POOL, CONFIG, JSON)
        self.expect(201, node, "PUT", SESSION, b"[]", JSON)
        self.expect(201, node, "PUT", "/demo/inbox.a", b"1", JSON)
        ended = self.claim(node)
        self.send(204, node, "release", ended)
        return ended, self.claim(node)

    def assert_fenced(self, node, wake, method="POST", path=SESSION, body=b"1"):
        self.assert_problem(node.ask(method, path, body, leased(wake)), 409, code="FENCED")

    def test_a_standby_passes_on_the_lease_of_each_write(self):
        owner, standby = self.cluster(standbys=1, put_seconds=0)
        ended, running = self.leases(standby)
        for status, proxies, *write in [
            (204, 0, "POST", SESSION, b"1"),
            (200, 0, "POST", "/-/append/demo", APPENDS),
            (204, 1, "PUT", f"{SESSION}/attrs", b'{"a":1}'),
        ]:
            self.assert_fenced(standby, ended, *write)
            before = proxied(standby)
            self.expect(status, standby, *write, leased(running))
            self.assertEqual(proxied(standby) - before, proxies, write)
        self.assertEqual(read_all(owner, SESSION), b"[1,1]")

    def test_a_claim_waits_at_a_standby_until_a_stream_its_client_or_a_drain_ends_that(self):
        owner, standby = self.cluster(standbys=1, put_seconds=0)
        _, running = self.leases(standby)

        def wait_for_claims(count):
            wait_until("claims", lambda: metric(owner, "headwater_pool_waiting_claims") == count)

        def waiting_claim():
            connection = self.begin(standby, "POST", f"{POOL}/claim", CLAIM, JSON)
            wait_for_claims(1)
            return connection

        claim = waiting_claim()
        self.send(204, standby, "release", running)
        self.assertEqual(json.loads(finish(claim).body)["wakes"][0]["generation"], 3)
        waiting_claim().close()
        wait_for_claims(0)
        claim = waiting_claim()
        self.assertEqual(standby.stop(), 0)
        self.assertEqual(json.loads(finish(claim).body), {"wakes": []})

    def test_an_ack_at_a_standby_claims_and_gets_long_messages_from_the_owner(self):
        _, standby = self.cluster(standbys=1, put_seconds=0)
        _, running = self.leases(standby)
        message = "x" * 60_000
        self.expect(201, standby, "PUT", "/demo/inbox.b", json.dumps(message), JSON)
        body = json.dumps({"wakes": [{"lease": running["lease"]}], "claim": json.loads(CLAIM)})
        response = json.loads(self.expect(200, standby, "POST", f"{POOL}/ack", body, JSON).body)
        self.assertEqual([entry["messages"] for entry in response["streams"]], [[message]])
        self.send(200, standby, "ack", response["wakes"][0])

    def test_a_lease_outlasts_a_failover_but_not_a_restore(self):
        owner, standby = self.pair_with_fast_failover()
        ended, running = self.leases(owner)
        owner.kill()
        wait_until("the failover", lambda: is_ready(standby))
        self.send(200, standby, "ack", running)
        self.expect(204, standby, "POST", SESSION, b"1", leased(running))
        self.assert_fenced(standby, ended)
        self.expect(201, standby, "PUT", "/demo/inbox.b", b"1", JSON)
        self.assertEqual(self.claim(standby)["streams"][0]["path"], "inbox.b")
        self.assertEqual(standby.stop(), 0)

        self.tool("restore", self.url, "restored")
        self.tool("go-live", "restored")
        restored = self.serve("restored")
        self.assert_fenced(restored, running)
        self.send(409, restored, "ack", running)
        paths = {self.claim(restored)["streams"][0]["path"] for _ in range(2)}
        self.assertEqual(paths, {"inbox.a", "inbox.b"})

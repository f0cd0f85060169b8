"""The limits and the usage of a bucket hold for the whole cluster, and survive a failover."""

import itertools
import json
import time

from tests.cluster.nodes import wait_until
from tests.cluster.uplinks import JSON, STREAM, TEXT, ClusterTest, data, proxied, wait_for_uplinks


class BucketLimits(ClusterTest):
    def setUp(self):
        super().setUp()
        self.nodes = self.cluster("--store-window", "0", put_seconds=0)
        self.expect(201, self.nodes[0], "PUT", STREAM, b"0123456789", TEXT)

    def limit(self, **limits):
        self.expect(200, self.nodes[0], "PUT", "/-/limits/demo", json.dumps(limits), JSON)

    def usage(self, node):
        return json.loads(self.expect(200, node, "GET", "/-/usage/demo").body)

    def test_limits_apply_at_once_and_count_on_all_nodes_together(self):
        owner, *standbys = nodes = self.nodes
        self.limit(max_bytes=10, max_live_readers=2)
        readers = [self.follow(standbys[0]), self.follow_many(standbys[1], {"s": "now"})]
        poll = f"{STREAM}?offset=-1&live=long-poll"
        for node in nodes:
            self.assert_problem(node.ask("POST", STREAM, b"x", TEXT), 507, limit_name="max_bytes")
            self.assert_problem(node.ask("GET", poll), 429, limit_name="max_live_readers", limit=2)
        wait_until("only the accepted readers", lambda: self.usage(owner)["live_readers"] == 2)
        readers[0].close()
        wait_until("room", lambda: standbys[1].ask("GET", poll).status == 200)

        self.limit(max_request_rate=1, max_request_burst=12)
        began, admitted = time.monotonic(), 0
        for node in itertools.islice(itertools.cycle([*standbys, owner]), 200):
            if (answer := node.ask("POST", STREAM, b"x", TEXT)).status != 204:
                break
            admitted += 1
        self.assert_problem(answer, 429, limit_name="max_request_rate", limit=1)
        self.assertGreaterEqual(admitted, 12)
        self.assertLessEqual(admitted, 12 + time.monotonic() - began)
        self.limit()
        for node in nodes:
            self.expect(204, node, "POST", STREAM, b"x", TEXT)
        self.assertEqual([proxied(node) for node in standbys], [0, 0])
        standbys[1].kill()
        wait_until("its reader has ended", lambda: self.usage(owner)["live_readers"] == 0)

    def test_a_standby_slows_down_a_client_that_retries_without_a_pause(self):
        self.limit(max_request_rate=1)
        began = time.monotonic()
        statuses = [self.nodes[1].ask("POST", STREAM, b"x", TEXT).status for _ in range(500)]
        # A burst of 100, and in each second 100 immediate refusals and up to 20 delayed ones.
        self.assertLessEqual(statuses.count(429), 101 + 120 * (time.monotonic() - began))
        self.assertEqual(set(statuses), {204, 429})

    def test_reads_of_all_nodes_are_counted_once_across_clean_stops(self):
        owner, first, second = self.nodes
        self.limit(max_streams=1)
        self.assertEqual(next(data(self.follow(first, offset="-1"))), "0123456789")
        wait_until("the report", lambda: self.usage(owner)["read_bytes"] == 10)
        self.expect(200, first, "GET", STREAM)
        first.stop()
        wait_until("the last report", lambda: self.usage(owner)["read_bytes"] == 20)

        third = self.node("third", "--store-window", "0")
        wait_for_uplinks(third)
        self.expect(204, second, "POST", STREAM, b"x", TEXT)
        for node in (owner, second, third):
            self.expect(200, node, "GET", STREAM)
        owner.stop()
        wait_until("all reports", lambda: self.usage(second)["read_bytes"] == 53)
        counts = [self.usage(third)[name] for name in ("streams", "stored_bytes", "appended_bytes")]
        self.assertEqual(counts, [1, 11, 11])
        self.assert_problem(third.ask("PUT", "/demo/more"), 409, limit_name="max_streams")

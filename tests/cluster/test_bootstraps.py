"""A standby serves bootstraps from its own cache of snapshots, and they are never stale."""

import gzip
import http.client
import json
import os

from tests.cluster.nodes import is_ready, metric, wait_until
from tests.cluster.uplinks import JSON, STREAM, ClusterTest, proxied, served
from tests.cluster.workload import AUTH, ROOT_KEY

BOOTSTRAP = f"{STREAM}/bootstrap"
#: Only this surface replaces a snapshot at the same offset.
SNAPSHOT = f"/ds{STREAM}/snapshot/0"
FRAMES = {"Accept": "application/vnd.headwater.frames"}
PROXIED_GZIP = {"Accept-Encoding": "gzip", "Via": "1.1 proxy"}
ROOT = {"Authorization": f"Bearer {ROOT_KEY}"}
COMPRESSIONS = "headwater_snapshot_cache_compressions_total"
LOADS = "headwater_snapshot_cache_loads_total"
#: The longest snapshot that is cached. It is more than the sockets hold.
LONGEST = 16 << 20


def frames(*parts):
    return b"".join(len(part).to_bytes(4, "big") + part for part in parts)


def text():
    """More than one reply of the owner."""
    return os.urandom(200_000).hex().encode()


class Bootstraps(ClusterTest):
    def document(self, node, snapshot, headers=None):
        self.expect(201, node, "PUT", STREAM, b"", headers)
        self.expect(204, node, "PUT", SNAPSHOT, snapshot, headers)

    def check(self, node, *parts):
        """Two bootstraps, of which one is compressed."""
        plain = self.expect(200, node, "GET", BOOTSTRAP, None, FRAMES)
        compressed = self.expect(200, node, "GET", BOOTSTRAP, None, FRAMES | PROXIED_GZIP)
        self.assertTrue(plain.body == gzip.decompress(compressed.body) == frames(*parts))

    def test_each_change_shows_at_once_even_after_a_failover(self):
        owner, standby = self.cluster(standbys=1, put_seconds=0)
        first, second, third, fourth = (text() for _ in range(4))
        self.document(owner, first)
        self.check(standby, first)
        self.expect(204, owner, "POST", STREAM, b"update")
        self.check(standby, first, b"update")
        self.expect(204, owner, "PUT", SNAPSHOT, second)
        self.check(standby, second, b"update")
        self.expect(204, owner, "DELETE", STREAM)
        self.expect(404, standby, "GET", BOOTSTRAP)
        self.document(owner, third)
        self.check(standby, third)
        self.assertEqual((served(standby), proxied(standby)), (9, 0))
        self.assertEqual((metric(standby, LOADS), metric(owner, LOADS)), (3, 0))

        self.assertEqual(owner.stop(), 0)
        wait_until("the failover", lambda: is_ready(standby))
        self.check(standby, third)
        self.expect(204, standby, "PUT", SNAPSHOT, fourth)
        self.check(standby, fourth)

    def test_a_standby_streams_to_a_first_reader_and_compresses_for_the_second(self):
        owner, standby = self.cluster(standbys=1, put_seconds=0)
        snapshot = text()
        self.document(owner, snapshot)
        for compressions in (0, 1):
            compressed = self.expect(200, standby, "GET", BOOTSTRAP, None, FRAMES | PROXIED_GZIP)
            self.assertTrue(gzip.decompress(compressed.body) == frames(snapshot))
            self.assertEqual(metric(standby, COMPRESSIONS), compressions)
        self.assertEqual((proxied(standby), metric(standby, LOADS)), (0, 1))

    def test_the_owner_sends_many_updates_and_each_byte_counts_once(self):
        owner, standby = self.cluster(standbys=1, put_seconds=0)
        snapshot, update = text(), text()
        self.document(owner, snapshot)
        self.check(standby, snapshot)
        self.expect(204, owner, "POST", STREAM, update)
        self.check(standby, snapshot, update)
        self.assertEqual((served(standby), proxied(standby)), (2, 2))
        # A standby reports its last reads before it stops.
        self.assertEqual(standby.stop(), 0)

        def read_bytes():
            return json.loads(self.expect(200, owner, "GET", "/-/usage/demo").body)["read_bytes"]

        expected = 4 * len(snapshot) + 2 * len(update)
        wait_until("the last report", lambda: read_bytes() >= expected)
        self.assertEqual(read_bytes(), expected)

    def test_a_revoked_key_is_refused(self):
        owner, standby = self.cluster(*AUTH, standbys=1, put_seconds=0)
        self.document(owner, text(), ROOT)
        wanted = json.dumps({"scopes": ["demo:read"]})
        key = json.loads(self.expect(201, owner, "POST", "/-/keys", wanted, JSON | ROOT).body)
        reader = {"Authorization": f"Bearer {key['token']}"}
        self.expect(200, standby, "GET", BOOTSTRAP, None, reader)
        self.expect(204, owner, "DELETE", f"/-/keys/{key['key_id']}", None, ROOT)
        self.expect(401, standby, "GET", BOOTSTRAP, None, reader)

    def test_a_slow_reader_outlasts_a_replacement_but_not_a_purge(self):
        owner, standby = self.cluster(standbys=1, put_seconds=0)
        self.document(owner, b"x" * LONGEST)
        early, late = (self.accepted(self.begin(standby, "GET", BOOTSTRAP)) for _ in range(2))
        self.expect(204, owner, "PUT", SNAPSHOT, b"new")
        self.assertGreater(len(early.read()), LONGEST)
        self.expect(202, owner, "POST", "/-/purge")
        wait_until("the purge", lambda: metric(owner, "headwater_purges_total") == 1)
        self.assertRaises((http.client.IncompleteRead, ConnectionError), late.read)
        self.assertEqual(proxied(standby), 0)

    def test_a_response_that_has_begun_gets_the_drain_time_of_a_stopping_owner(self):
        owner, standby = self.cluster("--drain-timeout", "1m", standbys=1, put_seconds=0)
        self.document(owner, b"x" * LONGEST)
        response = self.accepted(self.begin(standby, "GET", BOOTSTRAP))
        self.assertEqual(owner.stop(), 0)
        wait_until("the failover", lambda: is_ready(standby))
        self.assertGreater(len(response.read()), LONGEST)

    def test_a_response_is_cut_after_that_time_since_a_successor_may_purge(self):
        owner, standby = self.cluster("--drain-timeout", "1ms", standbys=1, put_seconds=0)
        self.document(owner, b"x" * LONGEST)
        response = self.accepted(self.begin(standby, "GET", BOOTSTRAP))
        self.assertEqual(owner.stop(), 0)
        wait_until("the failover", lambda: is_ready(standby))
        self.assertRaises((http.client.IncompleteRead, ConnectionError), response.read)

"""Whole reads and `--state-offsets` through a standby, and from an object store."""

import gzip
import http.client
import json
import random

from tests.cluster.nodes import metric, wait_for_log, wait_until
from tests.cluster.uplinks import JSON, ClusterTest, data, proxied, wait_for_uplinks

STREAM = "/v1/stream/events"
OFFSETS = "--state-offsets"
GZIP = {"Accept-Encoding": "gzip, identity;q=0"}
MIB = 1 << 20


def event(value):
    return {"headers": {"operation": "insert"}, "value": value}


class OfficialReads(ClusterTest):
    def append(self, node, value):
        """The event as a reader should see it."""
        stored = event(value)
        answer = self.expect(204, node, "POST", STREAM, json.dumps(stored), JSON)
        stored["headers"]["offset"] = answer["stream-next-offset"]
        return stored

    def fill(self, node, mebibytes):
        self.expect(201, node, "PUT", STREAM, b"", JSON)
        values = (random.Random(seed).randbytes(MIB // 2).hex() for seed in range(mebibytes))
        return [self.append(node, value) for value in values]

    def test_a_standby_serves_short_and_live_reads_with_offsets_itself(self):
        owner, standby = self.cluster(OFFSETS, "--read-page-size", "1", standbys=1, put_seconds=0)
        self.expect(201, owner, "PUT", STREAM, b"", JSON)
        events = [self.append(owner, value) for value in "ab"]
        self.assertEqual(json.loads(self.expect(200, standby, "GET", STREAM).body), events)
        followed = data(self.follow(standby, STREAM))
        poll = self.poll(standby, STREAM)
        newest = self.append(owner, "c")
        self.assertEqual(json.loads(next(followed)), [newest])
        self.assertEqual(json.load(self.accepted(poll)), [newest])
        self.assertEqual(proxied(standby), 0)

    def test_a_long_read_comes_whole_from_the_store_through_a_standby(self):
        owner = self.node("owner", OFFSETS, "--read-page-size", "64KiB")
        events = self.fill(owner, 6)
        self.evict(owner, 6 * MIB)
        standby = self.node("standby", OFFSETS, "--read-page-size", "64KiB")
        wait_for_uplinks(standby)
        compressed = self.expect(200, standby, "GET", f"{STREAM}?offset=-1", None, GZIP)
        self.assertEqual(compressed["stream-up-to-date"], "true")
        self.assertTrue(json.loads(gzip.decompress(compressed.body)) == events)
        by_record = self.expect(200, standby, "GET", f"{STREAM}?record=1")
        self.assertTrue(json.loads(by_record.body) == events[1:])
        self.assertEqual(proxied(standby), 2)

    def test_a_standby_serves_a_bucket_whole_or_in_pages_and_marks_a_read_beyond_the_tail(self):
        owner, standby = self.cluster("--read-page-size", "512KiB", standbys=1, put_seconds=0)
        message = b"x" * (MIB // 8)
        self.expect(201, owner, "PUT", "/demo/long", message)
        for _ in range(7):
            self.expect(204, owner, "POST", "/demo/long", message)
        for query, size in [
            ("offset=-1", MIB),
            (f"max_bytes={MIB}", MIB // 2),
            (f"max_bytes={MIB // 4 - 1}", MIB // 8),
            (f"offset={MIB}", 0),
        ]:
            read = self.expect(200, standby, "GET", f"/demo/long?{query}")
            self.assertEqual((len(read.body), read["stream-beyond-tail"]), (size, None), query)
        beyond = self.expect(200, standby, "GET", f"/demo/long?offset={MIB + 1}")
        self.assertEqual(beyond["stream-beyond-tail"], "true")
        self.assertEqual(proxied(standby), 2)

    def test_slow_readers_take_little_memory_and_a_purge_breaks_their_responses(self):
        flags = (OFFSETS, "--slow-reader-timeout", "1h")
        owner, standby = nodes = self.cluster(*flags, standbys=1, put_seconds=0)
        tail = self.fill(owner, 48)[-1]["headers"]["offset"]
        before = [node.memory() for node in nodes]
        responses = [self.accepted(self.begin(node, "GET", STREAM)) for node in nodes * 4]
        for response in responses:
            response.read(MIB)
        for node, memory in zip(nodes, before, strict=True):
            self.assertLess(node.memory() - memory, 48 * MIB)

        self.expect(204, owner, "PUT", f"{STREAM}/~/snapshot/{tail}", b"{}", JSON)
        self.expect(204, owner, "PUT", f"{STREAM}/~/retention/{tail}")
        self.expect(202, owner, "POST", "/-/purge")
        wait_until("the purge", lambda: metric(owner, "headwater_purges_total") == 1)
        for response in responses:
            self.assertRaises((http.client.IncompleteRead, ConnectionError), response.read)
        self.expect(410, standby, "GET", f"{STREAM}?offset=-1")

    def test_a_standby_with_other_settings_names_them_and_responds_like_the_owner(self):
        owner = self.node("owner")
        self.expect(201, owner, "PUT", STREAM, json.dumps(event("a")), JSON)
        for setting, value in [("whole-reads", "false"), ("state-offsets", "true")]:
            standby = self.node(setting, f"--{setting}={value}")
            wait_for_log(standby, f"settings differ: {setting}")
            answer = self.expect(200, standby, "GET", STREAM)
            self.assertEqual(json.loads(answer.body), [event("a")])

"""Requests of stock clients through a standby: resumed reads, gzip, conditions and digests."""

import base64
import hashlib
import json
import zlib

from tests.cluster.nodes import metric
from tests.cluster.uplinks import JSON, STREAM, ClusterTest, data, events

SYNC_FLUSH = b"\0\0\xff\xff"


def digest_of(body):
    return {
        "Content-Digest": f"sha-256=:{base64.b64encode(hashlib.sha256(body).digest()).decode()}:"
    }


class StockRequests(ClusterTest):
    def setUp(self):
        super().setUp()
        self.owner, self.standby = self.cluster(standbys=1, put_seconds=0)

    def test_sse_has_short_events_resumes_by_parameter_and_flushes_gzip(self):
        self.expect(201, self.owner, "PUT", STREAM, json.dumps(["word"] * 10_000), JSON)
        first = next(events(self.follow(self.standby, offset="-1")))
        self.assertLess(len(first["data"]), 32 << 10)
        rest = data(self.follow(self.standby, offset=f"-1&lastEventId={7 * 9_999:020}"))
        self.assertEqual(next(rest), '["word"]')

        headers = {"Accept-Encoding": "gzip", "Via": "1.1 proxy", "Sec-Fetch-Mode": "cors"}
        response = self.follow(self.standby, offset="-1", headers=headers)
        decoder = zlib.decompressobj(wbits=31)

        def read_until_flushed(text):
            coded, decoded = b"", b""
            while not (text in decoded and coded.endswith(SYNC_FLUSH)):
                piece = response.read1()
                self.assertTrue(piece)
                coded += piece
                decoded += decoder.decompress(piece)

        read_until_flushed(b"upToDate")
        self.expect(204, self.owner, "POST", STREAM, '"live"', JSON)
        read_until_flushed(b"live")

    def test_an_encoded_slash_names_the_same_stream_on_each_node(self):
        encoded = "/v1/stream/runs%2F1"
        self.expect(201, self.standby, "PUT", encoded, "[1]", JSON)
        self.expect(204, self.standby, "POST", encoded, "2", JSON)
        for node, path in [(self.owner, "/v1/stream/runs/1"), (self.standby, encoded)]:
            self.assertEqual(self.expect(200, node, "GET", path).body, b"[1,2]")

    def test_a_standby_lists_its_own_refusals_with_those_of_the_owner(self):
        self.expect(404, self.owner, "GET", "/demo/both")
        self.expect(404, self.standby, "GET", "/demo/both")
        self.expect(404, self.standby, "GET", "/demo/served")
        self.expect(404, self.standby, "DELETE", "/demo/proxied")
        listed = json.loads(self.expect(200, self.standby, "GET", "/-/refusals").body)["refusals"]
        counts = {it["path"]: it["count"] for it in listed if it["status"] == 404}
        self.assertEqual(counts, {"/demo/both": 2, "/demo/served": 1, "/demo/proxied": 1})

    def test_a_wrong_digest_and_a_replaced_snapshot_are_refused(self):
        self.expect(201, self.owner, "PUT", STREAM, b"a")
        snapshot = f"/ds{STREAM}/snapshot/1"
        # The standby serves the first request itself, and proxies the others.
        for method, path, body in [
            ("POST", STREAM, b"b"),
            ("POST", STREAM, b"c" * (2 << 20)),
            ("PUT", snapshot, b"old"),
        ]:
            refusal = self.standby.ask(method, path, body, digest_of(b"other"))
            self.assert_problem(refusal, 400, code="DIGEST_MISMATCH")
            self.expect(204, self.standby, method, path, body, digest_of(body))
        self.assertEqual(int(self.owner.ask("HEAD", STREAM)["stream-next-offset"]), 2 + (2 << 20))

        rest = {"Range": "bytes=1-", "If-Match": self.standby.ask("GET", snapshot)["etag"]}
        self.expect(206, self.standby, "GET", snapshot, None, rest)
        self.expect(204, self.standby, "PUT", snapshot, b"new")
        self.expect(412, self.standby, "GET", snapshot, None, rest)

    def test_a_proxied_download_takes_response_memory_once(self):
        """A standby that waited for memory between pieces would be a slow reader to the owner."""
        self.expect(201, self.owner, "PUT", STREAM, b"a")
        self.expect(204, self.owner, "PUT", f"{STREAM}/snapshot/1", bytes(16 << 20))
        response = self.accepted(self.begin(self.standby, "GET", f"{STREAM}/snapshot/1"))
        for _ in range(4):
            self.assertEqual(len(response.read(1 << 20)), 1 << 20)
            self.assertEqual(metric(self.standby, "headwater_answer_memory_bytes"), 384 << 10)

"""Downloads and reads from `tail-N` through a standby, and whole reads while a node stops."""

import http.client
import socket
import subprocess

from tests.cluster.nodes import GUARD_SECONDS, is_ready, wait_for_log, wait_until
from tests.cluster.uplinks import STREAM, TEXT, ClusterTest, data, proxied

MIB = 1 << 20
LONG = "/v1/stream/long"
#: More than the buffers between an owner, a standby and a client take.
LONG_BYTES = 32 * MIB
#: Only the end of its responses lets a node stop.
ENDLESS_DRAIN = ("--drain-timeout=1h", "--slow-reader-timeout=1h")
#: Begins a whole read and a page. Reads the page when the other fails, and prints its length.
TWO_STREAMS = """
import { once } from "node:events"
import { connect } from "node:http2"
const session = connect(process.argv[1])
const request = (accept) => session.request({ ":path": process.argv[2], accept })
const [whole, page] = ["*/*", "application/vnd.headwater.frames"].map(request)
await Promise.all([once(whole, "response"), once(page, "response")])
console.log("begun")
await once(whole, "error")
let length = 0
for await (const piece of page) length += piece.length
console.log(length)
session.destroy()
"""


class LongReads(ClusterTest):
    def fill(self, node):
        self.expect(201, node, "PUT", LONG, b"", TEXT)
        for _ in range(2):
            self.expect(204, node, "POST", LONG, b"x" * (LONG_BYTES // 2))

    def paused_read(self, node, path, headers=None):
        return self.accepted(self.begin(node, "GET", path, None, headers))

    def test_a_standby_serves_a_short_end_and_download_itself_and_proxies_long_ones(self):
        owner, standby = self.cluster(standbys=1, put_seconds=0)
        self.expect(201, owner, "PUT", STREAM, b"ab")
        for message in (b"cd", b"ef"):
            self.expect(204, owner, "POST", STREAM, message)
        for path, body in [
            ("?offset=tail-3", b"cdef"),
            ("?offset=tail-2&live=long-poll", b"ef"),
            ("?offset=tail-99", b"abcdef"),
            ("/download", b"abcdef"),
        ]:
            self.assertEqual(self.expect(200, standby, "GET", STREAM + path).body, body)
        self.assertEqual(next(data(self.follow(standby, offset="tail-3"))), "cdef")
        self.assertEqual(proxied(standby), 0)

        self.expect(204, owner, "POST", STREAM, b"x" * MIB)
        for path, size in [(f"?offset=tail-{MIB + 1}", MIB + 2), ("/download", MIB + 6)]:
            self.assertEqual(len(self.expect(200, standby, "GET", STREAM + path).body), size)
        self.assertEqual(proxied(standby), 2)

    def test_a_read_that_a_standby_proxies_for_http_10_has_a_length(self):
        owner, standby = self.cluster(standbys=1, put_seconds=0)
        self.expect(201, owner, "PUT", STREAM, b"x" * MIB)
        for path in (STREAM, f"{STREAM}/download"):
            with socket.create_connection(("127.0.0.1", standby.port), GUARD_SECONDS) as client:
                client.sendall(f"GET {path} HTTP/1.0\r\nAccept-Encoding: gzip\r\n\r\n".encode())
                response = http.client.HTTPResponse(client)
                response.begin()
                self.assertEqual((response.length, len(response.read())), (MIB, MIB))

    def test_an_owner_that_stops_cuts_whole_reads_and_finishes_the_others(self):
        owner, standby = self.cluster(*ENDLESS_DRAIN, standbys=1, put_seconds=0)
        self.fill(owner)
        paths = (LONG, f"{LONG}/~/download")
        whole = [self.paused_read(node, path) for node in (owner, standby) for path in paths]
        page = self.paused_read(owner, LONG, {"Accept": "application/vnd.headwater.frames"})
        bootstrap = self.paused_read(owner, f"{LONG}/~/bootstrap")
        curl = f"curl -s --noproxy * --http2-prior-knowledge {owner.url}{LONG}"
        http2 = self.enterContext(subprocess.Popen(curl.split(), stdout=subprocess.PIPE))
        self.addCleanup(http2.kill)
        self.assertEqual(http2.stdout.read(1), b"x")

        owner.terminate()
        wait_for_log(owner, "draining")
        self.assertGreater(len(page.read()), LONG_BYTES // 2)
        self.assertGreater(len(bootstrap.read()), LONG_BYTES)
        wait_until("the failover", lambda: is_ready(standby))
        self.assertLess(len(http2.communicate(timeout=GUARD_SECONDS)[0]), LONG_BYTES - 1)
        self.assertNotEqual(http2.returncode, 0)
        for response in whole:
            self.assertRaises((http.client.IncompleteRead, ConnectionError), response.read)

    def test_an_http2_connection_loses_only_its_whole_read(self):
        owner = self.node("owner", *ENDLESS_DRAIN)
        self.fill(owner)
        command = ["node", "--input-type=module", "-e", TWO_STREAMS, owner.url, LONG]
        client = self.enterContext(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        self.addCleanup(client.kill)
        self.assertEqual(client.stdout.readline(), "begun\n")
        self.assertEqual(owner.stop(), 0)
        self.assertGreater(int(client.communicate(timeout=GUARD_SECONDS)[0]), LONG_BYTES // 2)

    def test_a_standby_and_a_single_server_finish_a_whole_read_when_they_stop(self):
        owner, standby = self.cluster(*ENDLESS_DRAIN, standbys=1, put_seconds=0)
        single = self.serve("single", *ENDLESS_DRAIN)
        self.fill(owner)
        self.fill(single)
        responses = [self.paused_read(node, LONG) for node in (standby, single)]
        for node in (standby, single):
            node.terminate()
            wait_for_log(node, "draining")
        # Longer than an owner lets a whole read go on.
        self.assertRaises(subprocess.TimeoutExpired, single.process.wait, 1.5)
        self.assertEqual([len(response.read()) for response in responses], [LONG_BYTES] * 2)

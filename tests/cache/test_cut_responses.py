"""Behind an nginx that forwards with HTTP/1.0, a response that is cut is an error of HTTP."""

import gzip
import http.client
import json
import random
import unittest

from tests.cache.test_cache import JSON, TEXT, Nginx
from tests.support.server import Server, missing, temporary_folder

FRAMES = "application/vnd.headwater.frames"
RECORDS = "application/vnd.durable-stream-records+ndjson"
#: More than the buffers of the sockets take. It hardly shrinks.
MEBIBYTES = 16
MESSAGE = random.Random(0).randbytes(1 << 20)
READS = [
    ("/v1/stream/bytes", "*/*"),
    ("/v1/stream/bytes", FRAMES),
    ("/v1/stream/bytes?offset=tail-99999999", FRAMES),
    ("/v1/stream/bytes/~/download", "*/*"),
    ("/v1/stream/bytes/~/bootstrap", FRAMES),
    ("/demo/json", "*/*"),
    ("/demo/bytes", "*/*"),
    ("/demo/json?times=true", RECORDS),
    (f"/demo/json/snapshot/{0:020}", "*/*"),
]


class Behind:
    """What holds behind each proxy, for its `reads`."""

    def setUp(self):
        flags = (f"--read-page-size={self.page_size}", "--drain-timeout=1ms")
        flags += ("--shutdown-delay=0s", "--slow-reader-timeout=1h")
        self.server = self.enterContext(Server.temporary(*flags))
        self.proxy = self.start_proxy(temporary_folder(self))
        self.addCleanup(self.proxy.stop)
        everything = MESSAGE * MEBIBYTES
        for path in ("/v1/stream/bytes", "/demo/bytes"):
            self.server.ask("PUT", path, everything, TEXT)
        self.server.ask("PUT", "/demo/json", json.dumps([MESSAGE.hex()] * (MEBIBYTES // 2)), JSON)
        self.server.ask("PUT", f"/demo/json/snapshot/{0:020}", everything, TEXT)

    def begin(self, path, accept):
        connection = self.proxy.connect()
        self.addCleanup(connection.close)
        connection.request("GET", path, None, {"Accept": accept, "Accept-Encoding": "gzip"})
        response = connection.getresponse()
        self.assertEqual(response.status, 200, path)
        return response

    def assert_all_fail_after(self, end_server):
        responses = [self.begin(*read) for read in self.reads]
        end_server()
        for read, response in zip(self.reads, responses, strict=True):
            with self.subTest(read):
                self.assertRaises((http.client.IncompleteRead, ConnectionError), response.read)

    def test_after_a_stop(self):
        self.assert_all_fail_after(self.server.stop)

    def test_after_a_kill(self):
        self.assert_all_fail_after(self.server.kill)


@unittest.skipIf(missing("nginx"), "nginx is not installed")
class BehindNginx(Behind, unittest.TestCase):
    page_size = "32MiB"
    reads = READS

    def start_proxy(self, folder):
        return Nginx(str(folder), self.server, "http-1.0.conf")

    def test_a_page_of_frames_is_compressed(self):
        self.server.ask("PUT", "/demo/text", b"a" * 100_000, TEXT)
        response = self.begin("/demo/text", FRAMES)
        self.assertEqual(gzip.decompress(response.read())[4:], b"a" * 100_000)

    def test_a_compressed_response_that_is_not_cut_arrives_whole(self):
        response = self.begin("/v1/stream/bytes/~/bootstrap", FRAMES)
        self.assertTrue(gzip.decompress(response.read())[8:] == MESSAGE * MEBIBYTES)

"""The time that a client takes for its upload does not count towards --store-timeout."""

import contextlib
import http.client
import socket
import threading
import time

from tests.cluster.nodes import GUARD_SECONDS, wait_until
from tests.cluster.uplinks import finish, total
from tests.split.clusters import SplitTest

TIMEOUT_SECONDS = 4
FLAGS = ("--forward-moved", "--public-metrics", "--takeover-after=1h")


class Upload:
    """A snapshot whose body the old owner is waiting for."""

    def __init__(self, test, node, stream):
        self.test = test
        self.path = f"{stream}/snapshot/{0:020}"
        test.create(test.owner, stream)
        headers = {"Content-Length": 2, "Expect": "100-continue"}
        self.connection = test.begin(node, "PUT", self.path, b"4", headers)
        test.assertEqual(self.connection.sock.recv(12, socket.MSG_PEEK), b"HTTP/1.1 100")

    def complete(self):
        self.completed_at = time.monotonic()
        self.connection.send(b"2")

    def verify(self):
        """On a busy machine, the whole timeout may pass after the last byte."""
        answer = finish(self.connection)
        if answer.status != 503 or time.monotonic() - self.completed_at < TIMEOUT_SECONDS:
            self.test.assertEqual(answer.status, 204, (self.path, answer.body))
            self.test.assertEqual(self.test.get(self.test.owner, self.path), 42)


class SlowUploads(SplitTest):
    def hold_the_fence(self, method, path):
        if method == "PUT" and self.is_in_target(path) and "/manifest/" in path:
            self.is_fenced.set()
            self.may_decide.wait(GUARD_SECONDS)

    def refusals(self):
        return total(self.owner, "headwater_refusals_total")

    def test_uploads_outlast_the_timeout_before_the_fence_and_after_the_split(self):
        self.is_fenced = threading.Event()
        self.may_decide = threading.Event()
        store = self.gateway()
        self.owner = self.old_node("a1", *FLAGS, gateway=store)
        self.create(self.owner, "/acme", "/globex")
        impatient = (*FLAGS, f"--store-timeout={TIMEOUT_SECONDS}s")
        standby = self.old_node("a2", *impatient)
        new = self.new_node("b1", *impatient)
        meets_the_fence = Upload(self, standby, "/acme/early")
        late = [Upload(self, new, stream) for stream in ("/acme/late", "/globex/late")]
        reader = self.begin(new, "GET", "/globex/late?live=sse&offset=now").getresponse()
        store.fault = self.hold_the_fence
        request = {"target": self.target, "buckets": ["acme"]}
        self.expect(202, self.owner, "POST", "/-/split", request)
        self.assertTrue(self.is_fenced.wait(GUARD_SECONDS))

        # This request is younger than the upload, and waits for the whole timeout.
        self.expect(503, standby, "PUT", "/acme/younger")
        before = self.refusals()
        meets_the_fence.complete()
        wait_until("the refusal of the upload", lambda: self.refusals() > before)
        self.may_decide.set()
        meets_the_fence.verify()

        # The new node cuts this response off when the timeout has passed since the split.
        with contextlib.suppress(http.client.IncompleteRead):
            reader.read()
        for upload in late:
            upload.complete()
            upload.verify()

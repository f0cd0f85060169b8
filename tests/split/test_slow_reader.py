"""A reader that does not read during a split must not take its streams for deleted."""

import http.client
import json
import socket

from tests.cluster.nodes import GUARD_SECONDS
from tests.split.clusters import ROOT_KEY, SplitTest

#: Together more than the buffers of a connection take.
APPENDS = 12
MESSAGES = ["x" * 1000] * 900


class SlowReader(SplitTest):
    def test_a_live_read_of_many_streams_ends_without_an_error_for_a_stream(self):
        old = self.old_node("old")
        self.create(old, "/acme", "/globex", "/acme/long", "/acme/idle", "/acme/shared")
        # The fork keeps the bucket in the old cluster.
        self.expect(201, old, "PUT", "/globex/fork", None, {"Stream-Forked-From": "/acme/shared"})
        for _ in range(APPENDS):
            self.expect(204, old, "POST", "/acme/long", MESSAGES)
        new = self.new_node("new")
        reader = http.client.HTTPConnection("127.0.0.1", old.port, timeout=GUARD_SECONDS)
        self.addCleanup(reader.close)
        reader.connect()
        reader.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
        headers = {"Authorization": f"Bearer {ROOT_KEY}", "Content-Type": "application/json"}
        wanted = json.dumps({"streams": {"long": "-1", "idle": "-1"}})
        reader.request("POST", "/-/read/acme?live=sse", wanted, headers)
        response = reader.getresponse()
        self.assertEqual(response.status, 200)

        self.split(old, "--bucket=acme")
        self.wait_for_the_end(old, new)
        events = response.read()
        self.assertLess(events.count(MESSAGES[0].encode()), APPENDS * len(MESSAGES))
        self.assertEqual(events.count(b"STREAM_NOT_FOUND"), 0)

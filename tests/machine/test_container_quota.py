"""The limit of a container refuses no streams for which the server has the memory."""

import json
import unittest

from tests.support.measurements import Metrics
from tests.support.server import MemoryGroup, Server, eventually

MIB = 1 << 20
GUARD_SECONDS = 120
LARGE = {"create": {"attrs": {"a": "x" * 8000}}}
WARN = ("--container-quota", "warn")


def create(server, batch, members, count=50):
    appends = [{"stream": f"s{batch}-{no}", **members} for no in range(count)]
    body = json.dumps({"appends": appends, "atomic": True})
    return server.ask("POST", "/-/append/demo", body, {"Content-Type": "application/json"}).status


def metric(server, name):
    return int(Metrics(server.ask("GET", "/-/metrics").body)[f"headwater_{name}"])


def share(server):
    return metric(server, "stream_memory_limit_bytes")


class ContainerQuota(unittest.TestCase):
    def setUp(self):
        self.group = MemoryGroup.make("headwater-quota", 64 * MIB)
        if self.group is None:
            self.skipTest("needs root to create a control group")
        self.addCleanup(self.group.remove)
        self.server = self.enterContext(Server.temporary(group=self.group))

    def test_a_server_above_its_share_only_warns_if_the_operator_asks(self):
        server = self.server
        server.flags = WARN
        server.environment["HEADWATER_LOG"] = "warn"
        server.restart()
        for batch in range(200):
            self.assertEqual(create(server, batch, LARGE), 200)
            if metric(server, "stream_memory_bytes") > share(server) + MIB:
                break
        eventually("a warning", GUARD_SECONDS, lambda: "--container-quota warn" in server.log())
        server.flags = ()
        server.restart()
        self.assertEqual(server.ask("PUT", "/demo/next").status, 507)

    def test_the_operator_turns_the_refusal_off_or_raises_the_limit(self):
        server = self.server
        self.assertIn(507, (create(server, batch, LARGE) for batch in range(200)))
        server.flags = WARN
        server.restart()
        self.assertEqual(server.ask("PUT", "/demo/first").status, 201)
        server.flags = ()
        server.restart()
        self.assertEqual(server.ask("PUT", "/demo/next").status, 507)
        self.group.set_limit(128 * MIB)
        eventually("a create", GUARD_SECONDS, lambda: server.ask("PUT", "/demo/next").status == 201)

    def test_streams_that_take_less_than_their_estimate_get_a_larger_share(self):
        at_first = share(self.server)
        # The estimate counts it for each stream, but they share it.
        members = {"create": {}, "content_type": "text/plain; a=" + "x" * 240}
        for batch in range(40):
            self.assertEqual(create(self.server, batch, members, 1000), 200)
        self.server.restart()
        eventually("a larger share", GUARD_SECONDS, lambda: share(self.server) > at_first)

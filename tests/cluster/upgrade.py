"""A cluster of the previous release is upgraded to this build, and rolled back, under load.

The first alarm or redaction, which ends rollbacks, waits for the last node of version 0.13.0.
"""

import json
import os
import subprocess
import unittest

from tests.cluster.nodes import GUARD_SECONDS, environ, find_owner, read_all, wait_until
from tests.cluster.relay import RecordingRelay
from tests.cluster.rolling import RollingTest
from tests.cluster.uplinks import JSON, clear_text_links, wait_for_uplinks
from tests.released import previous

OLD = os.path.abspath(os.environ["HEADWATER_OLD_BINARY"])
POOL = "/-/subscriptions/demo/agents"


def wait_until_ready(node):
    """Nodes of different versions may have no uplinks, so that a standby proxies."""
    wait_until("a ready node", lambda: node.ask("GET", "/-/readyz?role=any").status == 200)


class Upgrade(RollingTest):
    def test_no_request_fails_and_no_append_is_lost(self):
        relays = [RecordingRelay(self) for _ in range(3)]
        nodes = [
            self.node(f"node{no}", *relay.flags, port=relay.target, binary=OLD)
            for no, relay in enumerate(relays)
        ]

        def linked_standbys():
            owner = find_owner(nodes)
            standbys = [node for node in nodes if node is not owner]
            for standby in standbys:
                wait_for_uplinks(standby)
            self.assertEqual(clear_text_links(*nodes), 0)
            return standbys

        def restarts():
            for binary in (None, OLD):
                for node in [*linked_standbys(), find_owner(nodes)]:
                    node.binary = binary
                    yield node

        self.restart_under_load(nodes, restarts(), wait_until_ready)

        for no, standby in enumerate(linked_standbys()):
            self.expect(201, standby, "PUT", f"/demo/{no}", b"after")
            self.assertEqual(read_all(standby, f"/demo/{no}"), b"after")
        # The messages of the first writer begin like this.
        self.assertFalse(any(relay.has_seen('"a ') for relay in relays))

    @unittest.skipUnless(previous.VERSION == "0.13.0", "each later version has alarms")
    def test_the_first_alarm_waits_for_the_old_standby_which_then_refuses_the_store(self):
        owner = self.node("owner")
        standby = self.node("standby", binary=OLD)
        status = ("cluster", "status", self.url)
        wait_until("the old node", lambda: "0.13.0" in self.tool(*status).stdout)

        def post(status, node, verb, body):
            answer = self.expect(status, node, "POST", f"{POOL}/{verb}", json.dumps(body), JSON)
            return json.loads(answer.body or "null")

        def last_ack(wake, **alarm):
            link = wake["streams"][0]
            cursor = {"stream": link["path"], "offset": link["tail_offset"], **alarm}
            return {"lease": wake["lease"], "acks": [cursor], "done": True}

        self.expect(201, owner, "PUT", POOL, json.dumps({"type": "pool", "pattern": "*"}), JSON)
        for name in "ab":
            self.expect(201, owner, "PUT", f"/demo/{name}", b"1", JSON)
        first, second = post(200, owner, "claim", {"worker": "w", "limit": 2})["wakes"]
        with_alarm = last_ack(first, alarm_at_ms=1)
        for node in (owner, standby):
            for verb, body in [("ack", with_alarm), ("seek", {"cursors": with_alarm["acks"]})]:
                self.assertEqual(post(409, node, verb, body)["code"], "UPGRADE_INCOMPLETE")
        results = post(200, owner, "ack", {"wakes": [with_alarm, last_ack(second)]})["results"]
        self.assertEqual([it["status"] for it in results], [409, 200])
        self.assertEqual(standby.stop(), 0)
        self.assertEqual(self.old_tool(*status).returncode, 0)

        def is_accepted():
            return owner.ask("POST", f"{POOL}/ack", json.dumps(with_alarm), JSON).status == 200

        wait_until("the first alarm", is_accepted)
        (wake,) = post(200, owner, "claim", {"worker": "w", "limit": 2})["wakes"]
        self.assertTrue(wake["alarm_due"])
        self.assertIn("need a newer program", self.old_tool(*status).stderr)

    @unittest.skipUnless(previous.VERSION == "0.13.0", "each later version has redactions")
    def test_the_first_redaction_waits_for_the_old_standby_which_then_refuses_the_store(self):
        owner = self.node("owner")
        standby = self.node("standby", binary=OLD)
        status = ("cluster", "status", self.url)
        wait_until("the old node", lambda: "0.13.0" in self.tool(*status).stdout)
        self.expect(201, owner, "PUT", "/demo/a", b'"pin"', JSON)

        def redact():
            body = json.dumps({"ranges": [{"offset": 1, "length": 3}]})
            return owner.ask("POST", "/demo/a/redactions", body, JSON)

        self.assert_problem(redact(), 409, code="UPGRADE_INCOMPLETE")
        self.assertEqual(read_all(standby, "/demo/a"), b'["pin"]')
        self.assertEqual(standby.stop(), 0)
        self.assertEqual(self.old_tool(*status).returncode, 0)
        wait_until("the first redaction", lambda: redact().status == 200)
        self.assertIn("need a newer program", self.old_tool(*status).stderr)

    def old_tool(self, *arguments):
        return subprocess.run(
            [OLD, *arguments], env=environ(), capture_output=True, text=True, timeout=GUARD_SECONDS
        )

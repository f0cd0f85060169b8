"""A cluster of the previous release is upgraded to this build, and rolled back, under load."""

import os
import subprocess
import unittest

from tests.cluster.nodes import USAGE, environ, find_owner, read_all, wait_until
from tests.cluster.relay import RecordingRelay
from tests.cluster.rolling import RollingTest
from tests.cluster.uplinks import JSON, ClusterTest, clear_text_links, wait_for_uplinks

OLD = os.path.abspath(os.environ["HEADWATER_OLD_BINARY"])
OLD_VERSION = subprocess.check_output([OLD, "--version"], text=True).split()[1]


def wait_until_ready(node):
    """Nodes of different versions may have no uplinks, so that a standby proxies."""
    wait_until("a ready node", lambda: node.ask("GET", "/-/readyz?role=any").status == 200)


class Upgrade(RollingTest):
    def upgrade_and_roll_back(self, *flags):
        relays = [RecordingRelay(self) for _ in range(3)]
        nodes = [
            self.node(f"node{no}", *relay.flags, *flags, port=relay.target, binary=OLD)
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

    def test_no_request_fails_and_no_append_is_lost(self):
        self.upgrade_and_roll_back()

    def test_the_same_holds_for_nodes_with_the_flag_defaults(self):
        self.upgrade_and_roll_back("--defaults", "0.11")


@unittest.skipUnless(OLD_VERSION.startswith("0.12."), "the previous release has pools")
class FirstPool(ClusterTest):
    def test_it_waits_for_the_upgrade_and_then_prevents_a_rollback(self):
        create = ("PUT", "/-/subscriptions/demo/agents", '{"type":"pool","pattern":"*"}', JSON)
        owner, standby = self.node("owner"), self.node("standby", binary=OLD)
        status = ("cluster", "status", self.url)
        wait_until("the standby's report", lambda: OLD_VERSION in self.tool(*status).stdout)
        self.assert_problem(owner.ask(*create), 409, code="UPGRADE_INCOMPLETE")

        def verify_with_old():
            verify = [OLD, "verify", self.url]
            return subprocess.run(verify, env=environ(), capture_output=True, text=True)

        self.assertEqual(verify_with_old().returncode, 0)
        self.assertEqual(standby.stop(), 0)
        wait_until("the pool", lambda: owner.ask(*create).status == 201)
        refused = verify_with_old()
        self.assertEqual(refused.returncode, USAGE, refused.stderr)
        self.assertIn("newer", refused.stderr)

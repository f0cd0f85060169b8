"""A cluster of the previous release is upgraded to this build, and rolled back, under load."""

import os

from tests.cluster.nodes import find_owner, read_all, wait_until
from tests.cluster.relay import RecordingRelay
from tests.cluster.rolling import RollingTest
from tests.cluster.uplinks import clear_text_links, wait_for_uplinks

OLD = os.path.abspath(os.environ["HEADWATER_OLD_BINARY"])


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

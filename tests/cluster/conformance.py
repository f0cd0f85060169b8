"""The public conformance suite, with each request sent to a random one of three nodes."""

import subprocess

from tests.cluster.nodes import ROOT
from tests.cluster.uplinks import ClusterTest, proxied, served, wait_for_uplinks

#: tests/conformance/run.mjs explains the timeout.
FLAGS = ("--long-poll-timeout", "500ms", "--store-window", "0")


class Conformance(ClusterTest):
    def test_each_request_goes_to_a_random_node(self):
        nodes = [self.durable(name, *FLAGS, "--takeover-after", "1h") for name in "abc"]
        for standby in nodes[1:]:
            wait_for_uplinks(standby)
        command = ["node", ROOT / "tests/conformance/run.mjs", "--surface", "base"]
        command += [f"--url=http://127.0.0.1:{node.port}" for node in nodes]
        suite = subprocess.run(command, capture_output=True, text=True)
        self.assertEqual(suite.returncode, 0, suite.stdout + suite.stderr)
        for standby in nodes[1:]:
            self.assertGreater(served(standby), 200)
            self.assertEqual(proxied(standby, "no_uplink"), 0)

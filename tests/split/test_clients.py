"""A split behind the HAProxy of deploy/clusters, while the clients of clients.mjs run."""

import subprocess
import threading

from tests.cluster.nodes import GUARD_SECONDS, ROOT
from tests.split.haproxy import HaproxyTest

#: The first is routed before the split, the second only after it, and the third stays.
BUCKETS = ["early", "late", "stay"]
#: No standby replaces an owner that is only slow.
NO_FAILOVER = "--takeover-after=1h"


class Clients(HaproxyTest):
    def start_clients(self, url, keys):
        clients = subprocess.Popen(
            ["node", ROOT / "tests/split/clients.mjs", url, *keys],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.enterContext(clients)
        self.addCleanup(clients.kill)
        watchdog = threading.Timer(2 * GUARD_SECONDS, clients.kill)
        watchdog.start()
        self.addCleanup(watchdog.cancel)
        return clients

    def wait_for(self, clients, state):
        print(state, file=clients.stdin, flush=True)
        self.assertEqual(clients.stdout.readline(), f"{state}\n")

    def test_no_client_loses_a_message_or_reports_an_error(self):
        nodes = {name: self.old_node(name, NO_FAILOVER) for name in ("a1", "a2")}
        nodes |= {name: self.new_node(name, NO_FAILOVER) for name in ("b1", "b2")}
        old = nodes["a1"]
        self.create(old, *(f"/{bucket}" for bucket in BUCKETS))
        keys = [self.create_key(old, f"{it}:read,append,create")["token"] for it in BUCKETS]
        clients = self.start_clients(self.start_haproxy(nodes), keys)
        self.wait_for(clients, "progress")
        self.route("early")
        self.wait_for(clients, "progress")
        self.split(old, "--bucket=early", "--bucket=late")
        self.expect(421, old, "HEAD", "/late/typescript")
        self.route("late")
        self.wait_for(clients, "progress")
        self.wait_for(clients, "verified")
        self.assertEqual(clients.wait(GUARD_SECONDS), 0)

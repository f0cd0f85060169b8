"""The audit log with a standby."""

import json

from tests.cluster.nodes import is_ready, wait_until
from tests.cluster.uplinks import ClusterTest

ROOT_KEY = "a-root-key-that-only-tests-have-0123456789"
AUTH = ("--auth", "--root-key", ROOT_KEY, "--public-metrics")
ROOT = {"Authorization": f"Bearer {ROOT_KEY}"}


class AuditLog(ClusterTest):
    def ask_from(self, source, node, method, path, headers):
        connection = node.connect()
        self.addCleanup(connection.close)
        connection.source_address = (source, 0)
        return node.ask(method, path, b"", headers, connection).status

    def records(self, node):
        page = json.loads(node.ask("GET", "/-/audit-log?bucket=shop", headers=ROOT).body)
        return [
            (it["action"], it["outcome"], it["credential"]["type"], it["address"])
            for it in page["records"]
        ]

    def test_a_proxied_request_has_one_record_of_its_client_even_after_a_failover(self):
        owner, standby = self.pair_with_fast_failover(*AUTH)
        # Only a node of the cluster can name another address.
        claim = {"Headwater-Client": f"192.0.2.1 {'0' * 32} {'0' * 64}"}
        self.assertEqual(self.ask_from("127.0.0.2", standby, "DELETE", "/shop", claim), 401)
        self.assertEqual(self.ask_from("127.0.0.3", owner, "PUT", "/shop", ROOT | claim), 201)
        self.assertEqual(self.ask_from("127.0.0.4", standby, "DELETE", "/shop", ROOT), 204)
        owner.kill()
        wait_until("the standby takes over", lambda: is_ready(standby))
        self.assertEqual(self.ask_from("127.0.0.5", standby, "PUT", "/shop", ROOT), 201)
        expected = [
            ("delete_bucket", "refused", "anonymous", "127.0.0.2"),
            ("create_bucket", "applied", "root_key", "127.0.0.3"),
            ("delete_bucket", "applied", "root_key", "127.0.0.4"),
            ("create_bucket", "applied", "root_key", "127.0.0.5"),
        ]
        self.assertEqual(self.records(standby), expected)

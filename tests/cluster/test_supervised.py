"""Nodes under Kubernetes or systemd: at their limits, and stopped right after a readiness check."""

import json
import os
import signal
import threading
import time

from tests.cluster.nodes import GUARD_SECONDS, is_ready, metric, readiness, wait_for_log, wait_until
from tests.cluster.uplinks import JSON, PATIENT, ClusterTest, wait_for_uplinks
from tests.support.server import MemoryGroup, ready_url
from tests.support.service_manager import NotifySocket

MIB = 1 << 20
#: What `create` stores.
BATCH_BYTES = 100 * 8000
#: A standby that cannot write to the store for this long becomes ready without an uplink.
REGISTRATION_SECONDS = 2


def create(node, batch):
    options = {"attrs": {"title": "x" * 8000}}
    appends = [{"stream": f"{batch}-{no}", "create": options} for no in range(100)]
    body = json.dumps({"appends": appends, "atomic": True})
    return node.ask("POST", "/-/append/demo", body, JSON).status


class Supervised(ClusterTest):
    def container(self, name):
        group = MemoryGroup.make(f"headwater-{name}", 128 * MIB)
        if group is None:
            self.skipTest("needs root to create a control group")
        self.addCleanup(group.remove)
        return group

    def event(self):
        event = threading.Event()
        self.addCleanup(event.set)
        return event

    def test_a_full_cluster_refuses_streams_and_survives_a_failover(self):
        owner = self.node("owner", group=self.container("owner"))
        standby = self.node("standby", group=self.container("standby"))
        batches = next(batch for batch in range(200) if create(owner, batch) == 507)
        self.assertGreater(batches * BATCH_BYTES, 60 * MIB)
        self.assertEqual(owner.stop(), 0)
        wait_until("the failover", lambda: is_ready(standby))
        self.assert_problem(standby.ask("PUT", "/demo/more"), 507, code="MEMORY_FULL")
        self.expect(204, standby, "POST", "/demo/0-0", "1", JSON)
        self.assertEqual(self.expect(200, standby, "GET", "/demo/0-0").body, b"[1]")
        self.expect(204, standby, "DELETE", "/demo/0-0")

    def test_a_claim_does_not_let_a_load_exceed_the_memory(self):
        owner = self.node("owner", "--log-file-size", "1MiB")
        for batch in range(30):
            self.assertEqual(create(owner, batch), 200)
        gateway = self.gateway()
        is_loading = self.event()
        may_load = self.event()

        def hold_up_the_load(_method, path):
            if "/body/" in path and not is_loading.is_set():
                is_loading.set()
                may_load.wait(GUARD_SECONDS)

        gateway.fault = hold_up_the_load
        standby = self.node("standby", "--memory", "32MiB", gateway=gateway)
        self.assertTrue(is_loading.wait(GUARD_SECONDS))
        owner.process.send_signal(signal.SIGINT)
        wait_for_log(standby, "claimed the object store")
        may_load.set()
        wait_for_log(standby, "serving as the owner")
        self.assertIn("lacks the memory", standby.log())
        self.assertEqual(metric(standby, "headwater_streams"), 3000)

    def test_the_owner_waits_for_the_load_of_a_standby_that_has_just_become_ready(self):
        owner = self.node("owner")
        wait_until("a version to load", lambda: self.status()["manifest_version"] > 0)
        gateway = self.gateway()
        may_load = self.event()
        may_register = self.event()
        manifest_times = []

        def hold_up_the_load_and_the_uplink(method, path):
            if "/manifest/" in path:
                manifest_times.append(time.monotonic())
            elif "/body/" in path:
                may_load.wait(GUARD_SECONDS)
            elif method == "PUT" and "/member" in path:
                may_register.wait(GUARD_SECONDS)

        gateway.fault = hold_up_the_load_and_the_uplink
        standby = self.node("standby", gateway=gateway)
        wait_until("readiness", lambda: standby.ask("GET", "/-/readyz?role=any").status == 200)
        # Its wait begins after it has read a manifest. A slow machine only makes this longer.
        waited = time.monotonic() - manifest_times[0]
        self.assertGreater(waited, REGISTRATION_SECONDS, "it has not waited for its uplink")
        may_register.set()
        wait_for_uplinks(standby)
        # Not earlier: an owner compacts its log after 10 s without writes.
        self.expect(201, owner, "PUT", "/demo/long", os.urandom(9 * MIB))
        owner.terminate()
        wait_for_log(owner, "serving until a standby has prepared")

    def test_a_standby_starts_in_its_own_time_and_is_monitored_when_it_is_full(self):
        owner = self.node("owner", "--store-delete-after", "7d")
        wait_for_log(owner, "serving as the owner")
        self.assertNotRegex(owner.log(), "WARN.*--purge-within")
        systemd = self.enterContext(NotifySocket(str(self.folder / "notify")))
        gateway = self.gateway()
        may_start = self.event()

        def hold_up_the_start(_method, _path):
            may_start.wait(GUARD_SECONDS)

        gateway.fault = hold_up_the_start
        environment = PATIENT | systemd.environment
        options = {"gateway": gateway, "environment": environment, "wait": False}
        standby = self.durable("standby", "--max-connections", "1", **options)
        for _ in range(2):
            self.assertNotIn("READY", systemd.until("EXTEND_TIMEOUT_USEC"))
        may_start.set()
        systemd.until("READY")

        standby.port = int(ready_url(standby.process).rsplit(":", 1)[1])
        self.accepted(self.begin(standby, "GET", "/demo"))
        self.begin(standby, "GET", "/demo")
        self.expect(200, standby, "GET", "/-/healthz")
        full = "connections_full"
        wait_until("a full node", lambda: readiness(standby, "?role=any")["status"] == full)
        self.assertGreater(metric(standby, "headwater_connections_waiting"), 0)

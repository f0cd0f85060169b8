"""Full disks, and standbys that could not take over. The simulator checks the waits."""

import contextlib
import itertools
import os
import re
import socket
import subprocess
import time

from tests.cluster.gateway import DENY
from tests.cluster.nodes import is_ready, metric, readiness, wait_for_log, wait_until
from tests.cluster.uplinks import STREAM, TEXT, ClusterTest, wait_for_uplinks

MIB = 1 << 20
#: No disk has more than this reserve.
FULL = ("--disk-reserve", "1000000TiB")
#: How long a full standby leaves a free store to others.
FULL_DELAY_SECONDS = 4
CLAIM = re.compile("/(log|manifest)/")
FILE = re.compile("/(file|segment|checkpoint)/")


def is_blocked(standby, reason):
    return metric(standby, f'headwater_standby_blocked{{reason="{reason}"}}') == 1


class Redundancy(ClusterTest):
    def node_on_own_disk(self, name, size="16M", **options):
        disk = self.folder / name
        disk.mkdir()
        if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", disk]).returncode:
            self.skipTest("needs root to mount a disk")
        self.addCleanup(subprocess.run, ["umount", "--lazy", disk])
        return self.node(f"{name}/data", log=self.folder / f"{name}.log", **options)

    def fill(self, name):
        """Takes all that is free on a node's disk."""
        with contextlib.suppress(OSError), open(self.folder / name / "other", "ab", 0) as other:
            other.write(bytes(16 * MIB))

    def test_a_full_owner_stays_until_a_standby_has_room(self):
        owner = self.node_on_own_disk("owner")
        standby = self.node_on_own_disk("standby")
        self.expect(201, standby, "PUT", STREAM, b"kept", TEXT)
        self.fill("standby")
        wait_until("the gauge", lambda: is_blocked(standby, "disk"))
        wait_for_log(standby, "the disk of this standby is too full")
        self.assertEqual(readiness(standby, "?role=any")["disk"], "full")

        def checks_of_full_owner():
            self.fill("owner")
            return metric(owner, 'headwater_http_requests_total{route="ready",status="5xx"}')

        before = checks_of_full_owner()
        wait_until("more checks than a claim needs", lambda: checks_of_full_owner() > before + 3)
        self.assertEqual(metric(standby, "headwater_cluster_epoch"), 1)
        self.assertEqual(self.expect(200, standby, "GET", STREAM).body, b"kept")

        (self.folder / "standby/other").unlink()
        wait_until("the failover", lambda: self.fill("owner") or is_ready(standby))
        wait_for_log(standby, "the disk of the owner is full")
        wait_for_log(owner, "the disk of this standby is too full")
        wait_for_uplinks(owner)
        self.expect(204, owner, "POST", STREAM, b", and more", TEXT)
        self.assertEqual(self.expect(200, standby, "GET", STREAM).body, b"kept, and more")

    def owner_full_of_its_log(self):
        """The store refuses all files, so the tail takes more than a third of the disk."""
        gateway = self.gateway()
        owner = self.node_on_own_disk("owner", "24M", gateway=gateway)
        gateway.fault = lambda method, path: DENY if method == "PUT" and FILE.search(path) else None
        self.expect(201, owner, "PUT", STREAM, b"kept", TEXT)
        self.expect(201, owner, "PUT", "/demo/large", b"", TEXT)

        def is_full_after_appends():
            for size in (900_000, 50_000, 1_000):
                for _ in range(1_000):
                    if owner.ask("POST", "/demo/large", os.urandom(size)).status != 204:
                        break
            return readiness(owner)["status"] == "disk_full"

        # Room can come back between the last append and the check.
        wait_until("a full disk", is_full_after_appends)
        return owner

    def test_a_standby_without_room_for_the_tail_fences_no_owner(self):
        owner = self.owner_full_of_its_log()
        standby = self.node_on_own_disk("standby", "8M")
        wait_for_log(standby, "the disk of this standby is too full")
        self.assertEqual(metric(standby, "headwater_cluster_epoch"), 1)
        self.assertEqual(self.expect(200, standby, "GET", STREAM).body, b"kept")

        # Only the old owner can take over again, after it has freed its own files.
        self.fill("owner")
        owner.restart()
        wait_until("the failover", lambda: metric(owner, "headwater_cluster_owner") == 1)
        self.assertEqual(self.expect(200, standby, "GET", STREAM).body, b"kept")

    def test_a_full_standby_leaves_the_store_to_another_even_if_it_is_named(self):
        owner, with_room = self.cluster(standbys=1, put_seconds=0)
        gateway = self.gateway()
        claim_times = []

        def refuse_claims(method, path):
            """On a busy machine, the other standby can take longer than this one waits."""
            if method != "PUT" or not CLAIM.search(path):
                return None
            claim_times.append(time.monotonic())
            return DENY

        gateway.fault = refuse_claims
        full = self.node("full", *FULL, gateway=gateway)
        wait_for_uplinks(full)
        self.assertEqual([is_blocked(node, "disk") for node in (with_room, full)], [False, True])
        earliest_claim = time.monotonic() + FULL_DELAY_SECONDS
        self.assertEqual(owner.stop(), 0)
        wait_for_log(full, "names this node")
        wait_until("the failover", lambda: is_ready(with_room))
        self.assertEqual(metric(with_room, "headwater_cluster_epoch"), 2)
        self.assertEqual([at for at in claim_times if at < earliest_claim], [])

    def test_a_standby_that_the_store_refuses_shows_that(self):
        self.node("owner")
        gateway = self.gateway()
        standby = self.node("standby", gateway=gateway)
        wait_for_uplinks(standby)
        for refused in ("GET", "PUT"):
            wait_until("no blocker", lambda: not is_blocked(standby, "store"))
            gateway.fault = lambda method, _path, only=refused: DENY if method == only else None
            wait_until("the gauge", lambda: is_blocked(standby, "store"))
            gateway.fail_with(None)
        wait_for_log(standby, "this node cannot write to the object store")

    def test_a_standby_logs_why_it_cannot_connect_to_the_owner(self):
        closed = self.enterContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        self.node("owner", "--advertise-url", f"http://127.0.0.1:{closed.getsockname()[1]}")
        wait_for_log(self.node("standby", wait=False), "Connection refused")

    def test_heartbeats_are_a_second_apart_even_after_a_refusal(self):
        self.cluster("--takeover-after", "8s", standbys=1, put_seconds=0)
        arrivals = []

        def refuse_every_other_heartbeat(method, path):
            if method != "PUT" or "/node/" not in path:
                return None
            arrivals.append(time.monotonic())
            return 429 if len(arrivals) % 2 else None

        def are_the_last_five_apart():
            gaps = [later - earlier for earlier, later in itertools.pairwise(arrivals[-5:])]
            return len(gaps) == 4 and min(gaps) >= 1

        self.store.fault = refuse_every_other_heartbeat
        # On a busy machine, a heartbeat can time out after 700 ms. It is then repeated at once.
        wait_until("five heartbeats in a row are a second apart", are_the_last_five_apart)

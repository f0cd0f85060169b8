"""Lost objects, damaged local files, and owners that make no progress."""

import random
import time

from tests.cluster.gateway import CUT
from tests.cluster.nodes import (
    DAMAGED,
    REACHABLE_TIMEOUT,
    SMALL_FILES,
    StoreTest,
    catch_up,
    is_ready,
    metric,
    read_all,
    readiness,
    store,
    wait_until,
)
from tests.support.server import files

FAST_HEARTBEAT = ("--takeover-after", "1s")
APPEND_PAUSE_SECONDS = 0.25
SNAPSHOT = f"/demo/a/snapshot/{0:020}"


def lose(gateway, keys):
    """Deletes the objects that were uploaded through `gateway` and have `keys` in their key."""
    paths = {path for method, path, _ in list(gateway.requests) if method == "PUT"}
    lost = [path for path in paths if keys in path and "probe" not in path]
    assert lost, paths
    for path in lost:
        store().send("DELETE", path)


class LostObjects(StoreTest):
    def fill(self, node):
        data = random.randbytes(200_000)
        self.assertEqual(node.ask("PUT", "/demo/a", b"").status, 201)
        self.assertEqual(node.ask("PUT", SNAPSHOT, b"state").status, 204)
        for at in range(0, len(data), 20_000):
            self.assertEqual(node.ask("POST", "/demo/a", data[at : at + 20_000]).status, 204)
        return data

    def wait_for_repair(self, node):
        wait_until("a repair", lambda: metric(node, "headwater_store_repairs_total") > 0)
        wait_until("all repairs", lambda: metric(node, "headwater_store_missing_objects") == 0)

    def test_an_emptied_replica_is_uploaded_again_by_the_running_server(self):
        gateway = self.gateway()
        node = self.replicating("a", *SMALL_FILES, *FAST_HEARTBEAT, gateway=gateway)
        data = self.fill(node)
        catch_up(node)
        gateway.fail_with(503)
        lose(gateway, "/")
        gateway.fail_with(None)
        self.wait_for_repair(node)
        catch_up(node)
        node.kill()
        self.assertEqual(self.restored(self.url, "b"), data)

    def test_lost_objects_are_uploaded_again_at_a_stop_and_at_a_start(self):
        gateway = self.gateway()
        node = self.replicating("a", *SMALL_FILES, "--takeover-after", "1h", gateway=gateway)
        data = self.fill(node)
        catch_up(node)
        lose(gateway, "/blob/")
        self.assertEqual(node.stop(), 0)
        self.tool("verify", self.url)

        lose(gateway, "/file/")
        self.tool("verify", self.url, code=DAMAGED)
        node.start()
        catch_up(node)
        self.assertEqual(self.restored(self.url, "b"), data)

    def test_a_loss_is_reported_until_it_is_repaired(self):
        gateway = self.gateway()
        node = self.replicating("a", *FAST_HEARTBEAT, "--store-window", "1ms", gateway=gateway)
        self.fill(node)
        catch_up(node)
        gateway.fault = lambda method, path: 503 if method == "PUT" and "/blob/" in path else None
        lose(gateway, "/blob/")
        wait_until("the audit", lambda: metric(node, "headwater_store_missing_objects") == 1)
        self.assertGreater(metric(node, "headwater_replication_lag_bytes"), 0)
        wait_until("the heartbeat", lambda: self.status()["missing_objects"] == 1)
        gateway.fail_with(None)
        self.wait_for_repair(node)
        catch_up(node)
        self.tool("verify", self.url)

    def test_an_owner_uploads_lost_slots_again(self):
        gateway = self.gateway()
        node = self.durable("a", "--takeover-after", "2s", gateway=gateway)
        data = self.fill(node)
        gateway.fail_with(503)
        lose(gateway, "/log/")
        gateway.fail_with(None)
        self.wait_for_repair(node)
        node.kill()
        self.assertEqual(self.restored(self.url, "b"), data)

    def test_a_killed_owner_uploads_lost_objects_at_its_start(self):
        gateway = self.gateway()
        node = self.durable("a", *SMALL_FILES, gateway=gateway)
        data = self.fill(node)
        node.kill()
        lose(gateway, "/log/")
        lose(gateway, "/blob/")
        node.start()
        self.assertEqual(read_all(node, "/demo/a"), data)
        self.wait_for_repair(node)
        self.assertEqual(node.stop(), 0)
        self.tool("verify", self.url)

        lose(gateway, "/")
        (self.folder / "a/store-cache/UPLOAD_AGAIN").touch()
        node.start()
        self.wait_for_repair(node)
        self.assertEqual(node.stop(), 0)
        self.assertEqual(self.restored(self.url, "b"), data)


class DamagedFile(StoreTest):
    def damage(self, text):
        """Flips a bit of `text` in the local log."""
        logs = [file for file in files(self.folder / "a") if file[0].endswith(".log")]
        (path,) = [path for path, content in logs if text in content]
        with open(path, "r+b") as file:
            file.seek(file.read().index(text))
            file.write(bytes([text[0] ^ 1]))

    def test_a_damaged_log_file_is_repaired_from_its_slots(self):
        node, more = self.replicating("a", *SMALL_FILES), random.randbytes(40_000)
        self.assertEqual(node.ask("PUT", "/demo/a", b"the first message").status, 201)
        catch_up(node)
        self.damage(b"the first message")
        for _ in range(3):
            self.assertEqual(node.ask("POST", "/demo/a", more).status, 204)
        wait_until("the repair", lambda: metric(node, "headwater_store_repairs_total") > 0)
        self.assertEqual(node.stop(), 0)
        self.tool("verify", "a")
        self.assertEqual(self.restored(self.url, "b"), b"the first message" + more * 3)

    def test_damage_without_a_good_copy_blocks_the_upload_and_spares_the_replica(self):
        gateway = self.gateway()
        node = self.replicating("a", gateway=gateway)
        self.assertEqual(node.ask("PUT", "/demo/a", b"kept").status, 201)
        self.assertEqual(node.stop(), 0)
        # A new run reads no file for an upload before it has reached the store.
        gateway.fail_with(CUT)
        node.start()
        self.assertEqual(node.ask("PUT", SNAPSHOT, b"the snapshot").status, 204)
        (blob,) = (self.folder / "a/blob").iterdir()
        blob.write_bytes(blob.read_bytes().replace(b"the snapshot", b"The snapshot"))
        gateway.fail_with(None)
        wait_until("the alert", lambda: metric(node, "headwater_store_upload_blocked") == 1)
        self.assertGreater(metric(node, "headwater_replication_lag_bytes"), 0)
        self.assertEqual(self.restored(self.url, "b"), b"kept")


class Progress(StoreTest):
    def test_a_commit_that_the_store_refuses_for_good_does_not_stop_later_writes(self):
        gateway = self.gateway()
        node = self.durable("a", *REACHABLE_TIMEOUT, "--takeover-after", "3s", gateway=gateway)
        self.assertEqual(node.ask("PUT", "/demo/a", b"one;").status, 201)
        gateway.body_bytes_max = 1 << 20
        self.assertEqual(node.ask("POST", "/demo/a", bytes(1_200_000)).status, 503)
        wait_until("the restart", lambda: "restarting as a standby" in node.log())
        self.assertIn("listening on", node.process.stdout.readline())
        wait_until("the owner again", lambda: is_ready(node))
        self.assertEqual(node.ask("POST", "/demo/a", b"two;").status, 204)
        self.assertEqual(read_all(node, "/demo/a"), b"one;two;")

    def test_a_standby_takes_over_from_an_owner_in_a_crash_loop(self):
        never_silent = ("--takeover-after", "1h")
        owner, standby = (self.durable(name, *never_silent) for name in "ab")
        self.assertEqual(owner.ask("PUT", "/demo/a", b"kept").status, 201)
        wait_until("the failover", lambda: is_ready(standby) or owner.restart())
        self.assertEqual(read_all(standby, "/demo/a"), b"kept")

    def test_an_owner_that_commits_without_heartbeats_is_not_replaced(self):
        gateway, takeover_seconds = self.gateway(), 8
        flags = ("--takeover-after", f"{takeover_seconds}s")
        owner, standby = self.durable("a", *flags, gateway=gateway), self.durable("b", *flags)
        self.assertEqual(owner.ask("PUT", "/demo/a", b"").status, 201)
        gateway.fault = lambda method, path: 503 if method == "PUT" and "/node/" in path else None
        until = time.monotonic() + 2 * takeover_seconds
        while time.monotonic() < until:
            self.assertEqual(owner.ask("POST", "/demo/a", b"x").status, 204)
            time.sleep(APPEND_PAUSE_SECONDS)
        self.assertEqual((readiness(standby)["status"], self.status()["epoch"]), ("standby", 1))
        wait_until("the failover from the idle owner", lambda: is_ready(standby))

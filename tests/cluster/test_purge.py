"""Erasure: after random deletes, trims, forks and kills, no file or object has deleted data.

PURGE_SEED chooses other changes.
"""

import itertools
import os
import shutil
import time

from tests.cluster.marks import Workload, search
from tests.cluster.nodes import (
    DAMAGED,
    StoreTest,
    catch_up,
    fields,
    find_owner,
    is_ready,
    metric,
    paused,
    read_all,
    store,
    wait_for_log,
    wait_until,
)
from tests.support.server import files

SEED = int(os.environ.get("PURGE_SEED", "1"))
ROUNDS, STEPS = 3, 60
SMALL_FILES = ["--log-file-size", "32KiB", "--replay-max", "64KiB"]
FAST_STORE = ["--store-window", "1ms", "--store-delete-after", "1s"]
AGE = "headwater_purge_oldest_deletion_seconds"


class PurgeTest(StoreTest):
    def purge(self, node, *flags, **expected):
        url = f"http://127.0.0.1:{node.port}"
        return self.tool("purge", "--url", url, "--json", *flags, **expected)


class Marks(PurgeTest):
    def setUp(self):
        super().setUp()
        self.workload = Workload(SEED)

    def kill_during_a_purge(self, node):
        self.assertEqual(node.ask("POST", "/-/purge").status, 202)
        time.sleep(self.workload.random.random() / 4)
        node.kill()

    def erase(self, node, round_number):
        """By the command, or on an idle server without it."""
        self.workload.wait_for_expiry(node)
        if round_number % 2:
            self.purge(node, says="erased")
        wait_until("the purge", lambda: metric(node, AGE) == 0)

    def check(self, *contents):
        found = search(itertools.chain(*contents))
        left = {mark: found[mark] for mark in found.keys() - self.workload.kept()}
        self.assertEqual(left, {}, f"seed {SEED}")
        self.assertEqual(self.workload.readable() - found.keys(), set(), "the search finds marks")

    def objects(self):
        return store().objects(self.url.rpartition("/")[2])

    def check_backup(self, source):
        self.tool("backup", source, "backup")
        self.check(files(self.folder / "backup"))
        self.tool("verify", "backup")

    def test_a_disk_and_its_backups_have_no_deleted_mark(self):
        node = self.serve("a", *SMALL_FILES, "--purge-within", "2s")
        for number in range(2 * ROUNDS):
            self.workload.run(node, STEPS)
            self.kill_during_a_purge(node)
            node.start()
            self.workload.run(node, STEPS // 4)
            if number % 3 == 0:
                node.restart()
            self.erase(node, number)
            # A compaction could move a mark to a folder that the search has already listed.
            with paused(node):
                self.check(files(self.folder / "a"))
            self.workload.check_reads(node)
            self.check_backup("a")

    def test_a_replica_has_no_deleted_mark(self):
        flags = [*SMALL_FILES, *FAST_STORE, "--purge-within", "4s", "--takeover-after", "2s"]
        node = self.replicating("a", *flags)
        for number in range(ROUNDS):
            self.workload.run(node, STEPS)
            self.kill_during_a_purge(node)
            node.start()
            self.workload.run(node, STEPS // 4)
            self.erase(node, number)
            catch_up(node)
            with paused(node):
                self.check(files(self.folder / "a"))
                self.check(self.objects())
        self.check_backup(self.url)
        self.tool("restore", self.url, "restored")
        self.workload.check_reads(self.serve("restored"))

    def test_the_store_and_the_caches_of_owner_and_former_owner_have_no_deleted_mark(self):
        flags = [*SMALL_FILES, *FAST_STORE, "--purge-within", "4s", "--takeover-after", "20s"]
        nodes = [self.durable(name, *flags) for name in "ab"]
        for number in range(ROUNDS):
            owner = find_owner(nodes)
            (standby,) = set(nodes) - {owner}
            self.workload.run(owner, STEPS)
            self.kill_during_a_purge(owner)
            if number != 1:
                wait_until("the failover", lambda node=standby: is_ready(node))
            owner.start()
            # The restarted node serves as a standby, or as the owner.
            self.workload.run(owner, STEPS // 4)
            self.erase(find_owner(nodes), number)
            self.check(self.objects(), files(self.folder / "a"), files(self.folder / "b"))
            self.workload.check_reads(owner)
        self.check_backup(self.url)


class Holds(PurgeTest):
    def fill(self, node, name):
        self.assertEqual(node.ask("PUT", f"/demo/{name}", b"mark-message-00001").status, 201)

    def test_a_deletion_keeps_its_age_through_restarts_and_checkpoints(self):
        node = self.serve("a", *SMALL_FILES)
        self.fill(node, "a")
        self.assertEqual(metric(node, AGE), 0)
        node.ask("DELETE", "/demo/a")
        node.ask("PUT", "/demo/b", b"")
        for appends in [0, 40]:
            time.sleep(0.5)
            for _ in range(appends):
                node.ask("POST", "/demo/b", b"x" * 4000)
            if appends:
                self.wait_for_checkpoint(node)
            age = metric(node, AGE)
            node.restart()
            # A frame has the time of its commit, which may be slow.
            self.assertGreater(metric(node, AGE), age / 2)
        self.assertEqual(metric(node, "headwater_purges_total"), 0)
        self.purge(node)
        node.restart()
        self.assertEqual(metric(node, AGE), 0)

    def test_forks_that_keep_data_are_named(self):
        node = self.serve("a")
        self.fill(node, "a")
        node.ask("PUT", "/demo/fork", None, {"Stream-Forked-From": "/demo/a"})
        node.ask("POST", "/demo/a", b"mark-message-00002")
        node.ask("DELETE", "/demo/a")
        output = self.purge(node, says="forks keep the name and 18 B of /demo/a")
        self.assertEqual(fields(output)["kept_by_forks"], 1)
        self.assertEqual(search(files(self.folder / "a")).keys(), {"mark-message-00001"})
        node.ask("DELETE", "/demo/fork")
        self.assertEqual(fields(self.purge(node))["kept_by_forks"], 0)
        self.assertEqual(search(files(self.folder / "a")), {})

    def test_a_fork_that_keeps_a_replaced_snapshot_is_named(self):
        node = self.serve("a")
        self.fill(node, "a")
        node.ask("PUT", f"/demo/a/snapshot/{18:020}", b"mark-snapshot-00002")
        node.ask("PUT", "/demo/fork", None, {"Stream-Forked-From": "/demo/a"})
        self.assertEqual(fields(self.purge(node))["kept_by_forks"], 0)
        for name, kept in [("a", 1), ("fork", 0)]:
            node.ask("POST", f"/demo/{name}", b"x")
            self.assertEqual(node.ask("PUT", f"/demo/{name}/snapshot/{19:020}", b"new").status, 204)
            output = self.purge(node, says="a snapshot and 0 B of /demo/a" if kept else "erased")
            self.assertEqual(fields(output)["kept_by_forks"], kept)
            self.assertEqual("mark-snapshot-00002" in search(files(self.folder / "a")), kept)

    def test_the_scopes_of_a_revoked_key_are_erased_without_a_request(self):
        node = self.serve("a", "--purge-within", "1s")
        url = f"--url=http://127.0.0.1:{node.port}"
        key = self.tool("key", "create", url, "--json", "--scope=demo/mark-name-00001:read")
        self.assertIn("mark-name-00001", search(files(self.folder / "a")))
        self.tool("key", "revoke", url, "--yes", fields(key)["key_id"])
        wait_until("a purge", lambda: metric(node, "headwater_purges_total") > 0)
        self.assertEqual(search(files(self.folder / "a")), {})

    def test_a_directory_without_its_empty_folders_is_backed_up_and_purged(self):
        node = self.serve("a")
        self.fill(node, "a")
        node.kill()
        for name in ["blob", "checkpoint", "cut", "segment"]:
            (self.folder / "a" / name).rmdir()
        self.tool("backup", "a", "backup")
        node.start()
        self.assertEqual(node.ask("PUT", f"/demo/a/snapshot/{18:020}", b"state").status, 204)
        node.ask("DELETE", "/demo/a")
        shutil.rmtree(self.folder / "a/cut")
        self.purge(node, says="erased")
        self.assertEqual(search(files(self.folder / "a")), {})

    def test_the_range_for_restores_keeps_data_and_is_named(self):
        node = self.durable("a", "--store-delete-after", "1h", "--purge-within", "1s")
        wait_for_log(node, "keeps deleted data for longer than --purge-within")
        self.fill(node, "a")
        node.ask("DELETE", "/demo/a")
        for _ in range(2):
            wait_until("store", lambda: fields(self.purge(node, "--status"))["phase"] == "store")
            status = fields(self.purge(node, "--status"))
            self.assertGreater(status["store_keeps_ms"], 3_000_000)
            self.assertGreater(status["deadline_ms"], 3_600_000)
            self.assertGreater(metric(node, AGE), 0)
            # A restart does not forget it.
            self.assertEqual(node.stop(), 0)
            node.start()

    def test_a_store_with_versions_fails_the_command_but_not_the_purge(self):
        gateway = self.gateway()
        gateway.delete_headers = [("x-amz-delete-marker", "true")]
        node = self.replicating("a", *FAST_STORE, gateway=gateway)
        self.fill(node, "a")
        node.ask("DELETE", "/demo/a")
        # After the restart, nothing is left to erase.
        for _ in range(2):
            output = self.purge(node, code=1, says="keeps deleted objects")
            self.assertNotIn("erased", output.stderr)
            self.assertEqual(metric(node, AGE), 0)
            self.assertEqual(fields(self.purge(node, "--status"))["kept_by_store"], "versions")
            self.assertEqual(node.stop(), 0)
            node.start()

    def test_a_node_without_the_setting_keeps_the_range_that_an_operator_has_set(self):
        for start in (self.durable, self.replicating):
            self.url += "-next"
            name = start.__name__
            for flags, days in [(["--store-delete-after=7d"], 7), ([], 7), ([], 7)]:
                self.check_range(start(name, *flags), days)
            self.check_range(start(name, "--store-delete-after=2d"), 2)

    def check_range(self, node, days):
        """The deadline of a purge shows the range. It stops the node."""
        deadline_ms = (5.25 + 2 * days) * 86_400_000
        wait_until(
            f"{days} days",
            lambda: fields(self.purge(node, "--status"))["deadline_ms"] == deadline_ms,
        )
        self.assertIn(node.ask("PUT", "/demo/a", b"x").status, (200, 201))
        self.assertEqual(node.stop(), 0)

    def test_a_damaged_file_is_named_and_all_others_are_purged(self):
        node = self.serve("a")
        self.fill(node, "a")
        node.ask("PUT", "/demo/b", b"beside the damage")
        self.purge(node)
        node.ask("PUT", "/demo/c", b"mark-message-00002")
        with paused(node):
            [segment] = (self.folder / "a/segment").iterdir()
            segment.write_bytes(segment.read_bytes().replace(b"beside", b"BESIDE"))
        node.ask("DELETE", "/demo/a")
        node.ask("DELETE", "/demo/c")
        self.purge(node, code=DAMAGED, says=f"segment/{segment.name}")
        self.assertEqual(search(files(self.folder / "a")).keys(), {"mark-message-00001"})
        self.assertGreater(metric(node, AGE), 0)
        node.ask("DELETE", "/demo/b")
        self.purge(node)
        self.assertEqual(search(files(self.folder / "a")), {})

    def test_only_files_with_deleted_data_are_rewritten(self):
        node = self.serve("a")
        self.fill(node, "a")
        self.purge(node)
        kept = set((self.folder / "a/segment").iterdir())
        self.fill(node, "b")
        self.purge(node)
        before = set((self.folder / "a/segment").iterdir())
        self.assertLess(kept, before)
        node.ask("DELETE", "/demo/b")
        self.purge(node)
        # The records of the audit log are in new segments.
        self.assertEqual(set((self.folder / "a/segment").iterdir()) & before, kept)
        self.assertEqual(read_all(node, "/demo/a"), b"mark-message-00001")

"""Somebody deletes, renames or copies the files of a running server."""

import pathlib
import shutil
import threading
import time

from tests.cluster.nodes import (
    SMALL_FILES,
    UNAVAILABLE,
    USAGE,
    catch_up,
    is_ready,
    paused,
    read_all,
    readiness,
    wait_for_log,
    wait_until,
)
from tests.cluster.uplinks import STREAM, ClusterTest, wait_for_uplinks

#: Longer than the time from one check of the files to the next.
OBSERVED_SECONDS = 2.5
REFUSING = "refusing all writes"
RESTARTING = "local files are deleted; restarting as a standby"


def delete_files(data, pattern="*"):
    files = [path for path in data.rglob(pattern) if path.is_file()]
    assert files, pattern
    for path in files:
        path.unlink()


def create_again(data):
    shutil.rmtree(data)
    data.mkdir()


def replace_by_copy(data):
    copy = shutil.copytree(data, f"{data}-copy")
    shutil.rmtree(data)
    shutil.move(copy, data)


def move_and_copy_back(data):
    shutil.copytree(data.rename(f"{data}-original"), data)


def apply(deletion, node):
    with paused(node):
        deletion(pathlib.Path(node.data))


class DeletionTest(ClusterTest):
    def fill(self, node):
        """Writes several log files and a checkpoint. Returns the content of the stream."""
        self.expect(201, node, "PUT", STREAM, "")
        for _ in range(6):
            self.expect(204, node, "POST", STREAM, "x" * 30_000)
        return b"x" * 180_000

    def wait_for_refusal(self, node):
        wait_for_log(node, REFUSING)
        # Readiness repeats its last result if a check of the disk takes 750 ms.
        wait_until("the status", lambda: readiness(node)["status"] == "disk_failed")
        refusal = node.ask("POST", STREAM, "refused")
        self.assert_problem(refusal, 503, effect="not-applied")


class OwnDisk(DeletionTest):
    def test_a_server_refuses_writes_but_serves_what_it_has_open(self):
        deletions = {
            "files": delete_files,
            "directory": shutil.rmtree,
            "created again": create_again,
            "replaced": replace_by_copy,
            "log": lambda data: delete_files(data / "log"),
        }
        nodes = {name: self.serve(name) for name in deletions}
        for name, node in nodes.items():
            self.expect(201, node, "PUT", STREAM, "kept")
            apply(deletions[name], node)
        for name, node in nodes.items():
            with self.subTest(name):
                self.wait_for_refusal(node)
                self.assertIn(".log: it was deleted from the data directory", node.log())
                self.assertEqual(read_all(node, STREAM), b"kept")
                self.assertEqual(node.stop(), UNAVAILABLE)

    def test_writes_go_on_when_a_missing_checkpoint_is_put_back(self):
        node = self.serve("a", *SMALL_FILES[:4])
        content = self.fill(node)
        checkpoints, aside = self.folder / "a/checkpoint", self.folder / "aside"
        self.wait_for_checkpoint(node)
        self.assertEqual(node.stop(), 0)
        node.start()
        apply(lambda _: checkpoints.rename(aside), node)
        self.wait_for_refusal(node)
        aside.rename(checkpoints)
        wait_until("readiness", lambda: is_ready(node))
        self.expect(204, node, "POST", STREAM, "later")
        node.restart()
        self.assertEqual(read_all(node, STREAM), content + b"later")

    def test_a_copy_does_not_end_the_refusal_but_the_original_does(self):
        node = self.serve("a")
        self.expect(201, node, "PUT", STREAM, "kept")
        log, aside = self.folder / "a/log", self.folder / "aside"
        log.rename(aside)
        self.wait_for_refusal(node)
        shutil.copytree(aside, log)
        wait_for_log(node, "move the original back")
        self.wait_for_refusal(node)
        shutil.rmtree(log)
        aside.rename(log)
        wait_until("readiness", lambda: is_ready(node))
        self.expect(204, node, "POST", STREAM, ", and more")
        node.restart()
        self.assertEqual(read_all(node, STREAM), b"kept, and more")

    def test_a_stop_writes_a_deleted_manifest_again(self):
        node = self.serve("a")
        self.expect(201, node, "PUT", STREAM, "kept")
        apply(lambda data: delete_files(data, "MANIFEST"), node)
        self.wait_for_refusal(node)
        self.assertEqual(node.stop(), 0)
        node.start()
        self.assertEqual(read_all(node, STREAM), b"kept")

    def test_a_renamed_directory_and_a_deleted_lock_file_stop_no_write(self):
        node = self.serve("a")
        self.expect(201, node, "PUT", STREAM, "")
        (self.folder / "a/LOCK").unlink()
        (self.folder / "a").rename(self.folder / "b")
        content, until = b"", time.monotonic() + OBSERVED_SECONDS
        while time.monotonic() < until:
            self.expect(204, node, "POST", STREAM, "x")
            content += b"x"
            time.sleep(0.1)
        (self.folder / "b").rename(self.folder / "a")
        self.assertTrue(is_ready(node))
        self.assertEqual(node.stop(), 0)
        node.start()
        self.assertEqual(read_all(node, STREAM), content)


class Replica(DeletionTest):
    def test_it_gets_each_acknowledged_append_and_keeps_all_objects(self):
        gateway = self.gateway()
        node = self.replicating("a", *SMALL_FILES, "--store-delete-after", "5s", gateway=gateway)
        content = self.fill(node)
        catch_up(node)
        garbage_is_due = time.monotonic() + 5
        apply(delete_files, node)
        while node.ask("POST", STREAM, "y").status == 204 and len(content) < 181_000:
            content += b"y"
            time.sleep(0.1)
        self.wait_for_refusal(node)
        # A deletion that was due before may still be on its way.
        time.sleep(1)
        gateway.requests.clear()
        time.sleep(max(0, garbage_is_due + 1 - time.monotonic()))
        self.assertEqual(node.stop(), UNAVAILABLE)

        start = ("serve", "--listen", "127.0.0.1:0", "--data-dir", "a", "--replicate", self.url)
        self.tool(*start, code=USAGE, says="headwater restore", gateway=gateway)
        deleted = [path for method, path, _ in gateway.requests if method == "DELETE"]
        self.assertEqual([path for path in deleted if "/probe/" not in path], [])
        self.tool("restore", self.url, "restored")
        self.assertEqual(read_all(self.serve("restored"), STREAM), content)

    def test_it_gets_the_appends_that_a_copy_of_the_directory_lacks(self):
        node = self.replicating("a")
        self.expect(201, node, "PUT", STREAM, "")
        catch_up(node)
        apply(move_and_copy_back, node)
        content = b""
        while node.ask("POST", STREAM, "y").status == 204 and len(content) < 1_000:
            content += b"y"
            time.sleep(0.1)
        self.wait_for_refusal(node)
        self.assertEqual(node.stop(), UNAVAILABLE)
        self.tool("restore", self.url, "restored")
        self.assertEqual(read_all(self.serve("restored"), STREAM), content)


class Durable(DeletionTest):
    """The failovers do not wait for `--takeover-after`, which is an hour."""

    def wait_for_restart(self, node, count=1):
        wait_until("the restart", lambda: node.log().count(RESTARTING) == count)
        self.assertIn("listening on", node.process.stdout.readline())

    def test_a_lone_node_loads_its_data_again(self):
        node = self.node("a")
        self.expect(201, node, "PUT", STREAM, "")
        for count, deletion in enumerate([delete_files, shutil.rmtree, move_and_copy_back], 1):
            self.expect(204, node, "POST", STREAM, "x")
            apply(deletion, node)
            self.wait_for_restart(node, count)
            wait_until("readiness", lambda: is_ready(node))
            self.assertEqual(read_all(node, STREAM), b"x" * count)
        self.assertEqual(node.stop(), 0)

    def test_a_standby_restarts_in_a_copy_of_its_directory(self):
        owner, standby = self.node("owner"), self.node("standby")
        self.expect(201, owner, "PUT", STREAM, "kept")
        apply(move_and_copy_back, standby)
        self.wait_for_restart(standby)
        wait_for_uplinks(standby)
        self.assertEqual(read_all(standby, STREAM), b"kept")

    def test_a_standby_takes_over_even_if_its_own_directory_was_deleted_before(self):
        gateway = self.gateway()
        owner, standby = self.node("owner", gateway=gateway), self.node("standby")
        self.expect(201, owner, "PUT", STREAM, "kept")
        apply(create_again, standby)
        self.wait_for_restart(standby)
        wait_for_uplinks(standby)
        # The next run of the owner begins with a probe. On a busy machine, it could claim first.
        taken_over = threading.Event()
        gateway.fault = lambda _, path: None if taken_over.is_set() or "probe" not in path else 503
        apply(shutil.rmtree, owner)
        wait_until("the failover", lambda: is_ready(standby))
        taken_over.set()
        self.wait_for_restart(owner)
        self.expect(204, owner, "POST", STREAM, ", and more")
        self.assertEqual(read_all(standby, STREAM), b"kept, and more")

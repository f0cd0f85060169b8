"""`restore --at` and `restore-stream --at`. `SEED=N` repeats the choices of a seeded test."""

import concurrent.futures
import datetime
import os
import random
import re
import threading
import time

from tests.cluster.gateway import DENY
from tests.cluster.nodes import (
    SMALL_FILES,
    USAGE,
    StoreTest,
    catch_up,
    find_owner,
    read_all,
    wait_until,
)
from tests.cluster.workload import AUTH, Writer, ask, now_ms

EPOCH = datetime.datetime.fromtimestamp(0, datetime.timezone.utc)
MILLISECOND = datetime.timedelta(milliseconds=1)
FLAGS = (*AUTH, "--log-file-size", "64KiB", "--replay-max", "128KiB")
CHANGES_A_ROUND = 80
RESTORES = 12
BINARY = {"Content-Type": "application/octet-stream"}


def rfc3339(at_ms):
    return (EPOCH + at_ms * MILLISECOND).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def parse_ms(text):
    return (datetime.datetime.fromisoformat(text.replace("Z", "+00:00")) - EPOCH) // MILLISECOND


def moment():
    """A time after all earlier requests, and before all later ones."""
    time.sleep(0.01)
    at_ms = now_ms()
    time.sleep(0.01)
    return at_ms


class RandomMoments(StoreTest):
    def setUp(self):
        super().setUp()
        self.seed = int(os.environ.get("SEED", random.randrange(1 << 32)))
        print(f"SEED={self.seed}")
        self.random = random.Random(self.seed)
        #: The spans in which a replica may have a gap, and moments at which it may not.
        self.outages, self.quiet_moments = [], []

    def start_writers(self, node):
        self.writers = [Writer(node, bucket, self.seed) for bucket in ("left", "right")]
        self.began_ms = moment()

    def wait_for_changes(self, count, running):
        def made():
            return sum(len(writer.changes) for writer in self.writers)

        goal = made() + count
        wait_until("changes", lambda: made() >= goal or any(it.done() for it in running))

    def write_until(self, node, fault):
        """Calls `fault` while the writers are busy. It gets a function that waits for changes."""
        stopped = threading.Event()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            running = [pool.submit(writer.write, node, stopped) for writer in self.writers]
            try:
                self.wait_for_changes(CHANGES_A_ROUND, running)
                fault(lambda: self.wait_for_changes(CHANGES_A_ROUND // 2, running))
            finally:
                stopped.set()
            for writer in running:
                writer.result()

    def settle(self, node):
        for writer in self.writers:
            writer.settle(node)
        self.quiet_moments.append(moment())

    def check_restores(self, node):
        def write_and_find_segment():
            """Random changes do not always leave something to compact, so this adds log files."""
            ask(node, "PUT", "/v1/stream/filler")
            for _ in range(20):
                ask(node, "POST", "/v1/stream/filler", bytes(60_000), BINARY)
            self.write_until(node, lambda _more: None)
            self.settle(node)
            return ".seg" in self.tool("inspect", "dir", self.url).stdout

        wait_until("compaction", write_and_find_segment)
        changes = [change for writer in self.writers for change in writer.changes[1:]]
        moments = [self.began_ms, *self.quiet_moments]
        for change in self.random.sample(changes, RESTORES):
            anywhere = self.random.randint(self.began_ms, self.quiet_moments[-1])
            edges = [change.sent_ms - 1, change.acknowledged_ms]
            moments.append(self.random.choice([anywhere, *edges]))
        for no, at_ms in enumerate(moments):
            with self.subTest(at=rfc3339(at_ms), seed=self.seed):
                self.check_restore(f"restored-{no}", at_ms)

    def check_restore(self, name, at_ms):
        output = self.headwater("restore", self.url, name, "--at", rfc3339(at_ms))
        if gap := re.search(r"no state between (\S+) and (\S+);", output.stderr):
            before, after = map(parse_ms, gap.groups())
            self.assertEqual(output.returncode, USAGE)
            self.assertTrue(before <= at_ms <= after, output.stderr)
            self.assertNotIn(at_ms, self.quiet_moments, output.stderr)
            overlaps = [before <= end and start <= after for start, end in self.outages]
            self.assertTrue(any(overlaps), output.stderr)
            at_ms = self.random.choice([before, after])
            output = self.headwater("restore", self.url, name, "--at", rfc3339(at_ms))
        self.assertEqual(output.returncode, 0, output.stderr)
        self.tool("go-live", name)
        node = self.serve(name, *AUTH, "--log-file-size", "64KiB")
        for writer in self.writers:
            state, possible = writer.read(node), writer.possible_at(at_ms)
            if state not in [change.state for change in possible]:
                equal = [change for change in writer.changes if change.state == state]
                self.fail(f"at {at_ms}, expected one of {possible}, restored {equal or state}")
        node.kill()

    def test_durable_restores_have_what_was_acknowledged_across_failovers(self):
        small = ("--store-window", "5ms", "--store-cache-size", "1MiB")
        nodes = [self.durable(name, *FLAGS, *small, "--takeover-after", "20s") for name in "ab"]
        owner = find_owner(nodes)
        self.start_writers(owner)
        for fault in self.random.sample(["stop", "kill", "kill and wait"] * 2, 6):
            print(f"{rfc3339(now_ms())}: writes until {fault}")
            end = owner.stop if fault == "stop" else owner.kill
            self.write_until(owner, lambda _more, end=end: end())
            if fault == "kill and wait":
                find_owner([node for node in nodes if node.is_running()])
            owner.start()
            owner = find_owner([node for node in nodes if node.is_running()])
            self.settle(owner)
        self.check_restores(owner)

    def test_replica_restores_have_what_was_acknowledged_across_crashes_and_outages(self):
        gateway = self.gateway()
        times = ("--store-window", "100ms", "--takeover-after", "1s")
        node = self.replicating("0", *FLAGS, *times, gateway=gateway)
        catch_up(node)
        self.start_writers(node)

        def stop(_more):
            self.assertEqual(node.stop(), 0, node.log()[-2000:])

        def kill(_more):
            began.append(now_ms())
            node.kill()

        def outage(more):
            began.append(now_ms())
            failures = node.log().count("log_shipping")
            gateway.fail_with(DENY)
            wait_until("a failed batch", lambda: node.log().count("log_shipping") > failures)
            more()
            gateway.fail_with(None)

        def move(more):
            """`restore` writes audit records, which the replica gets only with the next version."""
            began.append(now_ms())
            stop(more)

        for no, fault in enumerate(self.random.sample([stop, stop, kill, kill, outage, move], 6)):
            began = []
            print(f"{rfc3339(now_ms())}: writes until {fault.__name__}")
            self.write_until(node, fault)
            if fault is move:
                node.data = str(self.folder / f"moved-{no}")
                self.tool("restore", self.url, node.data)
                self.tool("go-live", node.data)
            if not node.is_running():
                node.start()
            catch_up(node)
            self.outages += [(start, now_ms()) for start in began]
            self.settle(node)
            # Only a later change tells the replica that nothing happened until the quiet moment.
            self.assertEqual(ask(node, "PUT", f"/v1/stream/after-{no}").status, 201)
            catch_up(node)
        self.check_restores(node)


class WrongDelete(StoreTest):
    def undo_deletes(self, node):
        snapshot, server = f"/shop/a/snapshot/{3:020}", ("--url", f"http://127.0.0.1:{node.port}")
        self.assertEqual(node.ask("PUT", "/shop").status, 201)
        for path in ["/demo/a", "/demo/b", "/shop/a", "/shop/b"]:
            self.assertEqual(node.ask("PUT", path, b"one").status, 201)
        self.assertEqual(node.ask("PUT", snapshot, b"state").status, 204)
        at = ("--at", rfc3339(moment()))
        for path in ["/demo/b", "/shop/b"]:
            self.assertEqual(node.ask("POST", path, b" two").status, 204)
        for path in ["/demo/a", "/shop/a", "/shop/b", "/shop"]:
            self.assertEqual(node.ask("DELETE", path).status, 204)
        newest = ["inspect", "streams", self.url]
        self.assertEqual(node.ask("PUT", "/demo/last", b"").status, 201)
        wait_until("the deletes", lambda: "demo/last" in self.tool(*newest).stdout)
        self.assertNotIn("shop/", self.tool(*newest).stdout)

        for name in ["demo/a", "shop"]:
            self.tool("restore-stream", self.url, name, *at, *server)
        for path in ["/demo/a", "/shop/a", "/shop/b"]:
            self.assertEqual(read_all(node, path), b"one")
        self.assertEqual(node.ask("GET", snapshot).body, b"state")
        self.assertEqual(read_all(node, "/demo/b"), b"one two")

    def test_a_deleted_stream_and_bucket_return_to_a_running_owner(self):
        self.undo_deletes(self.durable("a"))

    def test_a_deleted_stream_and_bucket_return_to_a_server_with_a_replica(self):
        node = self.replicating("a")
        catch_up(node)
        self.undo_deletes(node)

    def test_a_replica_has_a_stream_that_was_written_and_deleted_within_one_window(self):
        node, data = self.replicating("a", *SMALL_FILES[:4], "--store-window", "2s"), bytes(60_000)
        catch_up(node)
        moments = []
        for _ in range(10):
            self.assertEqual(node.ask("PUT", "/demo/a", data).status, 201)
            self.assertEqual(node.ask("POST", "/demo/a", data).status, 204)
            moments.append(moment())
            self.assertEqual(node.ask("DELETE", "/demo/a").status, 204)
            time.sleep(0.1)
        catch_up(node)
        for at_ms in moments[::4]:
            self.tool("restore", self.url, str(at_ms), "--at", rfc3339(at_ms))
            self.assertEqual(read_all(self.serve(str(at_ms)), "/demo/a"), data * 2)


class Range(StoreTest):
    def test_a_time_outside_the_range_is_refused_with_the_range(self):
        node = self.durable("a")
        wait_until("a range", lambda: self.status()["restorable_from"])
        self.assertEqual(node.ask("PUT", "/demo/a", b"kept").status, 201)
        written_ms, status = moment(), self.status()
        first, last = status["restorable_from"], status["restorable_to"]
        self.assertTrue(parse_ms(first) < written_ms <= parse_ms(last), status)
        for at in [rfc3339(parse_ms(first) - 1), "1h", rfc3339(written_ms + 3_600_000)]:
            for command in [["restore", self.url, "b"], ["restore-stream", self.url, "demo"]]:
                if command[0] == "restore-stream":
                    command += ["--url", f"http://127.0.0.1:{node.port}"]
                self.tool(*command, "--at", at, code=USAGE, says=f"range {first} to ")
        self.assertFalse((self.folder / "b").exists())
        self.tool("restore", self.url, "first", "--at", first)
        self.tool("restore", self.url, "b", "--at", "1ms")
        self.assertEqual(read_all(self.serve("b"), "/demo/a"), b"kept")

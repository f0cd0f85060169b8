"""Starts with a wrong flag, URL or directory, and with a store that fails."""

import concurrent.futures
import contextlib
import shutil

from tests.cluster.gateway import CUT, DENY
from tests.cluster.nodes import (
    GUARD_SECONDS,
    HEARTBEAT,
    UNAVAILABLE,
    USAGE,
    StoreTest,
    catch_up,
    is_ready,
    metric,
    paused,
    read_all,
    wait_for_log,
    wait_until,
)
from tests.support.server import free_port

SERVE = ("serve", "--listen", "127.0.0.1:0", "--data-dir")
SHORT_TIMEOUT = ("--store-timeout", "1s")
FAST_HEARTBEAT = ("--takeover-after", "2s")


def read_despite_timeouts(node, path):
    """A download on a busy machine can exceed `SHORT_TIMEOUT`."""
    answers = []

    def is_answered():
        answers.append(node.ask("GET", path))
        return answers[-1].status != 503

    wait_until("a read in time", is_answered)
    return answers[-1].body


class FailingStore(StoreTest):
    def test_a_first_start_ends_if_the_store_refuses_or_limits_sizes(self):
        refusing, limiting = self.gateway(), self.gateway()
        refusing.fail_with(DENY)
        limiting.body_bytes_max = 1 << 20
        for mode in ["--durable-in", "--replicate"]:
            for gateway, says in [(refusing, "AccessDenied"), (limiting, "413")]:
                self.tool(*SERVE, "a", mode, self.url, code=USAGE, says=says, gateway=gateway)

    def test_a_form_of_read_that_fails_ends_a_first_start_only_on_an_empty_prefix(self):
        gateway = self.gateway()
        gateway.fault = lambda method, path: (
            DENY if method == "GET" and path.endswith("-read-0") else None
        )
        flags = ("--durable-in", self.url)
        self.tool(*SERVE, "a", *flags, code=USAGE, says="AccessDenied", gateway=gateway)
        self.assertEqual(self.durable("a").ask("PUT", "/demo/a", b"kept").status, 201)
        joined = self.durable("b", "--takeover-after", "1h", gateway=gateway)
        wait_for_log(joined, "the object store fails a form of read")
        self.assertEqual(read_all(joined, "/demo/a"), b"kept")

    def test_a_first_start_without_the_store_ends_and_leaves_the_directory_usable(self):
        gateway = self.gateway()
        gateway.fail_with(CUT)
        flags = ("--durable-in", self.url, *SHORT_TIMEOUT)
        self.tool(*SERVE, "a", *flags, code=UNAVAILABLE, says="object store", gateway=gateway)
        self.assertTrue(is_ready(self.serve("a")))

    def test_a_later_start_serves_although_deletes_are_denied(self):
        gateway = self.gateway()
        node = self.durable("a", gateway=gateway)
        self.assertEqual(node.ask("PUT", "/demo/a", b"kept").status, 201)
        node.kill()
        gateway.fault = lambda method, _path: DENY if method == "DELETE" else None
        node.start()
        self.assertEqual(read_all(node, "/demo/a"), b"kept")

    def test_a_later_start_waits_while_the_store_fails_or_refuses(self):
        gateway = self.gateway()
        node = self.durable("a", gateway=gateway, port=free_port())
        self.assertEqual(node.ask("PUT", "/demo/a", b"kept").status, 201)
        self.assertEqual(node.stop(), 0)
        gateway.fail_with(DENY)
        node.flags += SHORT_TIMEOUT

        def warnings():
            return node.log().count("the object store is unavailable")

        with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
            stack.callback(gateway.fail_with, None)
            started = pool.submit(node.start)
            for fault in [DENY, CUT]:
                gateway.fail_with(fault)
                goal = warnings() + 2
                wait_until("warnings", lambda goal=goal: warnings() >= goal)
                self.assertFalse(is_ready(node))
        started.result()
        wait_until("the start", lambda: is_ready(node))
        self.assertEqual(read_despite_timeouts(node, "/demo/a"), b"kept")

    def test_a_stop_with_an_incomplete_replica_fails_and_the_next_run_completes_it(self):
        gateway = self.gateway()
        node = self.replicating("a", "--store-timeout", "3s", gateway=gateway)
        catch_up(node)
        gateway.fail_with(503)
        self.assertEqual(node.ask("PUT", "/demo/a", b"kept").status, 201)
        self.assertEqual(node.stop(), UNAVAILABLE)
        self.assertIn("the object store is incomplete", node.log())
        self.assertEqual(self.replicating("a").stop(), 0)
        self.assertEqual(self.restored(self.url, "b"), b"kept")


class WrongFlags(StoreTest):
    def test_a_cache_is_refused_without_its_flag_and_with_another_store(self):
        owner, standby = (self.durable(name, "--takeover-after", "1h") for name in "ab")
        self.assertEqual(owner.ask("PUT", "/demo/a", b"kept").status, 201)
        other = self.serve("other", "--replicate", self.url + "-other")
        self.assertEqual([node.stop() for node in (standby, owner, other)], [0, 0, 0])
        for name in "ab":
            for flags, says in [
                ((), "--durable-in"),
                (("--durable-in", self.url + "-empty"), "is empty"),
                (("--durable-in", self.url + "-other"), "has other data"),
            ]:
                self.tool(*SERVE, name, *flags, code=USAGE, says=says)
        standby.start()
        self.assertEqual(read_all(standby, "/demo/a"), b"kept")

    def test_a_replica_continues_after_paused_runs_without_its_flag_and_with_another_url(self):
        node = self.replicating("a")
        self.assertEqual(node.ask("PUT", "/demo/a", b"").status, 201)
        self.assertEqual(node.stop(), 0)
        for flags, warning in [
            (("--paused",), "started with --paused"),
            (("--replicate", self.url + "-other"), "has replicated to another URL"),
        ]:
            node = self.serve("a", *flags)
            wait_for_log(node, warning)
            self.assertEqual(node.ask("POST", "/demo/a", b"x").status, 204)
            self.assertEqual(node.stop(), 0)
        self.assertEqual(self.replicating("a").stop(), 0)
        self.assertEqual(self.restored(self.url, "b"), b"xx")

    def test_a_directory_starts_without_its_replica_only_once_that_is_given_up(self):
        node = self.replicating("a")
        self.assertEqual(node.ask("PUT", "/demo/a", b"kept").status, 201)
        self.assertEqual(node.stop(), 0)
        self.tool(*SERVE, "a", code=USAGE, says=f"start with --replicate {self.url}, or give")
        self.tool("config", "check", "--data-dir", "a", code=USAGE, says="STORE_POSITION")
        (self.folder / "a/STORE_POSITION").unlink()
        self.assertEqual(read_all(self.serve("a"), "/demo/a"), b"kept")

    def test_a_restored_directory_uploads_nothing_until_it_is_live(self):
        node = self.replicating("a")
        self.assertEqual(node.ask("PUT", "/demo/a", b"one;", {"Stream-TTL": "9999"}).status, 201)
        self.assertEqual(node.stop(), 0)
        self.tool("restore", self.url, "b")
        before = self.tool("verify", self.url, "--json").stdout
        self.tool(*SERVE, "b", "--replicate", self.url, code=USAGE, says="headwater go-live b")
        node = self.serve("b", "--replicate", self.url, "--paused")
        self.assertEqual(node.ask("POST", "/demo/a", b"two;").status, 204)
        self.tool("purge", "--url", node.url, code=1, says="the replica keeps the data")
        self.assertEqual(node.stop(), 0)
        self.assertEqual(self.tool("verify", self.url, "--json").stdout, before)

        self.tool("go-live", "b")
        node = self.replicating("b")
        catch_up(node)
        self.assertEqual(node.stop(), 0)
        self.tool("restore", self.url, "c")
        self.assertEqual(read_all(self.serve("c", "--paused"), "/demo/a"), b"one;two;")


class SecondWriter(StoreTest):
    def original(self, *flags, gateway=None):
        node = self.replicating("a", *flags, gateway=gateway)
        self.assertEqual(node.ask("PUT", "/demo/a", b"one;").status, 201)
        catch_up(node)
        return node

    def gateway_with_a_new_heartbeat(self, of_writer):
        """Its second read of the heartbeat waits for a newer one.

        A start watches the writer for only 3 s, which is shorter than its heartbeat interval.
        """
        writes_at_reads = []

        def writes():
            paths = [path for method, path, _ in of_writer.requests if method == "PUT"]
            return len(list(filter(HEARTBEAT.search, paths)))

        def hold_read(method, path):
            if method != "GET" or not HEARTBEAT.search(path):
                return
            writes_at_reads.append(writes())
            if len(writes_at_reads) > 1:
                # A write is stored when the next one begins.
                wait_until("a heartbeat", lambda: writes() >= writes_at_reads[1] + 2)

        gateway = self.gateway()
        gateway.fault = hold_read
        return gateway

    def is_start_refused(self, name, of_writer):
        """If its first reads of the store take 3 s, a start leaves the check for later."""
        gateway = self.gateway_with_a_new_heartbeat(of_writer)
        node = self.replicating(name, gateway=gateway, wait=False)
        if node.process.stdout.readline():
            node.kill()
            return False
        self.assertEqual(node.process.wait(GUARD_SECONDS), USAGE, node.log())
        self.assertIn("is replicating", node.log())
        return True

    def test_a_restored_or_copied_directory_leaves_the_replica_to_the_running_original(self):
        of_original = self.gateway()
        # Late heartbeats must not make it look dead.
        original = self.original("--takeover-after", "20s", gateway=of_original)
        self.tool("restore", self.url, "restored")
        with paused(original):
            shutil.copytree(original.data, self.folder / "copied")
        wait_until("a refused start", lambda: self.is_start_refused("restored", of_original))

        # This one cannot find it out at its start.
        gateway = self.gateway()
        gateway.fail_with(CUT)
        copy = self.replicating("copied", *SHORT_TIMEOUT, gateway=gateway)
        self.assertEqual(copy.ask("POST", "/demo/a", b"wrong;").status, 204)
        gateway.fail_with(None)
        wait_until("the refusal", lambda: "replication has stopped" in copy.log())
        self.assertGreater(metric(copy, "headwater_replication_lag_bytes"), 0)

        self.assertEqual(original.ask("POST", "/demo/a", b"two;").status, 204)
        self.assertEqual(original.stop(), 0)
        self.assertEqual(self.restored(self.url, "b"), b"one;two;")

    def test_after_a_crash_only_a_directory_with_the_newest_state_continues(self):
        original = self.original(*FAST_HEARTBEAT)
        self.tool("restore", self.url, "outdated")
        self.assertEqual(original.ask("POST", "/demo/a", b"two;").status, 204)
        catch_up(original)
        original.kill()
        self.tool(*SERVE, "outdated", "--replicate", self.url, code=USAGE, says="not continue")

        self.tool("restore", self.url, "newest")
        node = self.replicating("newest")
        self.assertEqual(node.ask("POST", "/demo/a", b"three;").status, 204)
        catch_up(node)
        self.assertIn("checking that the last server of the replica has ended", node.log())
        self.assertEqual(self.restored(self.url, "b"), b"one;two;three;")

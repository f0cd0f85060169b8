"""`--durable-in`: what one owner promises, even with a store that fails."""

import concurrent.futures
import contextlib
import json
import random
import shutil
import subprocess
import threading
import time

from tests.cluster.gateway import CUT, IGNORE_CONDITION, LOSE_RESPONSE
from tests.cluster.nodes import (
    GUARD_SECONDS,
    REACHABLE_TIMEOUT,
    is_ready,
    metric,
    paused,
    read_all,
    readiness,
    wait_until,
)
from tests.cluster.uplinks import ClusterTest

BINARY_TYPE = {"Content-Type": "application/octet-stream"}


def produce(node, seq):
    producer = {"Producer-Id": "p", "Producer-Epoch": "0", "Producer-Seq": str(seq)}
    return node.ask("POST", "/demo/a", f"{seq};".encode(), producer)


def produced(count):
    return "".join(f"{seq};" for seq in range(count)).encode()


class Durable(ClusterTest):
    def test_a_failing_store_and_a_lost_disk_cost_no_data(self):
        gateway, fast = self.gateway(), ("--takeover-after", "1s")
        first = self.durable("a", "--store-window", "1ms", *fast, gateway=gateway)
        faults = random.Random(1)
        gateway.fault = lambda *_: faults.choice([500, 503, CUT, LOSE_RESPONSE, *[None] * 10])
        self.assertEqual(first.ask("PUT", "/demo/a", b"").status, 201)
        for seq in range(40):
            self.assertEqual(produce(first, seq).status, 200)
        self.assertEqual(first.ask("PUT", f"/demo/a/snapshot/{2:020}", b"state").status, 204)
        self.assertGreater(metric(first, "headwater_store_failures_total"), 0)
        first.kill()
        shutil.rmtree(first.data)

        second = self.durable("a", *fast, gateway=gateway)
        wait_until("the failover", lambda: is_ready(second))
        self.assertEqual([produce(second, seq).status for seq in (39, 40)], [204, 200])
        self.assertEqual(read_all(second, "/demo/a"), produced(41))
        self.assertEqual(second.ask("GET", f"/demo/a/snapshot/{2:020}").body, b"state")

    def test_without_its_store_the_owner_acknowledges_and_shows_nothing(self):
        gateway = self.gateway()
        waits = ["--long-poll-timeout", "10m", "--sse-max-duration", "10m"]
        node = self.durable("a", *REACHABLE_TIMEOUT, *waits, gateway=gateway)
        for path in ["/demo/a", "/demo/idle"]:
            self.assertEqual(node.ask("PUT", path, b"").status, 201)

        gateway.fault = lambda method, _path: 503 if method == "PUT" else None
        for seq, effect in enumerate(["unknown", "not-applied"]):
            answer = produce(node, seq)
            problem = json.loads(answer.body)
            self.assertEqual((answer.status, problem["effect"]), (503, effect))
            self.assertEqual(problem["limit_name"], "store-timeout")
        self.assertEqual(node.ask("GET", "/demo/idle").status, 200)

        live = ["/demo/idle?offset=now&live=long-poll", "/demo/idle?offset=now&live=sse"]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            paths = [*live, "/-/changes/demo?stream=idle&live=sse"]
            readers = [pool.submit(node.ask, "GET", path) for path in paths]
            wait_until("readers", lambda: metric(node, 'headwater_live_readers{kind="sse"}') == 2)
            gateway.fail_with(CUT)
            self.assertEqual([reader.result().status for reader in readers], [503, 200, 200])
        self.assertEqual(node.ask("HEAD", "/demo/idle").status, 503)
        self.assertEqual(readiness(node)["status"], "store_unavailable")
        self.assertEqual(metric(node, "headwater_cluster_owner"), 0)

        gateway.fail_with(None)
        wait_until("the store is back", lambda: is_ready(node))
        self.assertEqual([produce(node, seq).status for seq in (0, 1)], [204, 200])
        self.assertEqual(read_all(node, "/demo/a"), produced(2))

    def test_a_write_does_not_wait_for_earlier_ones_before_it_is_queued(self):
        gateway = self.gateway()
        node = self.durable("a", "--store-timeout", "1h", gateway=gateway)
        gateway.fault = lambda method, _path: 503 if method == "PUT" else None
        with concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as stack:
            stack.callback(gateway.fail_with, None)
            pool.submit(node.ask, "PUT", "/demo/a", b"")
            wait_until("the create is queued", lambda: metric(node, "headwater_streams") == 1)
            batch = stack.enter_context(contextlib.closing(node.connect()))
            head = {"Content-Type": "text/plain", "Content-Length": 5, "Expect": "100-continue"}
            batch.request("POST", "/demo/a/append-batch", None, head)
            self.assertIn(b" 100 ", batch.sock.recv(99))

    def test_large_appends_that_wait_share_a_put(self):
        gateway, released = self.gateway(), threading.Event()
        self.addCleanup(released.set)
        node = self.durable("a", "--store-timeout", "1h", gateway=gateway)
        gateway.fault = lambda _method, path: ("/log/" in path and not released.wait()) or None
        bodies = {f"/demo/{no}": random.randbytes(300_000 if no % 4 else 9) for no in range(12)}
        gateway.requests.clear()
        with concurrent.futures.ThreadPoolExecutor(len(bodies)) as pool:
            puts = [pool.submit(node.ask, "PUT", *it, BINARY_TYPE) for it in bodies.items()]
            wait_until("all are queued", lambda: metric(node, "headwater_streams") == len(bodies))
            released.set()
            self.assertEqual({put.result().status for put in puts}, {201})
        written = {path for method, path, _ in gateway.requests if method == "PUT"}
        commits = [path for path in written if "/log/" in path]
        self.assertLessEqual(len(commits), 2)
        self.assertEqual({path: read_all(node, path) for path in bodies}, bodies)
        node.restart()
        self.assertEqual({path: read_all(node, path) for path in bodies}, bodies)

    def test_a_key_loses_its_rights_though_the_delete_has_timed_out(self):
        gateway, root_key = self.gateway(), "k" * 32
        flags = ("--auth", "--root-key", root_key, *REACHABLE_TIMEOUT)
        node = self.durable("a", *flags, gateway=gateway)
        root = {"Authorization": f"Bearer {root_key}", "Content-Type": "application/json"}
        revoked, orphaned = (
            json.loads(node.ask("POST", "/-/keys", json.dumps({"scopes": [scope]}), root).body)
            for scope in ["*:read", "demo:read"]
        )
        gateway.fault = lambda method, _path: 503 if method == "PUT" else None
        with concurrent.futures.ThreadPoolExecutor() as pool:
            paths = [f"/-/keys/{revoked['key_id']}", "/demo"]
            deletes = pool.map(lambda path: node.ask("DELETE", path, None, root).status, paths)
            self.assertEqual(list(deletes), [503, 503])
        gateway.fail_with(None)
        wait_until("the store is back", lambda: is_ready(node))
        self.assertEqual(node.ask("PUT", "/demo", None, root).status, 201)
        for key, status in [(revoked, 401), (orphaned, 403)]:
            bearer = {"Authorization": f"Bearer {key['token']}"}
            self.assertEqual(node.ask("GET", "/demo/a", None, bearer).status, status)

    def test_a_copy_of_the_directory_fences_the_original_only_with_its_url(self):
        original = self.durable("a")
        self.assertEqual(original.ask("PUT", "/demo/a", b"kept").status, 201)
        with paused(original):
            for name in ["clone", "copy"]:
                shutil.copytree(original.data, self.folder / name)
        clone = self.durable("clone", "--takeover-after", "1h")
        self.assertEqual(readiness(clone)["status"], "standby")
        self.assertEqual(clone.stop(), 0)
        url = f"http://127.0.0.1:{original.port}"
        copy = self.durable("copy", "--takeover-after", "1h", "--advertise-url", url)
        self.assertTrue(is_ready(copy))
        self.assertEqual(read_all(copy, "/demo/a"), b"kept")
        self.assertIn("listening on", original.process.stdout.readline())
        self.assertIn("fenced", original.log())
        self.assertEqual(readiness(original)["status"], "standby")
        self.assertEqual(original.stop(), 0)

        local = self.headwater("serve", "--listen", "127.0.0.1:0", "--data-dir", "a")
        self.assertEqual(local.returncode, 2)
        self.assertIn("--durable-in", local.stderr)

    def test_the_data_may_be_larger_than_the_cache(self):
        gateway = self.gateway()
        small = ["--store-cache-size", "3MiB", "--log-file-size", "2MiB"]
        node = self.durable("a", *small, gateway=gateway)
        data, snapshot = random.randbytes(12 << 20), random.randbytes(5 << 20)
        self.assertEqual(node.ask("PUT", "/demo/a", b"", BINARY_TYPE).status, 201)
        for at in range(0, len(data), 1 << 20):
            answer = node.ask("POST", "/demo/a", data[at : at + (1 << 20)], BINARY_TYPE)
            self.assertEqual(answer.status, 204)
        at_end = f"/demo/a/snapshot/{len(data):020}"
        self.assertEqual(node.ask("PUT", at_end, snapshot, BINARY_TYPE).status, 204)
        self.assertEqual(node.stop(), 0)

        node.start()
        gateway.requests.clear()
        self.assertEqual(read_all(node, "/demo/a"), data)
        self.assertEqual(node.ask("GET", at_end).body, snapshot)
        downloads = [(path, headers) for verb, path, headers in gateway.requests if verb == "GET"]
        ranges = [headers["Range"] for path, headers in downloads if "/file/" in path]
        self.assertTrue(ranges and all(ranges), ranges)

        def bytes_on_disk():
            with paused(node):
                return sum(file.stat().st_size for file in (self.folder / "a").rglob("*"))

        # The segments of a compaction stay on the disk until their upload.
        wait_until("less than half of the data on disk", lambda: bytes_on_disk() < 6 << 20)

    def test_reads_that_wait_for_downloads_delay_no_others(self):
        gateway, waiting, released = self.gateway(), threading.Event(), threading.Event()
        self.addCleanup(released.set)
        # Each cold reader would take a thread, and 384 KiB of the memory for answers.
        flags = ["--store-timeout", "1h", "--max-answer-memory", "64MiB", "--store-cache-size", "0"]
        node = self.durable("a", *flags, "--log-file-size", "64KiB", gateway=gateway)
        data = random.randbytes(100_000)
        for path in ["/demo/cold", "/demo/other"]:
            self.assertEqual(node.ask("PUT", path, data * 20, BINARY_TYPE).status, 201)
        self.evict(node, 2 * 20 * len(data))
        self.assertEqual(node.ask("PUT", "/demo/hot", b"1", BINARY_TYPE).status, 201)
        self.assertEqual(node.ask("POST", "/demo/hot", data, BINARY_TYPE).status, 204)

        def hold_downloads(method, path):
            if method == "GET" and ("/file/" in path or "/segment/" in path):
                waiting.set()
                released.wait(GUARD_SECONDS)

        gateway.fault = hold_downloads
        with contextlib.ExitStack() as stack:
            for _ in range(600):
                reader = stack.enter_context(contextlib.closing(node.connect()))
                reader.request("GET", "/demo/cold")
            self.assertTrue(waiting.wait(GUARD_SECONDS))
            wait_until("readers", lambda: metric(node, "headwater_connections") > 600)
            self.assertEqual(node.ask("GET", f"/demo/hot?offset={1:020}").body, data)
            self.assertEqual(node.ask("PUT", f"/demo/hot/snapshot/{1:020}", b"state").status, 204)
            both = json.dumps({"streams": {"cold": "-1", "hot": "-1"}}).encode()
            cold, hot = json.loads(node.ask("POST", "/-/read/demo", both).body)["streams"]
            self.assertEqual((cold["up_to_date"], int(cold["next_offset"])), (False, 0))
            self.assertEqual(len(hot["messages"]), 2)

    def test_a_small_disk_refuses_writes_only_while_it_is_full(self):
        disk, piece = self.folder / "disk", random.randbytes(1 << 18)
        disk.mkdir()
        if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8M", "tmpfs", disk]).returncode:
            self.skipTest("needs root to mount a disk")
        self.addCleanup(subprocess.run, ["umount", "--lazy", disk])
        node = self.durable("disk/a", "--store-window", "0", log=self.folder / "log")
        self.assertEqual(node.ask("PUT", "/demo/a", b"", BINARY_TYPE).status, 201)
        statuses = []

        def append():
            statuses.append(node.ask("POST", "/demo/a", piece, BINARY_TYPE).status)
            return statuses[-1]

        def fill_and_append():
            with contextlib.suppress(OSError), open(disk / "other", "ab", buffering=0) as other:
                other.write(bytes(8 << 20))
            return append()

        for _ in range(64):
            wait_until("space", lambda: append() == 204)
        wait_until("no space", lambda: fill_and_append() == 507)
        self.assertEqual(read_all(node, "/demo/a"), piece * statuses.count(204))
        (disk / "other").unlink()
        wait_until("space", lambda: append() == 204)
        self.assertEqual(set(statuses), {204, 507})

    def test_a_read_that_outlasts_the_ttl_does_not_succeed(self):
        gateway, committing = self.gateway(), threading.Event()
        node = self.durable("a", "--store-timeout", "1h", gateway=gateway)

        def delay_commits(method, path):
            if method == "PUT" and "/log/" in path:
                committing.set()
                time.sleep(1.1)

        gateway.fault = delay_commits
        with concurrent.futures.ThreadPoolExecutor() as pool:
            pool.submit(node.ask, "PUT", "/demo/a", b"short-lived", {"Stream-TTL": "1"})
            self.assertTrue(committing.wait(GUARD_SECONDS))
            paths = ["/demo/a", "/demo/a/bootstrap", "/demo/a?offset=-1&live=sse"]
            statuses = pool.map(lambda path: node.ask("GET", path).status, paths)
            self.assertEqual(list(statuses), [404] * 3)

    def test_failing_uploads_do_not_prevent_the_hand_over(self):
        gateway = self.gateway()
        node = self.durable("a", "--store-timeout", "1h", gateway=gateway)
        self.assertEqual(node.ask("PUT", "/demo/a", b"kept").status, 201)
        gateway.fault = lambda _method, path: 503 if "/file/" in path else None
        self.assertEqual(node.stop(), 0)
        self.assertEqual(read_all(self.durable("b", "--takeover-after", "1h"), "/demo/a"), b"kept")

    def test_a_start_refuses_what_would_lose_data(self):
        serve = ["serve", "--listen", "127.0.0.1:0", "--data-dir", "a", "--durable-in"]
        gateway = self.gateway()
        gateway.fail_with(IGNORE_CONDITION)
        refusals = {
            "put-if-absent": self.headwater(*serve, self.url, gateway=gateway),
            "oss://": self.headwater(*serve, "oss://bucket/prefix"),
            "NoSuchBucket": self.headwater(*serve, "s3://no-such-bucket"),
            "existing data is required": self.headwater(*serve, self.url, "--must-exist"),
        }
        self.serve("a").stop()
        refusals["has data of its own"] = self.headwater(*serve, self.url)
        for reason, refusal in refusals.items():
            self.assertEqual(refusal.returncode, 2, refusal.stderr)
            self.assertIn(reason, refusal.stderr)

"""`restore`, `verify`, `inspect`, `backup`, `restore-stream` and `cluster status` with a URL."""

import concurrent.futures
import json
import random
import re
import threading
import time

from tests.cluster.gateway import CUT
from tests.cluster.nodes import (
    DAMAGED,
    EXCEPT_DAMAGED,
    GUARD_SECONDS,
    ROOT,
    SMALL_FILES,
    UNAVAILABLE,
    USAGE,
    StoreTest,
    fields,
    is_ready,
    read_all,
    wait_until,
)

SNAPSHOT = f"/demo/a/snapshot/{0:020}"


def noise(length):
    return random.Random(length).randbytes(length)


def fail(gateway, keys, fault):
    gateway.fault = lambda _method, path: fault if keys in path else None


class ToolsTest(StoreTest):
    def gateway(self, damaged=None):
        """Flips a bit in objects whose key has the text `damaged`. The fault 404 hides objects."""
        gateway = super().gateway()

        class Handler(gateway.RequestHandlerClass):
            def respond(self, status, headers, body):
                body = bytearray(body)
                if status == 404 and not body:
                    body = b"<Error><Code>NoSuchKey</Code></Error>"
                elif status == 200 and damaged and damaged in self.path:
                    body[len(body) // 2] ^= 1
                super().respond(status, headers, body)

        gateway.RequestHandlerClass = Handler
        return gateway

    def fill(self, node, snapshot=b"state"):
        """Creates `demo/a` with several log files of data, and returns the data."""
        self.assertEqual(node.ask("PUT", "/demo/a", b"").status, 201)
        self.assertEqual(node.ask("PUT", SNAPSHOT, snapshot).status, 204)
        return self.append(node, *map(noise, range(20_000, 20_010)))

    def append(self, node, *messages):
        for message in messages:
            self.assertEqual(node.ask("POST", "/demo/a", message).status, 204)
        return b"".join(messages)

    def stopped_replica(self, snapshot=b"state"):
        node = self.replicating("a", *SMALL_FILES)
        data = self.fill(node, snapshot)
        manifest = ["inspect", "manifest", self.url]
        wait_until("a checkpoint", lambda: "shard" in self.headwater(*manifest).stdout)
        self.assertEqual(node.stop(), 0)
        return data

    def assert_not_whole(self, name):
        self.assertTrue(
            (self.folder / name / "RESTORING").exists() or not (self.folder / name).exists()
        )


class Restore(ToolsTest):
    def test_a_restored_directory_continues_its_replica(self):
        snapshot = noise(9_000_000)
        data = self.stopped_replica(snapshot)
        self.tool("restore", self.url, "b")
        self.assertEqual(fields(self.tool("verify", "b", "--json"))["findings"], 0)
        manifests = [self.tool("inspect", "manifest", it).stdout for it in (self.url, "b/MANIFEST")]
        self.assertNotEqual(*[re.search(r"directory_id=\w+", it)[0] for it in manifests])
        self.tool("restore", self.url, "b", code=USAGE, says="not empty")

        node = self.replicating("b")
        self.assertEqual(node.ask("GET", SNAPSHOT).body, snapshot)
        data += self.append(node, b"more")
        self.assertEqual(node.stop(), 0)
        self.assertEqual(self.restored(self.url, "c"), data)

    def test_a_restore_beside_a_writing_owner_has_what_was_acknowledged(self):
        node = self.durable("a", *SMALL_FILES)
        written, done = [self.fill(node)], threading.Event()

        def write():
            while not done.wait(0.01):
                written.append(self.append(node, noise(5_000 + len(written))))

        with concurrent.futures.ThreadPoolExecutor() as pool:
            writer = pool.submit(write)
            try:
                copies = [(b"".join(written), self.restored(self.url, name)) for name in "bcd"]
            finally:
                done.set()
            writer.result()
        for before, copy in copies:
            self.assertTrue(copy.startswith(before) and b"".join(written).startswith(copy))

    def test_keys_are_listed_or_left_out(self):
        key = fields(self.tool("key", "create", "--data-dir", "a", "--scope", "*:read", "--json"))
        self.assertEqual(self.replicating("a").stop(), 0)
        self.tool("restore", self.url, "b", says=f"key {key['key_id']} was restored")
        without = fields(self.tool("restore", self.url, "c", "--without-keys", "--json"))
        self.assertEqual(without["keys_left_out"], [key["key_id"]])

    def test_blobs_are_downloaded_once_and_side_by_side(self):
        node, gateway, count = self.replicating("a"), self.gateway(), 20
        for number in range(count):
            node.ask("PUT", f"/demo/{number}", b"")
            self.assertEqual(node.ask("PUT", f"/demo/{number}/snapshot/{0:020}", b"s").status, 204)
        self.assertEqual(node.stop(), 0)
        asked, all_asked = set(), threading.Event()

        def wait_for_all(_method, path):
            if "/blob/" in path:
                asked.add(path)
                if len(asked) == count:
                    all_asked.set()
                all_asked.wait(GUARD_SECONDS)

        gateway.fault = wait_for_all
        self.tool("backup", self.url, "backup", gateway=gateway)
        self.assertEqual(len(asked), count)
        asked.clear()
        again = fields(self.tool("backup", self.url, "backup", "--json", gateway=gateway))
        self.assertEqual((again["copied_files"], asked), (0, set()))


class Reading(ToolsTest):
    def test_the_documented_commands_only_read_the_store(self):
        node, gateway = self.durable("a", *SMALL_FILES), self.gateway()
        data, other = self.fill(node), self.serve("other")
        page = (ROOT / "docs/recovery.md").read_text().replace("$STORE", "URL")
        commands = re.findall(r"(?:`|^)headwater (.* URL.*?)(?:`|$)", page, re.M)
        self.assertEqual(len(commands), 8)
        for no, command in enumerate(commands):
            command = command.replace("URL", self.url).replace("NAME", "demo")
            command = command.replace("DIR", f"dir{no}").replace("--at 1h", "--at 1ms")
            if command.startswith("restore-stream"):
                command += f" --url http://127.0.0.1:{other.port}"
            self.tool(*command.split(), gateway=gateway)
        self.assertEqual({method for method, _, _ in gateway.requests}, {"GET"})

        self.assertEqual([read_all(other, it) for it in ("/demo/a", "/earlier/a")], [data] * 2)
        self.assertEqual(other.ask("GET", SNAPSHOT).body, b"state")
        (stream,) = json.loads((self.folder / "SAVED/index.json").read_text())
        self.assertEqual((self.folder / "SAVED" / stream["file"]).read_bytes(), data)
        self.assertEqual((self.folder / "SAVED" / stream["snapshot"]["file"]).read_text(), "state")

    def test_inspect_shows_streams_and_single_files(self):
        data = self.stopped_replica()
        stream = fields(self.tool("inspect", "streams", self.url, "--json"))
        self.assertEqual((stream["stream"], stream["next_offset"]), ("demo/a", len(data)))
        log = re.search(r"path=(log/\S+)", self.tool("inspect", "dir", self.url).stdout)[1]
        self.tool("inspect", "log", f"{self.url}/{log}", says="frame")
        self.tool("inspect", "log", f"{self.url}/log/{99:010}.log", code=USAGE, says="no such file")

    def test_a_repeated_backup_is_right_after_failovers(self):
        node = self.durable("a", *SMALL_FILES)
        data = self.fill(node)
        for number in range(3):
            data += self.append(node, b"%d" % number)
            saved = fields(self.tool("backup", self.url, "backup", "--json"))
            self.assertEqual(saved["copied_files"] < saved["files"], number > 0)
            self.assertEqual(self.restored("backup", f"copy{number}"), data)
            if number < 2:
                node.restart()
                wait_until("the failover", lambda: is_ready(node))


class Faults(ToolsTest):
    def test_damaged_and_missing_objects_are_named_and_leave_nothing_whole(self):
        data = self.stopped_replica()
        for keys in ["/body/", "/checkpoint/", "/file/", "/blob/"]:
            flipping, missing = self.gateway(keys), self.gateway()
            fail(missing, keys, 404)
            for gateway in [flipping, missing]:
                expected = {"code": DAMAGED, "says": keys[1:], "gateway": gateway}
                self.tool("verify", self.url, **expected)
                self.tool("backup", self.url, "backup", **expected)
                self.tool("restore", self.url, "b", **expected)
                self.assert_not_whole("b")
                self.assertFalse((self.folder / "backup/BACKUP").exists())
        self.tool("backup", self.url, "c", "--except-damaged", code=EXCEPT_DAMAGED, gateway=missing)
        self.assertEqual(self.restored(self.url, "b"), data)

    def test_a_damaged_or_missing_slot_does_not_shorten_the_log(self):
        node, flipping, missing = self.durable("a"), self.gateway("/log/"), self.gateway()
        self.fill(node)
        node.kill()
        missing.fault = lambda _method, path: 404 if re.search(r"/log/.*/0+3$", path) else None
        for gateway in [flipping, missing]:
            self.tool("restore", self.url, "b", code=DAMAGED, says="log/", gateway=gateway)
            self.assert_not_whole("b")

    def test_the_heartbeat_shows_that_the_last_slots_are_missing(self):
        node, gateway = self.durable("a", "--takeover-after", "1s"), self.gateway()
        self.fill(node)
        filled_at_ms = time.time() * 1000
        wait_until("a heartbeat", lambda: (self.status()["heartbeat_at_ms"] or 0) > filled_at_ms)
        node.kill()

        class Unlisted(gateway.RequestHandlerClass):
            def respond(self, status, headers, body):
                listed = rb"(?s)<(Contents|Blob)>.*?</\1>"
                super().respond(status, headers, re.sub(listed, b"", body))

        gateway.RequestHandlerClass = Unlisted
        self.tool("verify", self.url, gateway=gateway)
        fail(gateway, "/log/", 404)
        self.tool("restore", self.url, "b", code=DAMAGED, says="slots are missing", gateway=gateway)

    def test_an_export_saves_the_data_around_a_damaged_page(self):
        node = self.replicating("a", "--log-file-size", "1MiB")
        data = self.fill(node) + self.append(node, *map(noise, range(30_000, 30_040)))
        self.assertEqual(node.stop(), 0)
        gateway = self.gateway(f"/file/{1:010}-{1:010}/")
        self.tool("inspect", "export", self.url, "b", code=DAMAGED, says="demo/a", gateway=gateway)
        (stream,) = json.loads((self.folder / "b/index.json").read_text())
        ((start, end),) = stream["gaps"]
        self.assertLess(end - start, 100_000)
        saved = (self.folder / "b" / stream["file"]).read_bytes()
        self.assertEqual(saved, data[:start] + data[end:])

    def test_damage_from_before_the_upload_fails_the_stop_and_the_restore(self):
        node = self.serve("a")
        self.fill(node)
        self.assertEqual(node.stop(), 0)
        (blob,) = (self.folder / "a/blob").iterdir()
        blob.write_bytes(blob.read_bytes().replace(b"state", b"stale"))
        node = self.replicating("a")
        self.assertEqual(node.stop(), UNAVAILABLE)
        self.assertIn(blob.name, node.log())
        self.assertIn(self.headwater("restore", self.url, "b").returncode, (USAGE, DAMAGED))
        self.assert_not_whole("b")

    def test_a_store_that_is_away_or_refuses_is_not_damaged(self):
        self.stopped_replica()
        gateway, other = self.gateway(), self.serve("other")
        for keys, fault in [("/", CUT), ("/checkpoint/", 500), ("/file/", 403), ("/blob/", 503)]:
            fail(gateway, keys, fault)
            for command in [
                ["verify", self.url],
                ["inspect", "export", self.url, f"saved-{fault}"],
                ["backup", self.url, "backup", "--except-damaged"],
                ["restore", self.url, "b"],
                ["restore-stream", self.url, "demo", "--url", f"http://127.0.0.1:{other.port}"],
            ]:
                command += ["--store-timeout", "20ms"]
                output = self.tool(*command, code=UNAVAILABLE, says="object store", gateway=gateway)
                self.assertNotIn("damage", output.stdout + output.stderr)
            self.assert_not_whole("b")

    def test_objects_that_the_owner_deletes_meanwhile_are_not_damaged(self):
        node, gateway = self.durable("a", *SMALL_FILES), self.gateway()
        tail = len(self.fill(node))

        def verify(keys, replace, **expected):
            """At the first read of `keys`, the owner replaces the object, and it is gone."""
            lock, gone = threading.Lock(), []

            def fault(_method, path):
                with lock:
                    if keys in path and not gone:
                        gone.append(path)
                        replace()
                return 404 if path in gone else None

            gateway.fault = fault
            self.tool("verify", self.url, "--store-timeout", "2m", gateway=gateway, **expected)
            self.assertTrue(gone)

        def replace_body():
            before = self.status()["manifest_version"]
            self.append(node, noise(60_000), noise(60_000))
            wait_until("a version", lambda: self.status()["manifest_version"] > before)

        def replace_snapshot():
            node.ask("PUT", f"/demo/a/snapshot/{tail:020}", b"newer")

        def free_the_first_log_file():
            node.ask("DELETE", "/demo/a")
            self.assertEqual(node.ask("POST", "/-/purge").status, 202)
            first = ["inspect", "log", f"{self.url}/log/{1:010}.log"]
            wait_until("the removal", lambda: self.headwater(*first).returncode == USAGE)

        outdated = {"code": UNAVAILABLE, "says": "--store-delete-after"}
        verify("/body/", replace_body)
        verify("/blob/", replace_snapshot, **outdated)
        verify(f"/file/{1:010}-{1:010}/", free_the_first_log_file, **outdated)


class Refusals(ToolsTest):
    def test_wrong_urls_create_no_folder(self):
        for command, says in [
            ("verify oss://b/p", "oss:// is not supported"),
            ("restore oss://b/p out", "oss:// is not supported"),
            ("backup --data-dir oss://b/p out", "oss:// is not supported"),
            ("inspect log oss://b/log/1.log", "oss:// is not supported"),
            ("cluster status oss://b/p", "oss:// is not supported"),
            ("backup s3://b/p", "local directory, not s3://"),
            ("restore URL oss://b/p", "local directory, not oss://"),
            ("inspect export URL az://b/p", "local directory, not az://"),
            ("key create --scope *:read --data-dir s3://b/p", "local directory, not s3://"),
            ("restore URL out", "no Headwater data"),
            ("backup URL out", "no Headwater data"),
            ("cluster status URL", "no Headwater data"),
        ]:
            self.tool(*command.replace("URL", self.url).split(), code=USAGE, says=says)
        self.assertEqual(list(self.folder.iterdir()), [])

    def test_a_cache_is_neither_read_nor_filled(self):
        self.assertEqual(self.durable("a").stop(), 0)
        before = sorted(self.folder.rglob("*"))
        for command in [
            "verify a",
            "verify a/store-cache",
            "inspect streams a",
            "inspect manifest a/store-cache/MANIFEST",
            "inspect export a out",
            "backup --data-dir a out",
            f"backup {self.url} a",
            "restore a out",
            f"restore {self.url} a",
            "restore-stream a demo",
            "key create --scope *:read --data-dir a",
        ]:
            self.assertRegex(self.tool(*command.split(), code=USAGE).stderr, "the cache.*the URL")
        self.assertEqual(sorted(self.folder.rglob("*")), before)


class Status(ToolsTest):
    def test_the_owner_runs_dies_and_stops(self):
        node = self.durable("a", "--advertise-url", "http://127.0.0.1:1")
        wait_until("a heartbeat", lambda: self.status()["owner_state"] == "running")
        first = self.status()
        expected = {"mode": "durable", "owner_url": "http://127.0.0.1:1", "epoch": 1}
        self.assertLessEqual(expected.items(), first.items())
        node.ask("PUT", "/demo/a", b"")
        self.assertEqual(self.status()["tail_slots"], first["tail_slots"] + 1)
        node.kill()
        hasty = ("--takeover-after", "1ms")
        wait_until("two missed beats", lambda: self.status(*hasty)["owner_state"] == "unresponsive")

        node.start()
        wait_until("the failover", lambda: is_ready(node))
        self.assertEqual(node.stop(), 0)
        self.tool("cluster", "status", self.url, says="owner_state\tstopped\nepoch\t2\n")
        self.assertNotEqual(self.status()["owner_id"], first["owner_id"])

    def test_a_replica_shows_its_lag(self):
        gateway = self.gateway()
        node = self.replicating("a", "--takeover-after", "1s", gateway=gateway)
        wait_until("the first upload", lambda: self.headwater("verify", self.url).returncode == 0)
        fail(gateway, "/log/", 503)
        length = len(self.fill(node))
        wait_until("the lag", lambda: (self.status()["lag_bytes"] or 0) >= length)
        self.assertGreater(self.status()["lag_seconds"], 0)
        gateway.fail_with(None)
        caught_up = {"mode": "replica", "lag_bytes": 0, "lag_seconds": 0}
        wait_until("catching up", lambda: caught_up.items() <= self.status().items())

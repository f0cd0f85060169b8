"""Nodes of the last release beside those of this build. `./test release` runs these tests."""

import contextlib
import json
import os
import subprocess

from tests.cluster.nodes import find_owner, read_all, store, wait_for_log, wait_until
from tests.cluster.relay import RecordingRelay
from tests.cluster.rolling import RollingTest
from tests.cluster.uplinks import (
    STREAM,
    clear_text_links,
    proxied,
    served,
    wait_for_uplinks,
    workers,
)

OLD = os.path.abspath(os.environ["HEADWATER_OLD_BINARY"])
OLD_VERSION = subprocess.check_output([OLD, "--version"], text=True).split()[1]
#: Nodes use TLS with each other from 0.3.0 on.
OLD_HAS_TLS = OLD_VERSION != "0.2.0"
#: It replaces the old version in a report, so it has the same length.
VERSION_WITHOUT_SPLITS = "0.4.".ljust(len(OLD_VERSION), "9")
#: The exit code of a command that gets 409.
CONFLICT = 4
JSON = {"Content-Type": "application/json"}
STREAM_ID = STREAM.removeprefix("/demo/")


def first_batch(key):
    return {"id": str(key), "epoch": 0, "seq": 0}


def with_crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return data + (crc ^ 0xFFFFFFFF).to_bytes(4, "little")


class Upgrade(RollingTest):
    def behind(self, relay, name, binary=None):
        return self.node(name, *relay.flags, port=relay.target, binary=binary)

    def assert_links(self, new_node, standby):
        """The links between a new and an old node are private, if the old one has TLS."""
        self.assertEqual(clear_text_links(new_node), 0 if OLD_HAS_TLS else workers(standby))
        if not OLD_HAS_TLS:
            wait_for_log(new_node, "has no TLS")

    def split_when_possible(self, split):
        wait_until("both clusters", lambda: self.headwater(*split, "--dry-run").returncode == 0)
        self.tool(*split)

    @contextlib.contextmanager
    def reported_without_splits(self, node):
        """Lets the store show an old node a second time, with a version that knows no splits."""
        reports = store().objects(self.url.rpartition("/")[2] + "/member/")
        report = next(body for _, body in reports if node.url.encode() in body)
        fields = report[:-4].replace(OLD_VERSION.encode(), VERSION_WITHOUT_SPLITS.encode())
        path = f"{self.url.removeprefix('s3:/')}/member/{1:032x}"
        store().send("PUT", path, with_crc32c(fields))
        yield
        store().send("DELETE", path)

    def test_a_rolling_upgrade_loses_nothing_and_ends_with_private_links(self):
        relays = [RecordingRelay(self) for _ in range(3)]
        nodes = [self.behind(relay, f"node{no}", OLD) for no, relay in enumerate(relays)]

        def upgrades():
            for node in [*nodes[1:], nodes[0]]:
                node.binary = None
                yield node
                if node is not nodes[0]:
                    self.assert_links(node, standby=node)

        for standby in nodes[1:]:
            wait_for_uplinks(standby)
        self.restart_under_load(nodes, upgrades())
        self.assertEqual(relays[0].has_seen('"a '), not OLD_HAS_TLS)

        wait_until("private links", lambda: clear_text_links(*nodes) == 0)
        owner = find_owner(nodes)
        for no, standby in enumerate(set(nodes) - {owner}):
            self.expect(201, standby, "PUT", f"/demo/{no}", b"planted")
            self.expect(204, standby, "POST", f"/demo/{no}", b"planted")
            self.assertEqual(read_all(standby, f"/demo/{no}"), b"planted" * 2)
        self.assertFalse(any(relay.has_seen("planted") for relay in relays))

    def test_an_old_node_has_an_uplink_only_with_one_that_reads_alike(self):
        for setting in ["whole-reads", "state-offsets"]:
            owner = self.node(f"old-{setting}", f"--{setting}", binary=OLD)
            find_owner([owner])
            same = self.node(f"same-{setting}", f"--{setting}")
            wait_for_uplinks(same)
            other = self.node(f"other-{setting}")
            wait_for_log(other, "its settings differ: read-page-size")
            for node in (other, same, owner):
                self.assertEqual(node.stop(), 0)

    def test_an_old_node_has_an_uplink_only_with_one_at_the_same_level(self):
        owner = self.node("old", "--defaults=0.11", binary=OLD)
        same = self.node("same", "--defaults=0.11")
        wait_for_uplinks(same)
        self.assertEqual(same.stop(), 0)
        other = self.node("other", "--defaults=0.9")
        wait_for_log(other, "its settings differ: jwt-* or defaults")
        self.expect(201, other, "PUT", STREAM, b"a")
        self.assertEqual(owner.stop(), 0)
        find_owner([other])
        owner.start()
        wait_for_log(owner, "its settings differ: jwt-* or defaults")
        self.assertEqual(read_all(owner, STREAM), b"a")

    def test_an_old_node_passes_on_the_refusals_of_a_new_owner_and_keeps_its_keys(self):
        def send(node, *pairs):
            appends = [
                {"stream": stream, "messages": [1], "create": True, "producer": first_batch(key)}
                for stream, key in pairs
            ]
            body = json.dumps({"appends": appends, "atomic": True})
            return json.loads(node.ask("POST", "/-/append/demo", body, JSON).body)

        hosts = ("--allowed-hosts", "localhost")
        newer = ("--defaults", "0.9", "--whole-reads=false", "--max-producers", "12000")
        owner = self.node("owner", *hosts, *newer, "--replay-max", "64KiB")
        old = self.node("old", *hosts, *newer, binary=OLD)
        wait_for_uplinks(old)
        for first in range(0, 12_000, 1000):
            stored = send(old, *(("shop", key) for key in range(first, first + 1000)))
            self.assertIn("results", stored)
        self.assertEqual(send(old, ("shop", "further"))["code"], "PRODUCER_LIMIT")
        self.assertEqual(send(old, ("payer", 0), ("shop", 0))["code"], "ATOMIC_REPETITION")
        self.expect(404, old, "HEAD", "/demo/payer")

        self.assertEqual(owner.stop(), 0)
        find_owner([old])
        again = send(old, ("shop", 0), ("shop", 11_999))["results"]
        self.assertEqual([result["duplicate"] for result in again], [True, True])
        self.assertEqual(send(old, ("shop", "further"))["code"], "PRODUCER_LIMIT")

    def test_the_end_and_the_download_are_right_beside_an_old_node(self):
        old = self.node("old", binary=OLD)
        new = self.node("new")
        wait_for_uplinks(new)
        long = b"x" * (1 << 20)
        self.expect(201, old, "PUT", STREAM, long)
        for message in (b"ab", b"cd"):
            self.expect(204, old, "POST", STREAM, message)
        short_end, long_end = (f"{STREAM}?offset=tail-{count}" for count in (3, len(long)))
        download = f"{STREAM}/download"
        read_many = ("POST", "/-/read/demo", json.dumps({"streams": {STREAM_ID: "tail-3"}}), JSON)

        def assert_reads(node):
            self.assertEqual(self.expect(200, node, "GET", short_end).body, b"abcd")
            self.assertTrue(self.expect(200, node, "GET", long_end).body.startswith(long))
            self.assertTrue(self.expect(200, node, "GET", download).body == long + b"abcd")
            [entry] = json.loads(node.ask(*read_many).body)["streams"]
            self.assertEqual(entry["messages"], ["YWI=", "Y2Q="])

        assert_reads(new)

        self.assertEqual(old.stop(), 0)
        find_owner([new])
        old.start()
        wait_for_uplinks(old)
        assert_reads(old)

    def test_an_old_node_stops_a_split_and_the_cluster_still_rolls_back(self):
        owner = self.node("owner")
        old = self.node("old", binary=OLD)
        wait_for_uplinks(old)
        self.expect(201, owner, "PUT", STREAM, b"before")
        target = f"{self.url}-b"
        self.serve("new", "--durable-in", target, "--split-from", self.url)
        split = ["cluster", "split", target, "--bucket", "demo", "--url", owner.url]
        with self.reported_without_splits(old):
            self.tool(*split, code=CONFLICT, says=f":{old.port}")

        self.assertEqual(old.stop(), 0)
        self.tool(*split, "--dry-run")
        self.expect(204, owner, "POST", STREAM, b", after")
        self.assertEqual(owner.stop(), 0)
        old.start()
        self.assertEqual(read_all(find_owner([old]), STREAM), b"before, after")

    def test_a_bucket_moves_from_an_old_cluster_to_a_new_one_and_on_to_an_old_one(self):
        owner = self.node("first", binary=OLD)
        self.expect(201, owner, "PUT", STREAM, b"first")
        source = self.url
        for name, binary in [("second", None), ("third", OLD)]:
            target = f"{self.url}-{name}"
            node = self.serve(name, "--durable-in", target, "--split-from", source, binary=binary)
            split = ["cluster", "split", target, "--bucket", "demo", "--url", owner.url]
            self.split_when_possible(split)
            self.expect(421, owner, "GET", STREAM)
            self.expect(204, node, "POST", STREAM, f", {name}".encode())
            owner = node
            source = target
        self.assertEqual(read_all(owner, STREAM), b"first, second, third")

    def test_an_old_standby_has_an_uplink_whose_recording_ends_with_it(self):
        relay = RecordingRelay(self)
        owner, standby = self.behind(relay, "owner"), self.node("standby", binary=OLD)
        wait_for_uplinks(standby)
        self.expect(201, standby, "PUT", STREAM, b"")
        self.expect(204, standby, "POST", STREAM, b"once")
        self.assertEqual((served(standby), proxied(standby)), (1, 1))
        self.assert_links(owner, standby)
        self.assertEqual(standby.stop(), 0)
        replies = relay.replay()
        if not OLD_HAS_TLS:
            self.assertTrue(all(b"has not found this node" in reply for reply in replies))
        self.assertEqual(read_all(owner, STREAM), b"once")

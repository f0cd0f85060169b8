"""Requests and commands on many streams, with an object store: commits, standbys, failovers."""

import json
import random
import subprocess
import threading

from tests.cluster.nodes import GUARD_SECONDS, REACHABLE_TIMEOUT, is_ready, wait_until
from tests.cluster.uplinks import ClusterTest, proxied, wait_for_uplinks
from tests.support.server import BINARY, eventually

JSON = {"Content-Type": "application/json"}
#: Long enough for the requests of a busy machine to meet in one commit.
WINDOW = ("--store-window", "250ms")


def post(node, path, **members):
    answer = node.ask("POST", path, json.dumps(members).encode(), JSON)
    assert answer.status == 200, answer.body
    return json.loads(answer.body)


def complete_entries(node, path, offsets):
    """A page leaves without the remaining streams if storage stands still for 500 ms."""

    def read():
        entries = post(node, path, streams=offsets)["streams"]
        return all(entry["up_to_date"] for entry in entries) and entries

    return eventually("a page with all streams", GUARD_SECONDS, read)


def creating(names, **members):
    return [{"stream": name, "messages": [1, 2], "create": True, **members} for name in names]


def slots(gateway):
    return sum(method == "PUT" and "/log/" in path for method, path, _ in gateway.requests)


class ManyStreams(ClusterTest):
    def test_bulk_commands_share_commits(self):
        gateway = self.gateway()
        node, source = self.durable("a", *WINDOW, gateway=gateway), self.serve("source")
        post(source, "/-/append/demo", appends=creating(map(str, range(64)), close=True))
        post(node, "/-/append/demo", appends=creating(["log", *(f"old{n}" for n in range(512))]))
        line = b'"' + b"x" * 250 + b'"\n'
        # One stream or one pipe's content at a time would take 192, 64, 200 and 40 commits.
        for most, arguments, lines in [
            (40, ["import", f"http://127.0.0.1:{source.port}/demo"], 0),
            (30, ["delete", "demo", "--prefix", "old", "--yes"], 0),
            (5, ["append", "demo/log", "--lines"], 200),
            (15, ["append", "demo/log", "--batch"], 10_000),
        ]:
            before = slots(gateway)
            command = [BINARY, *arguments, "--url", f"http://127.0.0.1:{node.port}"]
            options = {"check": True, "capture_output": True, "timeout": GUARD_SECONDS}
            subprocess.run(command, input=line * lines, **options)
            self.assertIn(slots(gateway) - before, range(1, most + 1), arguments)
        self.assertEqual(node.ask("HEAD", "/demo/log")["stream-record-next"], "10202")
        self.assertEqual(json.loads(node.ask("GET", "/demo/streams").body)["stream_count"], 65)

    def test_half_a_repetition_is_refused_through_a_standby(self):
        owner, standby = self.node("owner"), self.node("standby")
        wait_for_uplinks(standby)
        key = {"id": "order-7", "epoch": 0, "seq": 0}
        post(standby, "/-/append/demo", appends=creating(["a", "shop"], producer=key), atomic=True)
        body = json.dumps({"appends": creating(["b", "shop"], producer=key), "atomic": True})
        problem = json.loads(standby.ask("POST", "/-/append/demo", body, JSON).body)
        self.assertEqual((problem["code"], problem["index"]), ("ATOMIC_REPETITION", 1))
        self.assertEqual(proxied(standby), 0)
        self.assertEqual(owner.ask("HEAD", "/demo/b").status, 404)

    def test_a_standby_passes_both_routes_on_and_has_the_atomic_append_after_a_kill(self):
        owner, standby = self.pair_with_fast_failover()
        names = [str(n) for n in range(1000)]
        offsets = dict.fromkeys(names, "-1")
        connection = standby.connect()
        self.addCleanup(connection.close)
        connection.request("POST", "/-/read/demo?live=sse", json.dumps({"streams": {"7": "-1"}}))
        events = connection.getresponse()
        self.addCleanup(events.close)
        appends = creating(names, producer={"id": "p", "epoch": 0, "seq": 0})
        post(standby, "/-/append/demo", appends=appends, atomic=True)
        self.assertTrue(any(b'"messages":[1,2]' in line for line in events))
        owner.kill()
        wait_until("the failover", lambda: is_ready(standby))
        again = post(standby, "/-/append/demo", appends=appends, atomic=True)["results"]
        self.assertEqual([result["duplicate"] for result in again], [True] * 1000)
        entries = complete_entries(standby, "/-/read/demo?live=long-poll", offsets)
        self.assertEqual([entry["messages"] for entry in entries], [[1, 2]] * 1000)

    def test_a_standby_finds_the_last_message_of_each_stream(self):
        owner, standby = self.pair_with_fast_failover()
        wait_for_uplinks(standby)
        names = [str(n) for n in range(60)]
        post(owner, "/-/append/demo", appends=creating(names))
        entries = complete_entries(standby, "/-/read/demo", dict.fromkeys(names, "tail-1"))
        found = [(entry["messages"], entry["record_start"]) for entry in entries]
        self.assertEqual(found, [([2], 1)] * 60)

    def cold_stream(self):
        """A node that cannot download its stream `cold` until the returned event is set."""
        gateway, released = self.gateway(), threading.Event()
        self.addCleanup(released.set)
        flags = ["--store-cache-size", "0", "--log-file-size", "64KiB"]
        node = self.durable("a", *flags, gateway=gateway)
        for name in ["cold", "other"]:
            data = json.dumps(random.randbytes(1_000_000).hex()).encode()
            self.assertEqual(node.ask("PUT", f"/demo/{name}", data, JSON).status, 201)
        self.evict(node, 4_000_000, *REACHABLE_TIMEOUT)

        def hold_downloads(method, path):
            if method == "GET" and ("/file/" in path or "/segment/" in path):
                released.wait(GUARD_SECONDS)

        gateway.fault = hold_downloads
        return node, released

    def live_entries(self, node, **streams):
        connection = node.connect()
        self.addCleanup(connection.close)
        connection.request("POST", "/-/read/demo?live=sse", json.dumps({"streams": streams}))
        events = connection.getresponse()
        self.addCleanup(events.close)
        pages = (json.loads(line[5:]) for line in events if line.startswith(b"data:"))
        return (entry for page in pages for entry in page["streams"])

    def test_a_slow_stream_keeps_its_tail_n_while_it_grows(self):
        node, released = self.cold_stream()
        entries = self.live_entries(node, cold="tail-1")
        first = next(entries)
        self.assertEqual((first["messages"], first["up_to_date"]), ([], False))
        self.assertEqual(first["next_offset"], "tail-1")
        self.assertEqual(node.ask("POST", "/demo/cold", b'"new"', JSON).status, 204)
        released.set()
        lengths = (len(message) for entry in entries for message in entry["messages"])
        self.assertEqual([next(lengths), next(lengths)], [2_000_000, 3])

    def test_a_live_read_gets_a_slow_stream_later_or_its_failure(self):
        node, released = self.cold_stream()
        (entry,) = post(node, "/-/read/demo?live=long-poll", streams={"cold": "-1"})["streams"]
        self.assertEqual((entry["status"], entry["code"]), (503, "UNAVAILABLE"))

        entries = self.live_entries(node, cold="-1")
        self.assertEqual(next(entries)["messages"], [])
        released.set()
        self.assertEqual([len(message) for message in next(entries)["messages"]], [2_000_000])

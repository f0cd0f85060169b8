"""Nodes with uplinks that stop, pause or die while they have clients."""

import json
import threading

from tests.cluster.nodes import (
    GUARD_SECONDS,
    find_owner,
    is_ready,
    metric,
    pause,
    paused,
    read_all,
    wait_until,
)
from tests.cluster.rolling import RollingTest
from tests.cluster.uplinks import (
    STREAM,
    ClusterTest,
    data,
    finish,
    live_readers,
    producer,
    wait_for_uplinks,
    watches,
    workers,
)
from tests.support.server import listens


class Failures(ClusterTest):
    def test_a_standby_that_is_paused_or_killed_loses_its_watches_while_others_go_on(self):
        owner, healthy, sleeping, dying = self.cluster("--max-stream-readers", "3", standbys=3)
        self.expect(201, owner, "PUT", STREAM, b"")
        reader, late, _ = (self.follow(node) for node in (healthy, sleeping, dying))
        self.assertEqual(watches(owner), 3)
        dying.kill()
        wait_until("the end of a watch", lambda: watches(owner) == 2)

        # Together more than the buffers of a socket hold.
        messages, received = [f"{no:02}" * 60_000 for no in range(60)], data(reader)
        with paused(sleeping):
            for text in messages:
                self.expect(204, healthy, "POST", STREAM, text)
                self.assertTrue(next(received) == text)
            wait_until("the end of the other", lambda: watches(owner) == 1)
            # Each uplink has its own timeout.
            left = workers(healthy)
            wait_until("the end of its uplinks", lambda: metric(owner, "headwater_uplinks") == left)
            # The readers of both no longer count.
            for other in [self.follow(owner), self.follow(owner)]:
                other.close()
        before = "".join(data(late))
        self.expect(204, sleeping, "POST", STREAM, b"", {"Stream-Closed": "true"})
        after = "".join(data(self.follow(sleeping, offset=f"{len(before):020}")))
        self.assertTrue(before + after == "".join(messages))

    def test_a_paused_owner_ends_live_reads_and_a_standby_answers_nothing_from_memory(self):
        (owner,) = self.cluster(standbys=0)
        standby = self.node("standby", "--store-timeout", "3s")
        wait_for_uplinks(standby)
        self.expect(201, owner, "PUT", STREAM, b"old")
        reader, poll = data(self.follow(standby, offset="-1")), self.poll(standby)
        self.assertEqual(next(reader), "old")
        from_now = self.begin(standby, "GET", f"{STREAM}?offset=now&live=long-poll")
        wait_until("all wait", lambda: live_readers(standby) == 3)
        with paused(owner):
            reads = [self.begin(standby, method, STREAM) for method in ("GET", "HEAD")]
            write = self.begin(standby, "POST", STREAM, b"new", producer(0))
            self.assertEqual(list(reader), [])
            # If it began again later, it would skip messages.
            ended = finish(from_now)
            self.assertEqual((ended.status, ended["stream-next-offset"]), (204, f"{3:020}"))
            self.assertEqual([finish(read).status for read in reads], [503, 503])
            self.assert_problem(refusal := finish(write), 503, code="UNAVAILABLE")
        wait_until("the lease", lambda: is_ready(owner))
        wait_for_uplinks(standby)
        # A body that arrives after its head is sent only after a lookup.
        allowed = {"not-applied": [200], "unknown": [200, 204]}[json.loads(refusal.body)["effect"]]
        self.assertIn(standby.ask("POST", STREAM, b"new", producer(0)).status, allowed)
        self.assertEqual(read_all(standby, STREAM), b"oldnew")
        self.assertIn(finish(poll).status, (200, 204))

        reader = data(self.follow(standby))
        pause(owner)
        flags = ("--takeover-after", "1s")
        successor = self.node("successor", *flags, gateway=self.without_heartbeats())
        wait_until("the failover", lambda: is_ready(successor))
        self.expect(204, successor, "POST", STREAM, b"!")
        page = standby.ask("GET", STREAM)
        self.assertTrue(page.status == 503 or page.body == b"oldnew!", page.body)
        self.assertEqual(list(reader), [])
        wait_until("the successor's data", lambda: standby.ask("GET", STREAM).body == b"oldnew!")

    def test_the_status_lists_each_node(self):
        owner, leaving, staying = self.cluster()

        def listed():
            return {it["url"]: it["role"] for it in self.status()["nodes"]}

        def shown():
            return json.loads(staying.ask("GET", "/-/store").body)["nodes"] or []

        def roles(**each):
            return {f"http://127.0.0.1:{node.port}": role for role, node in each.items()}

        wait_until("all nodes", lambda: len(listed()) == 3)
        self.assertEqual(listed(), roles(owner=owner, standby=leaving) | roles(standby=staying))
        version = json.loads(owner.ask("GET", "/-/version").body)["version"]
        wait_until("the nodes in /-/store", lambda: len(shown()) == 3)
        self.assertEqual({it["url"]: it["role"] for it in shown()}, listed())
        self.assertEqual({it["version"] for it in shown()}, {version})
        self.assertEqual(leaving.stop(), 0)
        self.assertEqual(owner.stop(), 0)
        wait_until("the new owner", lambda: listed() == roles(owner=staying))

    def test_a_node_that_stops_during_its_report_is_not_listed(self):
        (owner,) = self.cluster("--store-window", "0", standbys=0, put_seconds=0)
        wait_until("the first report", lambda: self.status()["nodes"])
        is_reporting, released = threading.Event(), threading.Event()
        self.addCleanup(released.set)

        def hold_reports(method, path):
            if method == "PUT" and "/member/" in path:
                is_reporting.set()
                released.wait()

        self.store.fault = hold_reports
        # The owner reports its new uplinks.
        standby = self.node("standby", "--store-window", "0")
        wait_until("the next report", is_reporting.is_set)
        owner.terminate()
        wait_until("the drain", lambda: not listens(owner.port))
        released.set()
        self.assertEqual(owner.process.wait(GUARD_SECONDS), 0)
        wait_until("the failover", lambda: is_ready(standby))
        urls = [node["url"] for node in self.status()["nodes"]]
        self.assertEqual(urls, [f"http://127.0.0.1:{standby.port}"])


class RollingRestart(RollingTest):
    def test_no_request_fails_and_no_message_is_lost_or_repeated(self):
        nodes = self.cluster()
        # A standby first. Then the owner, three times.
        self.restart_under_load(nodes, (find_owner(nodes) if no else nodes[1] for no in range(4)))

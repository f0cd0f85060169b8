"""Standbys that prepare the state. The simulator compares their failovers with cold ones."""

import functools
import json
import os
import select
import threading

from tests.cluster.nodes import (
    GUARD_SECONDS,
    SMALL_FILES,
    is_ready,
    metric,
    readiness,
    wait_for_log,
    wait_until,
)
from tests.cluster.uplinks import JSON, ClusterTest, finish, wait_for_uplinks

PREPARED = "headwater_standby_prepared"
COLD = "headwater_standby_cold"
CONTINUED = "continued the prepared state"
NAMED = "names this node as its successor"
WAIT_IS_OVER = "stopping before the successor is ready"
MIB = 1 << 20


def is_prepared(standby):
    return metric(standby, PREPARED) == 1


def has_response(connection):
    return bool(select.select([connection.sock], [], [], 0)[0])


def downloads(gateway, folder):
    return [path for method, path, _ in gateway.requests if method == "GET" and folder in path]


class PreparedStandbys(ClusterTest):
    def create(self, node, first, count, title="a title"):
        create = {"attrs": {"title": title}}
        appends = [
            {"stream": f"chat{number}", "create": create, "messages": [number]}
            for number in range(first, first + count)
        ]
        self.expect(200, node, "POST", "/-/append/demo", json.dumps({"appends": appends}), JSON)

    def long_log(self, owner):
        """More than a recovery reads unnoticed. An owner compacts it after 10 s without writes."""
        self.expect(201, owner, "PUT", "/demo/long", b"")
        for _ in range(3):
            self.expect(204, owner, "POST", "/demo/long", os.urandom(3 * MIB))

    def check(self, node, count):
        wait_until("the failover", lambda: is_ready(node))
        self.assertEqual(metric(node, "headwater_streams"), count)
        for number in (0, count - 1):
            answer = self.expect(200, node, "GET", f"/demo/chat{number}")
            self.assertEqual(answer.body, b"[%d]" % number)

    def test_a_failover_needs_no_checkpoint_and_a_clean_one_logs_no_warning(self):
        owner, gateway = self.node("owner", *SMALL_FILES), self.gateway()
        self.create(owner, 0, 1000)
        wait_until("a checkpoint", lambda: ".ckpt" in self.tool("inspect", "dir", self.url).stdout)
        standby = self.node("standby", gateway=gateway)
        wait_until("the preparation", lambda: is_prepared(standby))
        self.assertTrue(readiness(standby)["prepared"] and downloads(gateway, "/checkpoint/"))

        gateway.fault = lambda _method, path: 503 if "/checkpoint/" in path else None
        self.create(owner, 1000, 500)
        self.assertEqual(owner.stop(), 0)
        self.check(standby, 1500)
        wait_for_log(standby, "serving as the owner")
        self.assertIn(CONTINUED, standby.log())
        self.assertNotIn("did not stop cleanly", standby.log())

    def test_a_cold_standby_downloads_nothing_and_gets_a_checkpoint_at_the_stop(self):
        owner, gateway = self.node("owner"), self.gateway()
        standby = self.node("standby", "--cold-standby", gateway=gateway)
        wait_for_uplinks(standby)
        self.create(owner, 0, 1)
        self.long_log(owner)
        self.expect(204, owner, "DELETE", "/demo/long")
        self.assertEqual((metric(standby, PREPARED), downloads(gateway, "/body/")), (0, []))
        self.assertEqual(metric(standby, COLD), 0)
        self.assertEqual(owner.stop(), 0)
        self.assertIn("a checkpoint for the successor", owner.log().split("draining")[0])
        self.check(standby, 1)
        self.assertNotIn(CONTINUED, standby.log())

    def test_a_prepared_standby_is_named_before_a_cold_one_that_has_started_later(self):
        owner, prepared = self.node("owner"), self.node("prepared")
        cold = self.node("cold", "--cold-standby")
        wait_for_uplinks(prepared)
        wait_for_uplinks(cold)
        self.create(owner, 0, 1)
        wait_until("the preparation", lambda: is_prepared(prepared))
        self.long_log(owner)
        self.assertEqual(owner.stop(), 0)
        wait_for_log(prepared, NAMED)
        self.assertNotIn(NAMED, cold.log())

    def test_a_standby_without_the_memory_stays_cold_and_serves(self):
        owner = self.node("owner", "--log-file-size", "1MiB")
        for first in range(0, 8000, 1000):
            self.create(owner, first, 1000, title="x" * 3000)
        standby = self.node("standby", "--memory", "32MiB")
        wait_for_log(standby, "lacks the memory")
        self.assertFalse(is_prepared(standby))
        self.assertEqual(metric(standby, COLD), 1)
        self.assertEqual(self.expect(200, standby, "GET", "/demo/chat0").body, b"[0]")

    def test_a_standby_with_less_memory_takes_over_all_keys_of_a_stream(self):
        def statuses(node, first):
            producers = ({"id": f"key-{first + n}", "epoch": 0, "seq": 0} for n in range(1000))
            appends = [{"stream": "shop", "messages": [1], "producer": key} for key in producers]
            body = json.dumps({"appends": appends})
            answer = self.expect(200, node, "POST", "/-/append/demo", body, JSON)
            return {result["status"] for result in json.loads(answer.body)["results"]}

        # The streams of 60 MiB get less memory than these keys take.
        thousands = range(0, 25_000, 1000)
        owner = self.node("owner", "--memory", "1GiB", "--log-file-size", "1MiB")
        self.expect(201, owner, "PUT", "/demo/shop", b"[]", JSON)
        for first in thousands:
            self.assertEqual(statuses(owner, first), {200})
        for memory in ("128MiB", "60MiB"):
            standby = self.node(f"standby-{memory}", "--memory", memory)
            wait_for_uplinks(standby)
            self.assertEqual(owner.stop(), 0)
            owner = standby
            wait_until("the failover", functools.partial(is_ready, owner))
            for first in thousands:
                self.assertEqual(statuses(owner, first), {204})
            self.assertEqual(statuses(owner, thousands.stop), {429})

    def test_a_stopping_owner_serves_until_its_successor_is_prepared(self):
        owner, gateway, may_load = self.node("owner"), self.gateway(), threading.Event()
        self.addCleanup(may_load.set)
        wait_until("a version to load", lambda: self.status()["manifest_version"] > 0)

        def hold_up_the_load(_method, path):
            if "/body/" in path:
                may_load.wait(GUARD_SECONDS)

        gateway.fault = hold_up_the_load
        standby = self.node("standby", gateway=gateway)
        wait_for_uplinks(standby)
        self.create(standby, 0, 1)
        self.long_log(owner)
        owner.terminate()
        wait_for_log(owner, "serving until a standby has prepared")
        delete = self.begin(standby, "DELETE", "/demo/long")
        # The owner waits for 5 s. After that, the request needs the successor.
        wait_until("the response", lambda: has_response(delete) or WAIT_IS_OVER in owner.log())
        may_load.set()
        self.assertEqual(finish(delete).status, 204)
        self.check(standby, 1)
        wait_for_log(standby, CONTINUED)

"""10,000 alarms ring through kills of workers, a failover, a split and a clock that is set back.

Each fault has its own streams, and comes when the first of their alarms have rung. Further streams
get a second message, which clears their alarm.
"""

import collections
import json
import os
import pathlib
import subprocess
import sys

from tests.cluster.nodes import GUARD_SECONDS, is_ready, wait_until
from tests.split.clusters import ROOT_KEY, SplitTest
from tests.support import faketime

WORKER = pathlib.Path(__file__).with_name("worker.py")
POOL = "/-/subscriptions/acme/timers"
CONFIG = {"type": "pool", "pattern": "*", "lease_ttl_ms": 3000}
WORKERS = 3
RINGING_PER_FAULT, CLEARED_PER_FAULT, RUNG_BEFORE_FAULT = 2500, 500, 250
STREAMS_A_REQUEST = 500
MESSAGE_BYTES = 2
SET_BACK_SECONDS = 10


def is_ring(wake):
    return wake["stream"].startswith("ring.") and wake["cursor"] == MESSAGE_BYTES


class Alarms(SplitTest):
    def setUp(self):
        super().setUp()
        self.clock = self.folder / "clock"
        self.set_clock(0)
        settings = {
            **faketime.preload(),
            "FAKETIME_TIMESTAMP_FILE": self.clock,
            "FAKETIME_NO_CACHE": 1,
            "FAKETIME_DONT_FAKE_MONOTONIC": 1,
        }
        wrap = ["env", *(f"{name}={value}" for name, value in settings.items())]
        self.owner = self.old_node("owner", "--takeover-after", "5s", wrap=wrap)
        self.standby = self.old_node("standby", wrap=wrap)
        self.new = self.new_node("new", wrap=wrap)
        self.nodes = [self.owner, self.standby, self.new]
        for node in self.nodes:
            self.addCleanup(faketime.clean_up, node.pid)
        self.create(self.owner, "/acme")
        self.expect(201, self.owner, "PUT", POOL, CONFIG)
        self.workers, self.outputs, self.ringing, self.cleared = [], [], [], []
        self.addCleanup(self.kill_workers)

    def set_clock(self, ahead_seconds):
        beside = self.clock.with_suffix(".new")
        beside.write_text(f"{ahead_seconds:+}\n")
        beside.rename(self.clock)

    def start_workers(self):
        command = [sys.executable, WORKER, POOL, self.clock, *(str(it.port) for it in self.nodes)]
        environment = {**os.environ, "ROOT_KEY": ROOT_KEY}
        for _ in range(WORKERS):
            self.outputs.append(self.folder / f"worker-{len(self.outputs)}")
            with self.outputs[-1].open("w") as output:
                self.workers.append(subprocess.Popen(command, stdout=output, env=environment))

    def kill_workers(self):
        workers, self.workers = self.workers, []
        codes = [worker.poll() for worker in workers]
        for worker in workers:
            worker.kill()
            worker.wait(GUARD_SECONDS)
        self.assertEqual(codes, [None] * len(workers), "a worker has failed")

    def wakes(self):
        lines = (line for it in self.outputs for line in it.read_text().split("\n")[:-1])
        return [json.loads(line) for line in lines]

    def pool(self):
        return self.get(self.owner, f"{POOL}?limit=1")

    def add_streams(self, names, prefix, count, messages):
        for _ in range(count // STREAMS_A_REQUEST):
            new = [f"{prefix}.{len(names) + no}" for no in range(STREAMS_A_REQUEST)]
            appends = [{"stream": name, "create": True, "messages": messages} for name in new]
            body = {"appends": appends, "atomic": True}
            self.expect(200, self.owner, "POST", "/-/append/acme", body)
            names += new

    def ring_through(self, fault):
        earlier = len(self.ringing)
        self.add_streams(self.cleared, "clear", CLEARED_PER_FAULT, [1, 2])
        self.add_streams(self.ringing, "ring", RINGING_PER_FAULT, [1])

        def have_begun():
            rung = {wake["stream"] for wake in self.wakes() if is_ring(wake)}
            return len(rung) > earlier + RUNG_BEFORE_FAULT

        wait_until("the first alarms", have_begun)
        self.assertGreater(self.pool()["alarms"], 0, "the fault comes too late")
        fault()
        busy = ("alarms", "pending_streams", "leased_streams")
        wait_until("the last alarms", lambda: not any(map(self.pool().get, busy)))

    def replace_workers(self):
        def has_lease_or_is_done():
            pool = self.pool()
            return pool["leased_streams"] or not pool["alarms"]

        for _ in range(3):
            wait_until("a lease", has_lease_or_is_done)
            self.kill_workers()
            self.start_workers()

    def fail_over(self):
        self.owner.kill()
        self.owner = self.standby
        wait_until("the failover", lambda: is_ready(self.owner))

    def move_the_bucket(self):
        self.wait_until_listed(self.url, self.owner)
        self.split(self.owner, "--bucket=acme")
        self.wait_for_the_end(self.owner, self.new)
        self.owner = self.new

    def set_the_clock_back(self):
        """Without workers, so that the queue has alarms that are then no longer due."""
        self.kill_workers()
        wait_until("a late alarm", lambda: self.pool()["alarm_late_ms"])
        self.set_clock(-SET_BACK_SECONDS)
        self.start_workers()

    def test_each_alarm_rings_after_its_time_unless_it_was_cleared(self):
        self.start_workers()
        self.ring_through(self.replace_workers)
        self.ring_through(self.fail_over)
        self.ring_through(self.move_the_bucket)
        self.ring_through(self.set_the_clock_back)
        self.kill_workers()

        wakes, asked = self.wakes(), collections.defaultdict(set)
        for wake in wakes:
            asked[wake["stream"]].add(wake["sets"])
        for wake in wakes:
            self.assertLessEqual(wake["cursor"], MESSAGE_BYTES, f"a cleared alarm rings: {wake}")
            if wake["cursor"] == MESSAGE_BYTES:
                self.assertIn(wake["alarm_at_ms"], asked[wake["stream"]] - {0}, wake)
            if wake["alarm_due"] or is_ring(wake):
                self.assertTrue(wake["alarm_due"] and wake["alarm_at_ms"] <= wake["clock_ms"], wake)
        handled = {wake["stream"] for wake in wakes if wake["cursor"] == MESSAGE_BYTES}
        self.assertEqual(len(self.ringing), 10_000)
        self.assertEqual(handled, {*self.ringing, *self.cleared})
        rings = sum(map(is_ring, wakes))
        print(f"{rings} rings of {len(self.ringing)} alarms; {len(self.cleared)} were cleared")

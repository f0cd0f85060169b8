"""Two workers serve the pools of all customers, while customers come and go, a worker and an owner
are killed, and half of the buckets move to a second cluster. $CUSTOMERS sets their number.

Each customer has the same streams. A handler logs each job with its lease, so the log of a customer
shows in which order its jobs have run, and whether two leases of a stream have overlapped.
"""

import json
import os
import pathlib
import subprocess
from concurrent.futures import ThreadPoolExecutor
from itertools import groupby

from tests.cluster.nodes import ROOT, is_ready, wait_until
from tests.split.clusters import SplitTest, ask
from tests.support.server import eventually

HERE = pathlib.Path(__file__).parent
TYPESCRIPT = [os.environ.get("PACKAGE_NODE", "node"), HERE / "worker.mjs"]
PYTHON = [ROOT / "sdk/python/.venv/bin/python", HERE / "worker.py"]
CUSTOMERS = [f"customer-{no}" for no in range(int(os.environ.get("CUSTOMERS", "2000")))]
FIRST, LATE = CUSTOMERS[: len(CUSTOMERS) * 4 // 5], CUSTOMERS[len(CUSTOMERS) * 4 // 5 :]
PAUSED, DELETED, BAD = FIRST[1::20], FIRST[2::20], FIRST[4]
INBOXES = ["inbox.0", "inbox.1"]
POOL = {"type": "pool", "pattern": "inbox.*", "lease_ttl_ms": 10_000}
FLAGS = ("--forward-moved", "--takeover-after=5s")
WORK_SECONDS_MAX = 600


def pool_of(customer):
    return f"/-/subscriptions/{customer}/jobs"


def generation(entry):
    """Each new lease of a pool has a higher one. Only tests may look into a lease."""
    return int(entry["lease"].split("_")[1])


class Customers(SplitTest):
    def for_each(self, customers, action):
        with ThreadPoolExecutor(32) as threads:
            return list(threads.map(action, customers))

    def send(self, method, path, body=None, headers=None):
        """Repeats a request that gets 503, so it must be idempotent."""
        answers = []

        def is_answered():
            answers.append(ask(self.node, method, path, body, headers))
            return answers[-1].status != 503

        wait_until(f"{method} {path}", is_answered)
        self.assertLess(answers[-1].status, 300, (method, path, answers[-1].body))
        return json.loads(answers[-1].body or "null")

    def arrive(self, customer):
        for path in ("", "/log", *(f"/{inbox}" for inbox in INBOXES)):
            self.send("PUT", f"/{customer}{path}")
        self.send("PUT", pool_of(customer), POOL)
        self.jobs[customer] = dict.fromkeys(INBOXES, 0)

    def leave(self, customer):
        for path in ("/log", *(f"/{inbox}" for inbox in INBOXES), ""):
            self.send("DELETE", f"/{customer}{path}")
        del self.jobs[customer]

    def queue(self, customer, inbox, **members):
        number = self.jobs[customer][inbox]
        producer = {"Producer-Id": "test", "Producer-Epoch": "0", "Producer-Seq": str(number)}
        job = {"customer": customer, "number": number, **members}
        self.send("POST", f"/{customer}/{inbox}", job, producer)
        self.jobs[customer][inbox] += 1

    def queue_for_all(self, inbox):
        self.for_each(list(self.jobs), lambda customer: self.queue(customer, inbox))

    def set_paused(self, is_paused):
        self.for_each(PAUSED, lambda it: self.send("PATCH", pool_of(it), {"paused": is_paused}))

    def start_worker(self, program):
        worker = subprocess.Popen([*program, self.node.url, self.key])
        self.addCleanup(worker.wait)
        self.addCleanup(worker.kill)
        return worker

    def wait_for_jobs(self, customers):
        left = list(customers)

        def has_none_left():
            while left and not self.send("GET", pool_of(left[-1]))["pending_streams"]:
                left.pop()
            return not left

        eventually("all jobs", WORK_SECONDS_MAX, has_none_left)

    def check_log(self, customer):
        log = self.send("GET", f"/{customer}/log")
        self.assertEqual({entry["customer"] for entry in log}, {customer})
        for inbox, count in self.jobs[customer].items():
            entries = [entry for entry in log if entry["stream"] == inbox]
            generations = list(map(generation, entries))
            self.assertEqual(generations, sorted(generations), "two leases have overlapped")
            finished = 0
            for _, turn in groupby(entries, generation):
                steps = [(entry["number"], entry["step"]) for entry in turn]
                first = steps[0][0]
                self.assertLessEqual(first, finished, f"{customer} has skipped a job")
                in_order = [(no, step) for no in range(first, count) for step in ("begin", "end")]
                self.assertEqual(steps, in_order[: len(steps)], customer)
                finished = max(finished, first + len(steps) // 2)
            # The second job of this stream is the bad one, and holds back those behind it.
            self.assertEqual(finished, 1 if (customer, inbox) == (BAD, INBOXES[0]) else count)

    def test_each_job_of_a_remaining_customer_runs_in_order(self):
        owner, self.node = (self.old_node(name, *FLAGS) for name in ("owner", "standby"))
        self.key = self.create_key(owner, "*:subscribe,read,append")["token"]
        self.jobs = {}
        self.for_each(FIRST, self.arrive)
        self.queue_for_all(INBOXES[0])
        self.queue(BAD, INBOXES[0], is_bad=True)
        killed, worker = self.start_worker(TYPESCRIPT), self.start_worker(PYTHON)
        wait_until("a first job", lambda: self.send("GET", f"/{FIRST[0]}/log"))
        killed.kill()
        workers = [worker, self.start_worker(TYPESCRIPT)]

        self.set_paused(True)
        self.for_each(DELETED, self.leave)
        self.queue_for_all(INBOXES[1])
        owner.kill()
        wait_until("the failover", lambda: is_ready(self.node))

        self.for_each(LATE, self.arrive)
        new = self.new_node("new", *FLAGS)
        self.queue_for_all(INBOXES[0])
        moving = [f"--bucket={customer}" for customer in list(self.jobs)[::2] + PAUSED[:1]]
        with ThreadPoolExecutor() as threads:
            queueing = threads.submit(self.queue_for_all, INBOXES[1])
            self.split(self.node, "--duplicate-keys", *sorted(set(moving)))
            queueing.result()
        self.wait_for_the_end(self.node, new)
        self.queue_for_all(INBOXES[0])

        self.wait_for_jobs(self.jobs.keys() - {BAD, *PAUSED})
        for customer in PAUSED:
            log = self.send("GET", f"/{customer}/log")
            self.assertNotIn(INBOXES[1], [entry["stream"] for entry in log])
        self.set_paused(False)
        self.wait_for_jobs(PAUSED)
        wait_until("the bad message", lambda: self.send("GET", pool_of(BAD))["status"] == "failed")
        wait_until("its other jobs", lambda: self.send("GET", pool_of(BAD))["pending_streams"] == 1)
        self.for_each(list(self.jobs), self.check_log)
        self.assertEqual([it.poll() for it in workers], [None, None])

"""Agent sessions on a pool of three workers, while workers and the owner fail.

A session begins with its number of steps, which a worker counts down, one event for each. A worker
appends its step whatever the state is by then, so only the lease keeps out a late one.

When its freeze file appears, a worker stops itself with SIGSTOP just before it stores a step in the
middle of a session. It prints that session before, and the outcome of the write afterwards.
"""

import json
import os
import pathlib
import signal
import subprocess
import time

from tests.cluster.nodes import GUARD_SECONDS, ROOT, is_ready, metric, wait_until
from tests.cluster.uplinks import JSON, PUT_SECONDS, ClusterTest, wait_for_uplinks
from tests.support.relay import Relay

HERE = pathlib.Path(__file__).parent
TYPESCRIPT = [os.environ.get("PACKAGE_NODE", "node"), HERE / "worker.mjs"]
PYTHON = [ROOT / "sdk/python/.venv/bin/python", HERE / "worker.py"]
POOL = "/-/subscriptions/demo/agents"
CONFIG = {"type": "pool", "pattern": "inbox.*", "lease_ttl_ms": 3000}
WORKERS, STEPS, SESSIONS_PER_FAULT = 3, 4, 50
FIRST_ATTRS = {"title": "Fix a bug", "status": "running", "left": STEPS}


def generation(lease):
    """Each new lease of a pool has a higher one. Only tests may look into a lease."""
    return int(lease.split("_")[1])


def summary(events):
    left = STEPS - len(events[1:])
    status = "running" if left > 0 else "done"
    return {**FIRST_ATTRS, "status": status, "left": left, "lease": events[-1]["lease"]}


class Worker:
    def __init__(self, test, name, program, host):
        self._freeze_file, self._output = (test.folder / f"{name}.{it}" for it in ("freeze", "out"))
        command = [*program, f"http://{host}", name, self._freeze_file]
        with self._output.open("w") as output:
            self.process = subprocess.Popen(command, stdout=output)
        test.addCleanup(self.kill)

    def freeze_during(self, start_work):
        """Returns the `name` and the `lease` of the session in which the worker has frozen."""
        self._freeze_file.touch()
        start_work()
        flags = os.WSTOPPED | os.WNOHANG
        wait_until("the freeze", lambda: os.waitid(os.P_PID, self.process.pid, flags))
        return self._printed()[-1]

    def thaw(self):
        """Returns the outcome of the write before which the worker has frozen."""
        self.process.send_signal(signal.SIGCONT)
        wait_until("the outcome of the write", lambda: "outcome" in self._printed()[-1])
        return self._printed()[-1]["outcome"]

    def kill(self):
        self.process.kill()
        self.process.wait(GUARD_SECONDS)

    def _printed(self):
        return [json.loads(line) for line in self._output.read_text().split("\n")[:-1]]


class Sessions(ClusterTest):
    def setUp(self):
        super().setUp()
        store = self.gateway()
        self.owner = self.node("owner", "--takeover-after", "2s", gateway=store)
        self.standby = self.node("standby", gateway=store)
        wait_for_uplinks(self.standby)
        store.fault = lambda _method, _path: time.sleep(PUT_SECONDS)
        self.balancer = Relay(f"127.0.0.1:{self.owner.port}")
        self.addCleanup(self.balancer.close)
        self.expect(201, self.owner, "PUT", POOL, json.dumps(CONFIG), JSON)
        self.names, self.interrupted = [], []

    def json_of(self, method, path, body=None):
        answer = self.expect(200, self.owner, method, path, body and json.dumps(body), JSON)
        return json.loads(answer.body)

    def start_sessions(self):
        appends = []
        for _ in range(SESSIONS_PER_FAULT):
            self.names.append(name := f"session.{len(self.names)}")
            appends += [
                {"stream": name, "messages": [{"steps": STEPS}], "attrs": FIRST_ATTRS},
                {"stream": name.replace("session.", "inbox."), "messages": ["wake"]},
            ]
        appends = [{**append, "create": {}} for append in appends]
        self.json_of("POST", "/-/append/demo", {"atomic": True, "appends": appends})

    def freeze(self, worker):
        """Starts more sessions once each worker would get a share, and freezes this worker."""
        self.wait_until_idle()
        self.interrupted.append(worker.freeze_during(self.start_sessions))

    def wait_until_idle(self):
        def is_idle():
            pool = self.json_of("GET", POOL)
            if pool["leased_streams"] or any(stream["has_pending"] for stream in pool["streams"]):
                return False
            return metric(self.owner, "headwater_pool_waiting_claims") == WORKERS

        wait_until("idle workers", is_idle)

    def wait_for_successor(self):
        frozen = self.interrupted[-1]

        def has_written():
            return self.json_of("GET", f"/demo/{frozen['name']}")[-1]["lease"] != frozen["lease"]

        wait_until("a step of the next worker", has_written)

    def fail_over(self):
        self.owner.kill()
        wait_until("the failover", lambda: is_ready(self.standby))
        self.owner = self.standby
        self.balancer.upstream = f"127.0.0.1:{self.owner.port}"

    def test_each_step_is_stored_once_despite_kills_freezes_and_a_failover(self):
        at_owner, at_standby = self.balancer.host, f"127.0.0.1:{self.standby.port}"
        typescript = Worker(self, "typescript-1", TYPESCRIPT, at_standby)
        python = Worker(self, "python-1", PYTHON, at_owner)
        lasting = Worker(self, "typescript-2", TYPESCRIPT, at_owner)

        self.freeze(typescript)
        typescript.kill()
        typescript = Worker(self, "typescript-3", TYPESCRIPT, at_standby)

        self.freeze(python)
        self.wait_for_successor()
        self.assertIn(python.thaw(), ["FENCED", "cancelled"])

        self.freeze(typescript)
        self.fail_over()
        self.wait_for_successor()
        # This handler ignores its signal, so its write reaches the server.
        self.assertEqual(typescript.thaw(), "FENCED")

        self.freeze(python)
        python.kill()
        Worker(self, "python-2", PYTHON, at_owner)

        self.wait_until_idle()
        self.assertEqual([it.process.poll() for it in (typescript, lasting)], [None, None])
        self.assert_sessions_are_exact()

    def assert_sessions_are_exact(self):
        read = self.json_of("POST", "/-/read/demo", {"streams": dict.fromkeys(self.names, "-1")})
        logs = {entry["stream"]: entry["messages"] for entry in read["streams"]}
        listing = self.json_of("GET", "/demo/streams?prefix=session.&attrs=true&limit=1000")
        attrs = {entry["stream_id"]: entry["attrs"] for entry in listing["streams"]}
        self.assertEqual(len(logs), 200)
        for name, (_, *steps) in logs.items():
            self.assertEqual([it["step"] for it in steps], list(range(STEPS, 0, -1)), name)
            generations = [generation(it["lease"]) for it in steps]
            self.assertEqual(generations, sorted(generations), name)
        self.assertEqual(attrs, {name: summary(events) for name, events in logs.items()})
        for frozen in self.interrupted:
            leases = [it["lease"] for it in logs[frozen["name"]][1:]]
            self.assertIn(frozen["lease"], leases)
            self.assertNotEqual(leases[-1], frozen["lease"])

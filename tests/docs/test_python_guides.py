"""The guide for agent sessions, and the export in the guide for events."""

import json
import os
import signal
import unittest
import urllib.request
from datetime import datetime, timedelta

from tests.docs.terminal import DEV, PATIENCE_SECONDS, ROOT, Terminal, blocks, code_blocks, set_up
from tests.support.server import eventually

AGENTS = "docs/guides/agents.md"
ROOT_KEY = "a-root-key-that-only-tests-have-0123456789"
PLAN = ["read the ticket", "find the bug", "write a test", "fix the bug", "run tests", "reply"]
STEPS = [{"type": "step", "result": result} for result in PLAN]
RUNNING, STOPPED, DONE = ({"type": "status", "status": it} for it in ("running", "stopped", "done"))
WAITING, TIMED_OUT = ({"type": "status", "status": it} for it in ("waiting", "timed out"))
#: What follows the fifth step.
ENDING = [WAITING, {"type": "approval", "status": "running"}, STEPS[5], DONE]
FAILURE = {"type": "failure", "error": "ConnectionError('no provider')"}

#: Replaces the model's delay. Step N waits while the file `hold-N` exists, and fails as often as
#: $FAILURES says.
GATE = """print(f"step {len(state.steps)}", flush=True)
    while os.path.exists(f"hold-{len(state.steps)}"):
        await asyncio.sleep(0.01)
    if len(state.steps) == 2 and state.failures < int(os.getenv("FAILURES", "0")):
        raise ConnectionError("no provider")"""

#: Runs the export, and sends itself SIGKILL after the Nth statement that begins with a word.
KILLED_EXPORT = """
import duckdb, itertools, os, runpy, sys, types
db, count = duckdb.connect("orders.duckdb"), itertools.count(1)
def execute(sql, *values):
    result = db.execute(sql, *values)
    if sql.startswith(sys.argv[1]) and next(count) == int(sys.argv[2]):
        os.kill(os.getpid(), 9)
    return result
duckdb.connect = lambda _: types.SimpleNamespace(execute=execute)
runpy.run_path("export.py")
"""
EXPORTED_ROWS = """
import duckdb, json
query = "SELECT stream, epoch_ms(time), event FROM events ORDER BY stream, rowid"
rows = duckdb.connect("orders.duckdb").execute(query).fetchall()
print(json.dumps([[stream, time, json.loads(event)] for stream, time, event in rows]))
"""


def setUpModule():
    set_up()


def ask(method, path, body=None, headers=None):
    """The JSON body of a successful response, if it has one."""
    given = {"Content-Type": "application/json", "Authorization": f"Bearer {ROOT_KEY}"}
    data = None if body is None else json.dumps(body).encode()
    url = f"http://127.0.0.1:4437{path}"
    request = urllib.request.Request(url, data, given | (headers or {}), method=method)
    with urllib.request.urlopen(request, timeout=PATIENCE_SECONDS) as response:
        return json.loads(response.read() or "null")


class PythonGuide(Terminal):
    def setUp(self):
        super().setUp()
        self.environment["PATH"] = f"{ROOT}/sdk/python/.venv/bin:{self.environment['PATH']}"


class AgentSessions(PythonGuide):
    def setUp(self):
        super().setUp()
        ((self.worker, self.list, self.start, self.approve, self.stop_session),) = blocks(AGENTS)
        self.agent, self.sessions = code_blocks(AGENTS, "python")

    def begin(self, lease_ms):
        """Returns the live list, and a worker that is in the third step of a session."""
        agent = self.agent.replace("await asyncio.sleep(3)", GATE).replace("10_000", str(lease_ms))
        (self.work / "agent.py").write_text(agent)
        (self.work / "sessions.py").write_text(self.sessions)
        serve = "headwater serve --data-dir data --bucket demo --auth"
        self.leave_open(f"env HEADWATER_ROOT_KEY={ROOT_KEY} {serve}", "listening on")
        key = ask("POST", "/-/keys", {"scopes": ["demo:create,read,append,publish,subscribe"]})
        self.environment["STREAM_KEY"] = key["token"]
        (self.work / "hold-2").touch()
        self.type(self.start)
        listing = self.leave_open(self.list, "session.bug-1 {'status': 'running', 'steps': 0}")
        worker = self.leave_open(self.worker, "step 2")
        self.see(listing, "session.bug-1 {'status': 'running', 'steps': 2}")
        return listing, worker

    def assert_finishes_with(self, listing, events):
        self.see(listing, "session.bug-1 {'status': 'waiting', 'steps': 5}")
        self.type(self.approve)
        self.see(listing, "session.bug-1 {'status': 'done', 'steps': 6}")
        self.assertEqual(self.events(), [*events, *ENDING])

    def events(self):
        """Without their times."""
        events = ask("GET", "/demo/session.bug-1")
        return [{name: it[name] for name in it.keys() - {"due"}} for it in events]

    def wait_until_idle(self):
        def is_idle():
            pool = ask("GET", "/-/subscriptions/demo/agents")
            return pool["leased_streams"] == pool["pending_streams"] == 0

        eventually("the end of the lease", PATIENCE_SECONDS, is_idle)

    def assert_another_worker_resumes(self, listing):
        (self.work / "hold-2").unlink()
        successor = self.leave_open(self.worker, "")
        self.assertRegex(self.see(successor, "step 5"), "^step 2\n")
        self.assert_finishes_with(listing, [RUNNING, *STEPS[:5]])

    def test_the_example_is_the_code_of_the_guide(self):
        self.assertEqual((ROOT / "examples/agent/agent.py").read_text(), self.agent)
        self.assertEqual((ROOT / "examples/agent/sessions.py").read_text(), self.sessions)

    def test_another_worker_resumes_the_session_of_a_killed_one(self):
        listing, worker = self.begin(lease_ms=2000)
        worker.kill()
        worker.wait()
        self.assert_another_worker_resumes(listing)
        self.type(self.start)
        self.assertEqual(self.events(), [RUNNING, *STEPS[:5], *ENDING])

    def test_a_worker_releases_its_session_at_a_deploy(self):
        listing, worker = self.begin(lease_ms=600_000)
        self.stop(worker)
        self.assertEqual(worker.stderr.read(), "")
        self.assert_another_worker_resumes(listing)

    def test_a_stop_interrupts_the_step_and_the_session_can_be_resumed(self):
        listing, _ = self.begin(lease_ms=600_000)
        self.type(self.stop_session)
        self.see(listing, "session.bug-1 {'status': 'stopped', 'steps': 2}")
        self.wait_until_idle()
        (self.work / "hold-2").unlink()
        self.type(self.start)
        self.assert_finishes_with(listing, [RUNNING, *STEPS[:2], STOPPED, RUNNING, *STEPS[2:5]])

    def test_an_approval_times_out_and_a_later_one_is_ignored(self):
        self.agent = self.agent.replace("minutes=2", "seconds=0.3")
        listing, _ = self.begin(lease_ms=600_000)
        (self.work / "hold-2").unlink()
        self.see(listing, "session.bug-1 {'status': 'timed out', 'steps': 5}")
        self.type(self.approve)
        self.wait_until_idle()
        self.assertEqual(self.events(), [RUNNING, *STEPS[:5], WAITING, TIMED_OUT])

    def begin_failing(self, failures):
        self.agent = self.agent.replace("timedelta(seconds=1)", "timedelta(milliseconds=1)")
        self.environment["FAILURES"] = str(failures)
        listing, _ = self.begin(lease_ms=600_000)
        (self.work / "hold-2").unlink()
        return listing

    def test_an_outage_that_ends_before_the_last_retry_fails_no_session(self):
        listing = self.begin_failing(9)
        self.assert_finishes_with(listing, [RUNNING, *STEPS[:2], *[FAILURE] * 9, *STEPS[2:5]])
        first, *_, last = (it for it in ask("GET", "/demo/session.bug-1") if "error" in it)
        delays = datetime.fromisoformat(last["due"]) - datetime.fromisoformat(first["due"])
        self.assertGreaterEqual(delays, timedelta(milliseconds=510))

    def test_a_step_that_always_fails_ends_its_session(self):
        listing = self.begin_failing(1000)
        self.see(listing, "session.bug-1 {'status': 'failed', 'steps': 2}")
        self.wait_until_idle()
        failed = {**FAILURE, "type": "status", "status": "failed"}
        self.assertEqual(self.events(), [RUNNING, *STEPS[:2], *[FAILURE] * 9, failed])


class Export(PythonGuide):
    def setUp(self):
        super().setUp()
        (code,) = [it for it in code_blocks("docs/guides/events.md", "python") if "duckdb" in it]
        (self.work / "export.py").write_text(code)
        (self.work / "killed.py").write_text(KILLED_EXPORT)
        (self.work / "rows.py").write_text(EXPORTED_ROWS)
        self.leave_open(DEV, "listening on")
        #: The events of each stream, without those that it has inherited.
        self.own = {}

    def create(self, stream, source=None):
        headers = {"Stream-Forked-From": f"/demo/{source}"} if source else {}
        ask("PUT", f"/demo/{stream}", headers=headers)
        self.own[stream] = []

    def append(self, stream, count):
        for _ in range(count):
            event = {"id": os.urandom(4).hex(), "item": "Zoë's tea"}
            ask("POST", f"/demo/{stream}", [event])
            self.own[stream].append(event)

    def delete(self, stream):
        ask("DELETE", f"/demo/{stream}")
        del self.own[stream]

    def expected_rows(self):
        body = {"streams": dict.fromkeys(self.own, "-1")}
        entries = ask("POST", "/-/read/demo?times=true", body)["streams"]
        return [
            [entry["stream"], time, event]
            for entry in sorted(entries, key=lambda entry: entry["stream"])
            for time, event in zip(entry["times"], entry["messages"], strict=True)
            if event in self.own[entry["stream"]]
        ]

    def exported_rows(self):
        return json.loads(self.type("python rows.py"))

    def kill_after(self, statement, count):
        process = self.popen(f"python killed.py {statement} {count}")
        _, errors = process.communicate(timeout=PATIENCE_SECONDS)
        self.assertEqual(process.returncode, -signal.SIGKILL, errors)

    def test_the_export_has_each_event_once_despite_kills_forks_and_deletions(self):
        for number in range(5):
            self.create(f"order-{number}")
            self.append(f"order-{number}", 3)
        self.create("order-fork", source="order-0")
        self.append("order-fork", 2)
        self.create("order-empty-fork", source="order-0")
        self.kill_after("INSERT", 3)
        self.assertLess(0, len(self.exported_rows()))
        self.assertLess(len(self.exported_rows()), 17)
        self.type("python export.py")
        self.assertEqual(self.exported_rows(), self.expected_rows())

        self.delete("order-1")
        self.delete("order-2")
        self.create("order-2", source="order-fork")
        for stream in self.own:
            self.append(stream, 2)
        self.kill_after("DELETE", 2)
        self.type("python export.py")
        rows = self.exported_rows()
        self.assertEqual(rows, self.expected_rows())
        self.assertEqual(len(rows), 23)

    def test_the_redaction_of_a_trimmed_stream_repeats_no_event(self):
        for number in range(8):
            self.create(f"order-{number}")
            self.append(f"order-{number}", 2)
        self.type("python export.py")
        for stream, (first, _) in self.own.items():
            second = len(json.dumps(first)) + 1
            ask("PUT", f"/demo/{stream}/snapshot/{second:020}", {})
            ask("PUT", f"/demo/{stream}/retention/{second:020}")
            ranges = [{"offset": second + len('{"id": "'), "length": 8}]
            ask("POST", f"/demo/{stream}/redactions", {"ranges": ranges})
            self.append(stream, 2)
        for _ in range(2):
            self.type("python export.py")
        exported = [(stream, event) for stream, _, event in self.exported_rows()]
        self.assertEqual(exported, [(it, event) for it in self.own for event in self.own[it]])


if __name__ == "__main__":
    unittest.main()

"""The worker of docs/guides/workers.md with each recipe, and that of docs/guides/events.md."""

import http.server
import json
import re
import threading
import time

from tests.docs.terminal import DEV, PATIENCE_SECONDS, Terminal, blocks, code_blocks, set_up
from tests.support.server import eventually

GUIDE = "docs/guides/workers.md"
WORKER, START, SEND, PARK, DEADLINE, SNOOZE, DIGEST, CUSTOMERS = code_blocks(GUIDE, "js")
(RUN, QUEUE), (SHOW, SKIP) = blocks(GUIDE)
EVENTS = "docs/guides/events.md"
DEMO = "http://127.0.0.1:4437/demo"


def setUpModule():
    set_up()


class MailService(http.server.BaseHTTPRequestHandler):
    """It refuses `bad`. At their first tries, `limited` gets 429, and `hung` gets no response."""

    def do_POST(self):
        name = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["id"]
        is_first = name not in self.server.times
        self.server.times.setdefault(name, []).append(time.monotonic())
        if is_first and name == "hung":
            self.rfile.read()
            return
        status = 422 if name == "bad" else 429 if is_first and name == "limited" else 200
        self.send_response_only(status)
        self.send_header("Retry-After", "2")
        self.end_headers()


class Workers(Terminal):
    def setUp(self):
        super().setUp()
        self.use_typescript_package()
        self.leave_open(DEV, "listening on")
        service = http.server.ThreadingHTTPServer(("127.0.0.1", 0), MailService)
        self.times = service.times = {}
        threading.Thread(target=service.serve_forever, daemon=True).start()
        self.addCleanup(service.server_close)
        self.addCleanup(service.shutdown)
        self.environment["MAIL_URL"] = f"http://127.0.0.1:{service.server_port}"

    def start(self, *functions, code=WORKER):
        """Runs the worker, with these functions in place of those that have their names."""
        for function in functions:
            old = re.search(rf"^{function.split('(')[0]}\(.*?^}}\n", code, re.M | re.S)[0]
            code = code.replace(old, function)
        (self.work / "worker.mjs").write_text(code)
        return self.leave_open(RUN, "")

    def queue(self, stream, *names, method="PUT"):
        mails = json.dumps([{"id": name, "to": name} for name in names])
        self.type(f"curl --fail -X {method} {DEMO}/{stream} --json '{mails}'")

    def wait_for(self, name, tries=1):
        eventually(name, PATIENCE_SECONDS, lambda: len(self.times.get(name, ())) >= tries)

    def test_the_first_worker_sends_a_mail_and_stops(self):
        worker = self.start()
        self.type(QUEUE)
        self.see(worker, "mail to ada@example.com")
        self.stop(worker)

    def test_a_pool_that_starts_now_leaves_out_history(self):
        self.queue("mail-ada", "old")
        create = re.search(r"^const mailer = .*\n", WORKER, re.M)[0]
        worker = self.start(code=WORKER.replace(create, f"{START}console.log('created')\n"))
        self.see(worker, "created")
        self.queue("mail-ada", "new", method="POST")
        self.assertEqual(self.see(worker, "new\n"), "mail to new\n")

    def test_a_rate_limit_delays_a_mail_and_an_operator_skips_a_bad_one(self):
        self.queue("mail-ada", "limited", "bad", "last")
        self.start(SEND)
        self.wait_for("bad", tries=3)
        refused, accepted = self.times["limited"]
        self.assertGreaterEqual(accepted - refused, 2)
        self.assertIn("the mail service says 422", self.type(SHOW))
        self.assertNotIn("last", self.times)
        self.type(f"{SKIP} --yes")
        self.wait_for("last")

    def test_the_bad_mails_of_two_users_are_parked_without_the_rule_of_the_bucket(self):
        rule = "http://127.0.0.1:4437/-/retention-rule/demo -H 'Stream-Retention: max-age=1d'"
        self.type(f"curl --fail -X PUT {rule}")
        self.queue("mail-ada", "bad", "last")
        self.queue("mail-bob", "bad", "last")
        self.start(SEND, PARK)
        self.wait_for("last", tries=2)
        parked = json.loads(self.type(f"curl {DEMO}/parked"))
        jobs = sorted((job["stream"], job["mail"]["id"]) for job in parked)
        self.assertEqual(jobs, [("mail-ada", "bad"), ("mail-bob", "bad")])
        self.assertIn("max-age", self.type(f"curl --head {DEMO}/mail-ada"))
        self.assertNotIn("max-age", self.type(f"curl --head {DEMO}/parked"))

    def test_a_call_that_hangs_is_repeated(self):
        self.queue("mail-ada", "hung", "last")
        self.start(SEND, DEADLINE.replace("10_000", "1000"))
        self.wait_for("last")
        self.assertGreaterEqual(len(self.times["hung"]), 2)

    def types_in(self, stream):
        return [event["type"] for event in json.loads(self.type(f"curl {DEMO}/{stream}"))]

    def store(self, stream, event, method="PUT"):
        self.type(f"curl --fail -X {method} {DEMO}/{stream} --json '{json.dumps(event)}'")

    def wait_for_alarms(self, pool, count):
        def has_them():
            url = f"http://127.0.0.1:4437/-/subscriptions/demo/{pool}"
            info = json.loads(self.type(f"curl {url}"))
            return (info.get("alarms"), info.get("pending_streams")) == (count, 0)

        eventually(f"{count} alarms", PATIENCE_SECONDS, has_them)

    def test_a_snoozed_conversation_is_reopened_unless_it_has_a_reply(self):
        self.store("mail-ada", {"type": "snoozed", "until": 1000 * (time.time() + 3600)})
        self.start(code=re.sub(r"async function handle.*?\n}\n", SNOOZE, WORKER, flags=re.S))
        self.wait_for_alarms("mailer", 1)
        self.store("mail-ada", {"type": "replied"}, "POST")
        self.wait_for_alarms("mailer", 0)
        self.store("mail-ada", {"type": "snoozed", "until": 1000 * time.time() + 300}, "POST")
        expected = ["snoozed", "replied", "snoozed", "reopened"]
        eventually("the alarm", PATIENCE_SECONDS, lambda: self.types_in("mail-ada") == expected)
        self.wait_for_alarms("mailer", 0)

    def test_closing_keeps_an_alarm_unless_a_last_event_ends_the_snooze(self):
        for stream in ("mail-ada", "mail-bob"):
            self.store(stream, {"type": "snoozed", "until": 1000 * (time.time() + 3600)})
        self.start(code=re.sub(r"async function handle.*?\n}\n", SNOOZE, WORKER, flags=re.S))
        self.wait_for_alarms("mailer", 2)
        self.type("headwater close demo/mail-ada")
        last = json.dumps({"type": "closed"})
        self.type(f"curl --fail {DEMO}/mail-bob -H 'Stream-Closed: true' --json '{last}'")
        self.wait_for_alarms("mailer", 1)

    def test_each_digest_is_sent_once_although_the_clock_of_the_worker_is_behind(self):
        behind = "const { now } = Date\nDate.now = () => now() - 3000\n"
        digest = behind + DIGEST.replace("86_400_000", "200")
        self.store("mail-ada", {"type": "subscribed"})
        self.start(SEND, code=re.sub(r"async function handle.*?\n}\n", digest, WORKER, flags=re.S))
        eventually("three digests", PATIENCE_SECONDS, lambda: len(self.times) >= 3)
        self.store("mail-ada", {"type": "unsubscribed"}, "POST")
        self.wait_for_alarms("mailer", 0)
        self.assertEqual({len(tries) for tries in self.times.values()}, {1})

    def test_an_unpaid_order_expires_and_a_paid_one_has_no_alarm(self):
        (self.work / "expiry.mjs").write_text(code_blocks(EVENTS, "js")[1])
        _, (run, place), _ = blocks(EVENTS)
        self.store("order-1", {"type": "placed", "payBy": 1000 * (time.time() + 3600)})
        worker = self.leave_open(run, "order-1 placed")
        self.wait_for_alarms("expiry", 1)
        self.store("order-1", {"type": "paid"}, "POST")
        self.type(place.replace("+ 5", "+ 1"))
        self.see(worker, "order-42 expired")
        self.wait_for_alarms("expiry", 0)
        self.assertEqual(self.types_in("order-1"), ["placed", "paid"])
        self.assertEqual(self.types_in("order-42"), ["placed", "expired"])

    def test_a_customer_does_not_wait_for_the_backlog_of_another(self):
        server = DEMO.removesuffix("/demo")
        self.type(f"curl --fail -X PUT {server}/acme")
        mails = [{"id": "slow"}]
        appends = [{"stream": f"mail-{no}", "create": True, "messages": mails} for no in range(200)]
        self.type(f"curl --fail {server}/-/append/acme --json '{json.dumps({'appends': appends})}'")
        slow = SEND.split("\n")[0] + "\n  console.log(mail.id)\n"
        slow += "  await new Promise((resolve) => setTimeout(resolve, 2000))\n}\n"
        worker = self.start(slow, code=WORKER.split("const mailer")[0] + CUSTOMERS)
        self.see(worker, "slow\n" * 5)
        self.type(f"""curl --fail -X PUT {server}/globex/mail-0 --json '{{"id":"quick"}}'""")
        self.assertLess(self.see(worker, "quick\n").count("slow"), 100)

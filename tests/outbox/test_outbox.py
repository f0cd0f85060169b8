"""The SQL and the relay of the guide for an outbox, as they stand there, on a real PostgreSQL."""

import json
import os
import signal
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count

import psycopg

from tests.docs.terminal import PATIENCE_SECONDS, code_blocks
from tests.support.postgres import running_postgres
from tests.support.server import BUCKET, Server, eventually, free_port

GUIDE = "docs/guides/outbox.md"
TABLES, PAY, NEW_PRODUCER, NEW_PRODUCERS = code_blocks(GUIDE, "sql")
(RELAY,) = code_blocks(GUIDE, "python")
ROOT_KEY = "a-root-key-that-only-tests-have-0123456789"
HEADERS = {"Authorization": f"Bearer {ROOT_KEY}", "Content-Type": "application/json"}

#: Kills the relay when Headwater has stored its first request, before it can delete the rows.
KILL_AFTER_APPEND = """
import httpx, os
post = httpx.Client.post
httpx.Client.post = lambda *given, **named: (post(*given, **named), os.kill(os.getpid(), 9))
"""


class Outbox(unittest.TestCase):
    databases = count()

    @classmethod
    def setUpClass(cls):
        cls.postgres = cls.enterClassContext(running_postgres())

    def setUp(self):
        name = f"shop{next(self.databases)}"
        with psycopg.connect(f"{self.postgres.url}/postgres", autocommit=True) as admin:
            admin.execute(f"CREATE DATABASE {name}")
        self.database = f"{self.postgres.url}/{name}"
        self.db = self.connect()
        self.db.execute(TABLES)
        # A key for each event would be refused.
        flags = ("--auth", "--max-producers", "2")
        options = {"port": free_port(), "environment": {"HEADWATER_ROOT_KEY": ROOT_KEY}}
        self.server = self.enterContext(Server.temporary(*flags, **options))
        scopes = json.dumps({"scopes": [f"{BUCKET}:create,append"]})
        self.key = json.loads(self.server.ask("POST", "/-/keys", scopes, HEADERS).body)["token"]

    def connect(self):
        return self.enterContext(psycopg.connect(self.database, autocommit=True))

    def start_relay(self, prelude=""):
        environment = os.environ | {
            "DATABASE_URL": self.database,
            "APPEND_URL": f"{self.server.url}/-/append/{BUCKET}",
            "STREAM_AUTH": f"Bearer {self.key}",
            "NO_PROXY": "127.0.0.1",
        }
        relay = subprocess.Popen([sys.executable, "-c", prelude + RELAY], env=environment)
        self.addCleanup(self.kill, relay)
        return relay

    def kill(self, relay):
        relay.kill()
        self.assertEqual(relay.wait(), -signal.SIGKILL, "the relay has ended by itself")

    def enqueue(self, stream, event, db=None):
        (db or self.db).execute("SELECT enqueue(%s, %s)", [stream, json.dumps(event)])

    def waiting(self):
        return self.db.execute("SELECT stream, error FROM outbox ORDER BY id").fetchall()

    def wait_until(self, what, is_true):
        eventually(what, PATIENCE_SECONDS, is_true)

    def drain(self):
        relay = self.start_relay()
        self.wait_until("an empty outbox", lambda: not self.waiting())
        self.kill(relay)

    def ask(self, method, stream, **headers):
        return self.server.ask(method, f"/{BUCKET}/{stream}", headers=HEADERS | headers)

    def events(self, stream):
        response = self.ask("GET", stream)
        return json.loads(response.body) if response.status == 200 else []

    def test_only_a_committed_event_arrives(self):
        self.db.execute("CREATE TABLE orders AS SELECT 17 AS id, 'placed' AS status")
        self.db.execute(PAY.replace("COMMIT", "ROLLBACK"))
        self.db.execute(PAY)
        unusual = ["Zoë's \"tea\" 🍵", [1, 2], 2**70, None]
        for event in unusual:
            self.enqueue("order-17", event)
        self.drain()
        self.assertEqual(self.events("order-17"), [{"type": "paid"}, *unusual])

    def test_a_bad_name_or_a_huge_event_fails_its_transaction(self):
        for stream, event in [("a/b", 1), ("streams", 1), ("a" * 58, 1), ("a", "x" * 100_000)]:
            with self.assertRaises(psycopg.errors.CheckViolation):
                self.enqueue(stream, event)

    def test_a_relay_that_dies_before_it_deletes_stores_no_duplicate(self):
        for number in range(450):
            self.enqueue(f"order-{number % 3}", number)
        for _ in range(2):
            self.assertEqual(self.start_relay(KILL_AFTER_APPEND).wait(PATIENCE_SECONDS), -9)
            self.assertEqual(self.events("order-0"), list(range(0, 200, 3)))
            self.assertEqual(len(self.waiting()), 450)
        self.drain()
        for first in range(3):
            self.assertEqual(self.events(f"order-{first}"), list(range(first, 450, 3)))

    def test_a_transaction_that_commits_after_a_later_one_is_not_skipped(self):
        slow = self.connect()
        self.start_relay()
        with slow.transaction():
            self.enqueue("order-1", "early id", slow)
            self.enqueue("order-2", "late id")
            self.wait_until("the later event", lambda: self.events("order-2"))
            self.assertEqual(self.events("order-1"), [])
        self.wait_until("the earlier event", lambda: self.events("order-1") == ["early id"])

    def test_events_have_the_order_of_their_commits_despite_kills_and_two_relays(self):
        self.db.execute("CREATE TABLE totals AS SELECT generate_series(0, 2) AS id, 0 AS total")
        add = "UPDATE totals SET total = total + 1 WHERE id = %s RETURNING total"
        is_done = False

        def write(db):
            for turn in range(100_000):
                if is_done:
                    return
                with db.transaction(force_rollback=turn % 7 == 0):
                    (total,) = db.execute(add, [turn % 3]).fetchone()
                    self.enqueue(f"total-{turn % 3}", total, db)
                    db.execute("SELECT pg_sleep(random() / 100)")

        def wait_for_progress():
            before = len(self.events("total-0"))
            self.wait_until("more events", lambda: len(self.events("total-0")) > before + 5)

        with ThreadPoolExecutor() as pool:
            writers = [pool.submit(write, self.connect()) for _ in range(4)]
            try:
                relays = [self.start_relay(), self.start_relay()]
                for turn in range(6):
                    wait_for_progress()
                    self.kill(relays.pop(0))
                    relays.append(self.start_relay())
                    if turn % 3 == 0:
                        self.server.kill()
                        self.server.start()
            finally:
                is_done = True
        for writer in writers:
            writer.result()
        self.wait_until("an empty outbox", lambda: not self.waiting())
        for number, total in self.db.execute("SELECT * FROM totals"):
            self.assertEqual(self.events(f"total-{number}"), list(range(1, total + 1)))

    def test_a_refused_stream_keeps_its_events_and_holds_up_no_other(self):
        self.assertEqual(self.ask("PUT", "closed", **{"Stream-Closed": "true"}).status, 201)
        for number in range(250):
            self.enqueue("closed", number)
        self.enqueue("open", "goes on")
        self.start_relay()
        self.wait_until("the other stream", lambda: self.events("open") == ["goes on"])
        self.assertEqual(self.waiting()[0], ("closed", "STREAM_CLOSED"))
        self.assertEqual(self.ask("DELETE", "closed").status, 204)
        self.db.execute("UPDATE outbox SET retry_at = now() WHERE retry_at IS NOT NULL")
        self.wait_until("the retry", lambda: self.events("closed") == list(range(250)))

    def test_a_deleted_stream_continues_with_a_new_producer(self):
        self.enqueue("order-17", "deleted")
        self.drain()
        self.assertEqual(self.ask("DELETE", "order-17").status, 204)
        for number in range(3):
            self.enqueue("order-17", number)
        relay = self.start_relay()
        self.wait_until("the gap", lambda: self.waiting() == [("order-17", "PRODUCER_GAP")] * 3)
        self.kill(relay)
        self.db.execute(NEW_PRODUCER)
        self.drain()
        self.assertEqual(self.events("order-17"), [0, 1, 2])

    def test_a_failover_to_a_replica_that_lacks_a_commit_drops_no_later_event(self):
        self.enqueue("order-17", "replicated")
        copy = ["--write-recovery-conf", "--checkpoint=fast", "--no-sync"]
        self.postgres.run("pg_basebackup", "--dbname", self.database, "--pgdata=replica", *copy)
        self.enqueue("order-17", "not replicated")
        self.drain()
        self.postgres.crash()
        self.postgres.start("replica")
        self.postgres.run("pg_ctl", "promote")
        self.db = self.connect()
        self.enqueue("order-17", "after the failover")
        self.drain()
        expected = ["replicated", "not replicated", "after the failover"]
        self.assertEqual(self.events("order-17"), expected)

    def test_events_arrive_once_and_in_order_after_a_crash(self):
        self.enqueue("order-17", "sent")
        self.assertEqual(self.start_relay(KILL_AFTER_APPEND).wait(PATIENCE_SECONDS), -9)
        self.enqueue("order-17", "waiting")
        self.postgres.crash()
        self.postgres.start()
        self.db = self.connect()
        self.enqueue("order-17", "after the crash")
        # A gap refuses the old producer's last event, as a temporary error could.
        self.db.execute("UPDATE outbox SET seq = 2 WHERE seq = 1")
        relay = self.start_relay()
        self.wait_until("the refusal", lambda: ("order-17", "PRODUCER_GAP") in self.waiting())
        self.kill(relay)
        self.assertEqual(self.events("order-17"), ["sent"])
        self.db.execute("UPDATE outbox SET seq = 1, retry_at = NULL WHERE seq = 2")
        self.drain()
        self.assertEqual(self.events("order-17"), ["sent", "waiting", "after the crash"])

    def test_the_crash_of_one_process_starts_new_producers(self):
        """The start time stays, although `synchronous_commit = off` can lose commits."""
        self.enqueue("order-17", "before")
        os.kill(self.db.info.backend_pid, signal.SIGKILL)

        def has_recovered():
            with suppress(psycopg.OperationalError):
                self.db = self.connect()
                return not self.db.execute("TABLE outbox_streams").fetchall()

        self.wait_until("the recovery", has_recovered)
        self.enqueue("order-17", "after")
        self.drain()
        self.assertEqual(self.events("order-17"), ["before", "after"])

    def test_the_restore_of_a_dump_on_the_same_server_drops_no_later_event(self):
        self.enqueue("order-17", "in the dump")
        self.postgres.run("pg_dump", "--format=custom", "--file=dump", self.database)
        self.enqueue("order-17", "after the dump")
        self.drain()
        self.postgres.run("pg_restore", "--clean", "--dbname", self.database, "dump")
        self.enqueue("order-17", "after the restore")
        self.drain()
        expected = ["in the dump", "after the dump", "after the restore"]
        self.assertEqual(self.events("order-17"), expected)

    def test_new_producers_keep_restored_rows_from_losing_events(self):
        self.enqueue("order-17", "in the backup")
        for table in ("outbox", "outbox_streams"):
            self.db.execute(f"CREATE TABLE saved_{table} AS TABLE {table}")
        self.enqueue("order-17", "after the backup")
        self.drain()
        for table in ("outbox", "outbox_streams"):
            restore = f"INSERT INTO {table} OVERRIDING SYSTEM VALUE TABLE saved_{table}"
            self.db.execute(f"TRUNCATE {table}; {restore}")
        self.db.execute(NEW_PRODUCERS)
        self.enqueue("order-17", "after the restore")
        self.drain()
        expected = ["in the backup", "after the backup", "after the restore"]
        self.assertEqual(self.events("order-17"), expected)


if __name__ == "__main__":
    unittest.main()

"""The guide on sharding, with loopback addresses, moto and HAProxy."""

import concurrent.futures
import contextlib
import http.client
import itertools
import json
import re
import secrets
import shutil
import sys
import threading
import unittest

from terminal import PATIENCE_SECONDS, ROOT, Terminal, code_blocks, commands, set_up

sys.path.insert(0, str(ROOT / "tests/stores"))

import stores
from server import Answer, end_process, eventually

GUIDE = "docs/guides/several-clusters.md"
ROOT_KEY = secrets.token_hex(32)
SHARED, A, B = 4437, 4441, 4442
#: A pause between the requests of a client, to leave the processor to the servers.
CLIENT_PAUSE_SECONDS = 0.02


def setUpModule():
    set_up()


def on_loopback(language):
    return [block.replace("10.0.", "127.0.") for block in code_blocks(GUIDE, language)]


def ask(method, path, body=None, port=SHARED, key=ROOT_KEY):
    """The answer of HAProxy, or `None` without one."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_SECONDS)
    headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
    with contextlib.closing(connection), contextlib.suppress(OSError, http.client.HTTPException):
        connection.request(method, path, body, headers)
        return Answer(connection.getresponse())
    return None


def status(*request, **options):
    answer = ask(*request, **options)
    return answer and answer.status


class Clients:
    """A writer of numbers, and a reader that goes on at its offset."""

    def __init__(self, stream):
        self.stream = stream
        self.acknowledged = []
        self.read = []
        self.failures = 0
        self.is_stopped = threading.Event()

    def write(self):
        for number in itertools.count():
            if self.is_stopped.wait(CLIENT_PAUSE_SECONDS):
                return
            if status("POST", self.stream, str(number)) == 204:
                self.acknowledged.append(number)
            else:
                self.failures += 1

    def follow(self):
        offset = "-1"
        while not self.is_stopped.wait(CLIENT_PAUSE_SECONDS):
            answer = ask("GET", f"{self.stream}?offset={offset}")
            if answer and answer.status == 200:
                self.read += json.loads(answer.body)
                offset = answer["stream-next-offset"]
            else:
                self.failures += 1

    def wait_for_progress(self):
        """Waits until the reader has a message that is written from now on."""
        count = len(self.acknowledged) + 2

        def is_read():
            return len(self.acknowledged) >= count and self.acknowledged[count - 1] in self.read

        eventually(f"progress in {self.stream}", PATIENCE_SECONDS, is_read)
        return self.acknowledged[:count]


@unittest.skipUnless(shutil.which("haproxy"), "haproxy is not installed")
class SeveralClusters(Terminal):
    def run_block(self, block):
        """What the commands print on stdout and stderr."""
        return "".join(self.type(f"{command} 2>&1") for command in block)

    def start(self, exports, serves, haproxy):
        """Starts the clusters and HAProxy, and returns the nodes."""
        store = self.enterContext(stores.moto())
        self.environment |= store.env
        own_values = {"s3://acme-streams": store.url, "…": ROOT_KEY}
        script = "\n".join(exports)
        for example, own in own_values.items():
            script = script.replace(example, own)
        (self.work / "exports").write_text(script)
        variables = self.type("bash -c '. ./exports; env -0'").split("\0")
        self.environment |= dict(variable.split("=", 1) for variable in variables if variable)
        nodes = [
            self.leave_open(f"{serve} --data-dir node-{number}", "listening on")
            for number, serve in enumerate(serves)
        ]
        (self.work / "buckets.map").write_text(*on_loopback("text"))
        (self.work / "haproxy.cfg").write_text(*on_loopback("haproxy"))
        self.addCleanup(end_process, self.popen(*haproxy))
        eventually("HAProxy", PATIENCE_SECONDS, lambda: status("GET", "/-/buckets") == 200)
        return nodes

    def start_clients(self, stream):
        self.assertEqual(status("PUT", stream, "[]"), 201)
        clients = Clients(stream)
        threads = self.enterContext(concurrent.futures.ThreadPoolExecutor())
        for task in (threads.submit(clients.write), threads.submit(clients.follow)):
            self.addCleanup(task.result)
        self.addCleanup(clients.is_stopped.set)
        clients.wait_for_progress()
        return clients

    def begin_append(self, stream):
        """A connection on which the body of an append is still to be sent."""
        connection = http.client.HTTPConnection("127.0.0.1", SHARED, timeout=PATIENCE_SECONDS)
        self.addCleanup(connection.close)
        headers = {"Authorization": f"Bearer {ROOT_KEY}", "Content-Type": "application/json"}
        connection.request("POST", stream, None, headers | {"Content-Length": "1"})
        return connection

    def assert_each_route_reaches_the_cluster_of(self, bucket, key):
        """Only that cluster knows `key`, so another one answers 401."""
        routes = json.loads(ask("GET", "/-/openapi.json").body)["paths"]
        encoded = f"/%{ord(bucket[0]):x}{bucket[1:]}/orders"
        requests = [("GET", encoded), ("GET", f"/-/audit-log?bucket={bucket}")]
        for template, methods in routes.items():
            # These three take the token of a wake, and no key.
            if "{bucket}" in template and not template.endswith(("/ack", "/callback", "/release")):
                path = re.sub(r"\{\w+\}", "0", template.replace("{bucket}", bucket))
                method = next(name for name in ("get", "post", "put", "delete") if name in methods)
                requests.append((method.upper(), path))
        self.assertGreater(len(requests), 30)
        for method, path in requests:
            self.assertEqual(status(method, path, port=A, key=key), 401, path)
            self.assertNotIn(status(method, path, key=key), (None, 401, 503), path)

    def assert_nothing_is_lost(self, clients):
        acknowledged = clients.wait_for_progress()
        stored = json.loads(ask("GET", clients.stream).body)
        for messages in (stored, list(clients.read)):
            self.assertEqual(messages, sorted(set(messages)))
            self.assertLessEqual(set(acknowledged), set(messages))

    def test_a_killed_owner_affects_one_cluster_and_a_move_loses_nothing(self):
        exports, serves, haproxy, create, copy, recreate, move, delete = commands(on_loopback("sh"))
        owner_of_a, *_ = self.start(exports, serves, haproxy)
        acme_key, globex_key = re.findall(r"hw_\S+", self.run_block(create))
        acme = self.start_clients("/acme/orders")
        globex = self.start_clients("/globex/orders")
        self.assertEqual(status("HEAD", "/globex/orders", port=A), 404)
        self.assert_each_route_reaches_the_cluster_of("globex", globex_key)

        owner_of_a.kill()
        owner_of_a.wait()
        self.assert_nothing_is_lost(acme)

        notes = self.run_block(copy)
        self.assertRegex(notes, "limits of .*acme.* are not copied: max_streams=1000")
        self.assertRegex(notes, "API keys for .*acme.* are not copied")
        (new_key,) = re.findall(r"hw_\S+", self.run_block(recreate))
        late = self.begin_append("/acme/orders")
        self.run_block(move[:1])
        self.assertEqual(status("HEAD", "/acme/orders"), 503)
        self.run_block(move[1:])
        # The old cluster stores this append after the last copy, so it must not be acknowledged.
        late.send(b"0")
        self.assertEqual(late.getresponse().status, 503)
        self.run_block(delete)
        self.assert_nothing_is_lost(acme)
        self.assertEqual(status("HEAD", "/acme/orders", port=A), 404)
        self.assertEqual(status("HEAD", "/acme/orders", key=acme_key), 401)
        self.assertEqual(status("HEAD", "/acme/orders", key=new_key), 200)
        self.assertIn("acme b\n", (self.work / "buckets.map").read_text())

        self.assert_nothing_is_lost(globex)
        self.assertEqual(globex.failures, 0)

"""The guide on splits and on moving a bucket, with loopback addresses, MinIO and HAProxy."""

import concurrent.futures
import contextlib
import http.client
import itertools
import json
import re
import secrets
import shutil
import threading
import unittest

from tests.docs.terminal import PATIENCE_SECONDS, ROOT, Terminal, code_blocks, commands, set_up
from tests.stores import stores
from tests.support.server import Answer, end_process, eventually

GUIDE = "docs/guides/several-clusters.md"
FILES = "deploy/clusters/"
ROOT_KEY = secrets.token_hex(32)
SHARED, A, B = 4437, 4441, 4442
#: A pause between the requests of a client, to leave the processor to the servers.
CLIENT_PAUSE_SECONDS = 0.02
#: No node forwards a request with this `Via`, so its answer shows where HAProxy has sent it.
LAST_HOP = ", ".join(["1.1 headwater-cluster-0"] * 8)


def setUpModule():
    set_up()


def on_loopback(text):
    return text.replace("10.0.", "127.0.")


(EXPORTS, OLD_NODES, HAPROXY, CREATE, NEW_NODES, SPLIT, STATUS, ROUTE, _HELM, SOURCE_EXPORTS,
 IMPORT, RECREATE, PAUSE, COPY_POOL, SWITCH) = commands(map(on_loopback, code_blocks(GUIDE, "sh")))


def ask(method, path, body=None, port=SHARED, key=ROOT_KEY, via=LAST_HOP):
    """The answer of HAProxy, or `None` without one."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_SECONDS)
    headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
    with contextlib.closing(connection), contextlib.suppress(OSError, http.client.HTTPException):
        connection.request(method, path, body, headers | ({"Via": via} if via else {}))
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
            if status("POST", self.stream, str(number), via=None) == 204:
                self.acknowledged.append(number)
            else:
                self.failures += 1

    def follow(self):
        offset = "-1"
        while not self.is_stopped.wait(CLIENT_PAUSE_SECONDS):
            answer = ask("GET", f"{self.stream}?offset={offset}", via=None)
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

    def export(self, script):
        (self.work / "exports").write_text(script)
        variables = self.type("bash -c '. ./exports; env -0'").split("\0")
        self.environment |= dict(variable.split("=", 1) for variable in variables if variable)

    def start(self):
        """Starts the first cluster and HAProxy. Returns the keys of both buckets."""
        store = self.enterContext(stores.minio())
        self.environment |= store.env
        own_values = {"s3://acme-streams": store.url, "…": ROOT_KEY}
        script = "\n".join(EXPORTS)
        for example, own in own_values.items():
            script = script.replace(example, own)
        self.export(script)
        self.old_nodes = self.serve(OLD_NODES)
        for file in (ROOT / FILES).iterdir():
            (self.work / file.name).write_text(on_loopback(file.read_text()))
        self.addCleanup(end_process, self.popen(*HAPROXY))
        self.wait_for(A)
        return re.findall(r"hw_\S+", self.run_block(CREATE))

    def serve(self, nodes):
        return [self.leave_open(f"{it} --data-dir n{self.typed}", "listening on") for it in nodes]

    def wait_for(self, port):
        def answers():
            return status("GET", "/-/buckets", port=port) == 200

        eventually("a cluster behind HAProxy", PATIENCE_SECONDS, answers)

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
        """The other cluster refuses the bucket, and does not know `key`."""
        routes = json.loads(ask("GET", "/-/openapi.json").body)["paths"]
        encoded = f"/%{ord(bucket[0]):x}{bucket[1:]}/orders"
        requests = [("GET", encoded), ("GET", f"/-/audit-log?bucket={bucket}")]
        for path in (encoded, f"/ds/{bucket}/orders"):
            requests.append(("POST", "/-/links", json.dumps({"path": path})))
        for template, methods in routes.items():
            # These three take the token of a wake, and no key.
            if "{bucket}" in template and not template.endswith(("/ack", "/callback", "/release")):
                path = re.sub(r"\{\w+\}", "0", template.replace("{bucket}", bucket))
                method = next(name for name in ("get", "post", "put", "delete") if name in methods)
                requests.append((method.upper(), path))
        self.assertGreater(len(requests), 30)
        for request in requests:
            self.assertIn(status(*request, port=A, key=key), (401, 421), request)
            self.assertNotIn(status(*request, key=key), (None, 401, 421, 503), request)

    def assert_keys_are_those_of_the_cluster_of(self, bucket):
        rotated = ask("POST", "/-/webhook-keys", port=B).body
        self.assertEqual(ask("GET", f"/v1/stream/__ds/jwks.json?bucket={bucket}").body, rotated)
        self.assertNotEqual(ask("GET", "/v1/stream/__ds/jwks.json").body, rotated)

        created = ask("POST", "/-/keys", json.dumps({"scopes": [f"{bucket}/*:read"]}))
        key = json.loads(created.body)
        self.assertEqual(status("DELETE", f"/-/keys/{key['key_id']}"), 421)
        self.assertEqual(status("HEAD", f"/{bucket}/orders", key=key["token"]), 200)
        self.assertEqual(status("DELETE", f"/-/keys/{key['key_id']}?bucket={bucket}"), 204)
        self.assertEqual(status("HEAD", f"/{bucket}/orders", key=key["token"]), 401)

    def assert_nothing_is_lost(self, clients):
        acknowledged = clients.wait_for_progress()
        stored = json.loads(ask("GET", clients.stream).body)
        for messages in (stored, list(clients.read)):
            self.assertEqual(messages, sorted(set(messages)))
            self.assertLessEqual(set(acknowledged), set(messages))

    def test_a_split_fails_no_request_and_a_killed_owner_then_affects_one_cluster(self):
        acme_key, _ = self.start()
        acme = self.start_clients("/acme/orders")
        globex = self.start_clients("/globex/orders")
        self.serve(NEW_NODES)
        self.wait_for(B)
        self.run_block(SPLIT)
        self.run_block(STATUS)
        acme.wait_for_progress()
        self.run_block(ROUTE)
        self.assert_nothing_is_lost(acme)
        self.assert_nothing_is_lost(globex)
        self.assertEqual(globex.failures, 0)
        self.assert_each_route_reaches_the_cluster_of("acme", acme_key)
        self.assert_keys_are_those_of_the_cluster_of("acme")
        self.assertIn("\nacme b\n", (self.work / "buckets.map").read_text())

        self.old_nodes[0].kill()
        self.assert_nothing_is_lost(globex)
        self.assert_nothing_is_lost(acme)
        self.assertEqual(acme.failures, 0)

    def test_a_move_with_import_loses_nothing(self):
        old_key, _ = self.start()
        self.serve([NEW_NODES[0].replace("--split-from $STORE/a", "")])
        self.wait_for(B)
        acme = self.start_clients("/acme/orders")
        self.export(*SOURCE_EXPORTS)
        pool, year_2120_ms = "/-/subscriptions/acme/jobs", 4_733_510_400_000
        alarm = {"cursors": [{"stream": "orders", "offset": "now", "alarm_at_ms": year_2120_ms}]}
        self.assertEqual(ask("PUT", pool, '{"type":"pool","pattern":"orders"}').status, 201)
        self.assertEqual(ask("POST", f"{pool}/seek", json.dumps(alarm)).status, 204)
        (old_link,) = json.loads(ask("GET", pool).body)["streams"]
        notes = self.run_block(IMPORT)
        self.assertRegex(notes, "limits of .*acme.* are not copied: max_streams=1000")
        self.assertRegex(notes, "API keys for .*acme.* are not copied")
        (new_key,) = re.findall(r"hw_\S+", self.run_block(RECREATE))
        late = [self.begin_append("/acme/orders") for _ in range(2)]
        acme.wait_for_progress()
        self.run_block(PAUSE)
        self.run_block(COPY_POOL)
        # These appends reach the old cluster after the last copy, so none may be acknowledged.
        late[0].send(b"0")
        self.assertEqual(late[0].getresponse().status, 503)
        self.run_block(SWITCH)
        (link,) = json.loads(ask("GET", pool).body)["streams"]
        self.assertEqual(link["acked_offset"], old_link["acked_offset"])
        self.assertEqual(link["alarm_at_ms"], year_2120_ms)
        late[1].send(b"0")
        self.assertEqual(late[1].getresponse().status, 404)
        self.assert_nothing_is_lost(acme)
        self.assertEqual(status("HEAD", "/acme/orders", key=old_key), 401)
        self.assertEqual(status("HEAD", "/acme/orders", key=new_key), 200)

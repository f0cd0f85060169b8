"""With --forward-moved, any node serves any bucket. Each test makes many checks on its clusters."""

import concurrent.futures
import http.client
import json
import random
import ssl
import threading
import time

from tests.cluster.gateway import DENY
from tests.cluster.nodes import GUARD_SECONDS, is_ready, metric, pause, wait_until
from tests.cluster.relay import RecordingRelay
from tests.cluster.uplinks import events, finish, live_readers, served, total, wait_for_uplinks
from tests.split.clusters import FAST, ROOT_KEY, SplitTest, ask, headers_with, wait_until_it_serves
from tests.support.certificates import make_certificate

#: No owner is replaced unless it stops.
FLAGS = ("--forward-moved", "--public-metrics", "--takeover-after=1h", "--long-poll-timeout=5m")
CLIENT_ADDRESS = "127.0.0.9"
#: A pause between the requests of a client, to leave the processor to the servers.
CLIENT_PAUSE_SECONDS = 0.05
STORE_LATENCY_SECONDS = 0.05
HOPS_MAX = 8
#: Twice as long as a copy in memory may become, and a rest.
LONG_SNAPSHOT_BYTES = (8 << 20) + 100_000


def forwarded(node, outcome="answered"):
    return metric(node, f'headwater_forwarded_requests_total{{outcome="{outcome}"}}')


class Client:
    """A writer that never retries, and a reader that ends at an error status, at one node."""

    def __init__(self, test, node, path, key):
        self.test, self.node, self.path, self.key = test, node, path, key
        self.sent, self.received = [], []
        self.is_stopped = threading.Event()
        test.create(node, path)
        test.addCleanup(self.is_stopped.set)
        threads = concurrent.futures.ThreadPoolExecutor()
        self.tasks = [threads.submit(self.write), threads.submit(self.read)]

    def write(self):
        while not self.is_stopped.wait(CLIENT_PAUSE_SECONDS):
            self.test.expect(204, self.node, "POST", self.path, len(self.sent), key=self.key)
            self.sent.append(len(self.sent))
        self.test.expect(204, self.node, "POST", self.path, None, {"Stream-Closed": "true"})

    def read(self):
        control = {"streamNextOffset": "-1"}
        while not control.get("streamClosed"):
            path = f"{self.path}?live=sse&offset={control['streamNextOffset']}"
            response = self.test.begin(self.node, "GET", path, key=self.key).getresponse()
            self.test.assertEqual(response.status, 200)
            pending = []
            try:
                # The response can end after its first line, which belongs to no event.
                response.readline()
                for event in events(response):
                    if event.get("event") == "data":
                        pending += json.loads(event["data"])
                    elif event.get("event") == "control":
                        control = json.loads(event["data"])
                        self.received += pending
                        pending = []
            except http.client.IncompleteRead:
                continue

    def wait_for_progress(self):
        count = len(self.sent) + 2

        def has_progress():
            for task in self.tasks:
                if task.done():
                    task.result()
            return len(self.received) >= count

        wait_until(f"progress in {self.path}", has_progress)

    def verify(self):
        self.wait_for_progress()
        self.is_stopped.set()
        for task in self.tasks:
            task.result(GUARD_SECONDS)
        self.test.assertEqual(self.received, self.sent)


class ForwardingTest(SplitTest):
    def recorded_address(self, entry, owner, path, headers=None):
        """The client's address in the audit log of `owner`, after a deletion at `entry`."""
        self.create(entry, path)
        connection = entry.connect()
        self.addCleanup(connection.close)
        connection.source_address = (CLIENT_ADDRESS, 0)
        deleted = entry.ask(
            "DELETE", path, None, headers_with(ROOT_KEY) | (headers or {}), connection
        )
        self.assertEqual(deleted.status, 204, deleted.body)
        records = self.get(owner, "/-/audit-log?action=delete_stream")["records"]
        return max(records, key=lambda record: record["seq"])["address"]

    def wait_for_the_turn_of(self, standby, entry, path):
        before = served(standby)

        def has_served():
            self.expect(200, entry, "GET", path)
            return served(standby) > before

        wait_until("a request at the standby", has_served)


class DuringASplit(ForwardingTest):
    def begin_uploads(self, node, name, key):
        """Sends half of each kind of body. Returns a function that sends the rest, and checks."""
        short, long = "x" * 10_000, "y" * (1 << 20)
        snapshot = f"/acme/{name}-state/snapshot/{0:020}"
        many = {"appends": [{"stream": f"{name}-many", "messages": [short]}]}
        self.create(node, *(f"/acme/{name}-{kind}" for kind in ("short", "long", "state", "many")))
        begun = []
        for method, path, value, read_at, stored in [
            ("POST", f"/acme/{name}-short", short, None, [short]),
            ("POST", f"/acme/{name}-long", long, None, [long]),
            ("PUT", f"/acme/{name}-new", [short], None, [short]),
            ("PUT", snapshot, short, None, short),
            ("POST", "/-/append/acme", many, f"/acme/{name}-many", [short]),
        ]:
            body = json.dumps(value).encode()
            half = len(body) // 2
            length = {"Content-Length": len(body)}
            connection = self.begin(node, method, path, body[:half], length, key)
            begun.append((connection, body[half:], read_at or path, stored))

        def complete():
            for connection, rest, path, stored in begun:
                connection.send(rest)
                answer = finish(connection)
                self.assertLess(answer.status, 300, (path, answer.body))
                self.assertTrue(self.get(node, path) == stored, path)

        return complete

    def begin_long_snapshot(self, owner, key):
        """Sends all but the last byte. Returns a function that sends that, and checks."""
        body = random.Random(0).randbytes(LONG_SNAPSHOT_BYTES)
        path = f"/acme/large/snapshot/{0:020}"
        self.create(owner, "/acme/large")
        headers = {"Content-Length": len(body), "Content-Type": "application/octet-stream"}
        connection = self.begin(owner, "PUT", path, body[:-1], headers, key)
        self.assertLessEqual(metric(owner, "headwater_body_memory_bytes"), 4 << 20)

        def complete():
            connection.send(body[-1:])
            answer = finish(connection)
            self.assertEqual(answer.status, 204, answer.body)
            self.assertTrue(self.expect(200, owner, "GET", path).body == body)

        return complete

    def begin_polls(self, node, key):
        """Long-polls at an offset, at `now`, and of many streams."""
        before = live_readers(node)
        path = "/acme/quiet?live=long-poll&offset="
        many = json.dumps({"streams": {"quiet": "now"}})
        polls = [
            self.begin(node, "GET", f"{path}{0:020}", key=key),
            self.begin(node, "GET", f"{path}now", key=key),
            self.begin(node, "POST", "/-/read/acme?live=long-poll", many, key=key),
        ]
        wait_until("the long-polls", lambda: live_readers(node) == before + len(polls))
        return polls

    def test_clients_that_stay_at_their_node_see_no_error(self):
        store = self.gateway()
        old = [self.old_node("a1", *FLAGS, gateway=store), self.old_node("a2", *FLAGS)]
        new = [self.new_node(name, *FLAGS) for name in ("b1", "b2")]
        wait_for_uplinks(old[1])
        self.create(old[0], "/acme", "/globex", "/acme/quiet")
        key = self.create_key(old[0], "acme:admin")["token"]
        staying_key = self.create_key(old[0], "globex:read,append")["token"]
        polls = [self.begin_polls(node, key) for node in old]
        uploads = [self.begin_long_snapshot(old[0], key)]
        uploads += [self.begin_uploads(node, f"key{no}", key) for no, node in enumerate(old)]
        clients = [Client(self, node, f"/acme/{node.port}", key) for node in old]
        clients += [Client(self, node, f"/globex/{node.port}", staying_key) for node in new]
        store.fault = lambda _method, _path: time.sleep(STORE_LATENCY_SECONDS)
        for client in clients:
            client.wait_for_progress()

        self.split(old[0], "--bucket=acme")

        for client in clients:
            client.verify()
        for complete in uploads:
            complete()
        self.expect(204, old[0], "POST", "/acme/quiet", "news")
        for at_offset, at_now, of_many in polls:
            self.assertEqual(json.loads(finish(at_offset).body), ["news"])
            position = finish(at_now)
            self.assertEqual((position.status, position["stream-next-offset"]), (204, f"{0:020}"))
            positions = finish(of_many)
            self.assertEqual(positions.status, 200, positions.body)
            self.assertIn(f'"{0:020}"'.encode(), positions.body)
        self.assertEqual([forwarded(node, "failed") for node in old + new], [0] * 4)


class AfterASplit(ForwardingTest):
    def relayed_node(self, name):
        relay = RecordingRelay(self)
        self.relays.append(relay)
        return self.new_node(name, *FLAGS, *relay.flags, port=relay.target)

    def test_any_node_serves_any_bucket(self):
        self.relays = []
        self.old = [self.old_node(name, *FLAGS) for name in ("a1", "a2")]
        self.create(self.old[0], "/acme", "/beta", "/globex", "/acme/news", "/globex/news")
        self.key = self.create_key(self.old[0], "acme:admin")["token"]
        self.new = [self.relayed_node("b1")]
        self.split(self.old[0], "--bucket=acme", "--bucket=beta")
        self.new.append(self.relayed_node("b2"))
        self.wait_for_the_end(self.old[0], self.new[0])

        for node in self.old + self.new:
            self.check_each_kind_of_route(node)
            self.check_keys_and_links(node)
            self.check_forks(node)
        self.check_that_all_ready_nodes_get_encrypted_requests()
        self.check_that_one_cluster_checks_and_counts()
        self.check_client_addresses()
        self.check_a_second_split()
        self.check_failovers()
        self.check_that_a_crash_ends_a_live_read_regularly()

    def check_each_kind_of_route(self, node):
        name = f"at-{node.port}"
        self.create(node, f"/{name}", f"/{name}/a", f"/v1/stream/{name}", f"/acme/{name}")
        self.assertIn(name, str(self.get(self.old[0], "/-/buckets")))
        self.assertIn(name, str(self.get(node, "/-/streams")))
        self.assertIn(name, str(self.get(node, "/acme/streams", key=self.key)))
        subscription = f"/-/subscriptions/acme/{name}"
        self.create(node, f"/acme/wakes-{name}")
        wanted = {"type": "pull-wake", "pattern": name, "wake_stream": f"wakes-{name}"}
        # An expired lease would append another wake, while a later check counts the bytes.
        wanted["lease_ttl_ms"] = 600_000
        self.expect(201, node, "PUT", subscription, wanted, key=self.key)
        self.expect(204, node, "POST", f"/acme/{name}", 1, key=self.key)
        claim = (node, "POST", f"{subscription}/claim", {"worker": "one"})
        wait_until("a wake", lambda: ask(*claim, key=self.key).status == 200)
        self.expect(200, node, "GET", "/-/changes/acme", key=self.key)
        jwks = json.loads(self.expect(200, self.new[0], "POST", "/-/webhook-keys").body)
        self.assertEqual(self.get(node, "/v1/stream/__ds/jwks.json?bucket=acme"), jwks)

    def check_keys_and_links(self, node):
        key = self.create_key(node, "acme:read")
        link = self.expect(200, node, "POST", "/-/links", {"path": "/acme/news"}, key=key["token"])
        linked = f"/acme/news?token={json.loads(link.body)['token']}"
        self.expect(200, node, "GET", linked, key=None)
        self.expect(403, node, "POST", "/acme/news", 1, key=key["token"])
        self.expect(204, node, "DELETE", f"/-/keys/{key['key_id']}?bucket=acme")
        self.expect(401, node, "GET", linked, key=None)
        self.expect(401, node, "GET", "/globex/news", key=self.key)

    def check_forks(self, node):
        source = {"Stream-Forked-From": "/acme/news"}
        self.expect(201, node, "PUT", f"/acme/fork-{node.port}", None, source)
        self.expect(421, node, "PUT", "/globex/fork", None, source)
        self.expect(200, node, "GET", "/globex/news")

    def check_that_all_ready_nodes_get_encrypted_requests(self):
        self.expect(204, self.old[0], "POST", "/acme/news", "confidential", key=self.key)
        for node in self.old:
            self.wait_for_the_turn_of(self.new[1], node, "/acme/news")
        self.wait_for_the_turn_of(self.old[1], self.new[0], "/globex/news")
        for relay in self.relays:
            self.assertTrue(relay.has_seen("headwater-tls"))
            self.assertFalse(any(map(relay.has_seen, ["confidential", self.key, ROOT_KEY])))

    def check_that_one_cluster_checks_and_counts(self):
        def counts():
            denied = sum(total(node, "headwater_auth_failures_total") for node in self.old)
            appended = self.get(self.new[0], "/-/usage/acme")["appended_bytes"]
            return [denied, appended, *map(forwarded, self.old)]

        before = counts()
        for node in self.old:
            self.expect(204, node, "POST", "/acme/news", 1234, key=self.key)
            self.expect(401, node, "POST", "/acme/news", 1234, key="wrong")
        self.expect(401, self.old[0], "GET", "/globex/news", key="wrong")
        added = [now - then for now, then in zip(counts(), before, strict=True)]
        self.assertEqual(added, [1, 2 * len("1234,"), 2, 2])

    def check_client_addresses(self):
        forged = {
            "X-Forwarded-For": "192.0.2.1",
            "Headwater-Forwarded-Client": f"192.0.2.1 {0:032x} {0:064x} {self.url}",
        }
        for entry in self.old + self.new:
            for owner, path in [(self.new[0], "/acme/gone"), (self.old[0], "/globex/gone")]:
                self.wait_for_address(entry, owner, path, forged)

    def wait_for_address(self, *request):
        """An owner records the address of the node while the store is slow to confirm that."""

        def is_recorded():
            address = self.recorded_address(*request)
            self.assertIn(address, (CLIENT_ADDRESS, "127.0.0.1"))
            return address == CLIENT_ADDRESS

        wait_until("the address of the client", is_recorded)

    def check_a_second_split(self):
        self.url, self.target = self.target, f"{self.url}-c"
        third = self.new_node("c1", *FLAGS)
        client = Client(self, self.old[1], "/beta/news", ROOT_KEY)
        self.split(self.new[0], "--bucket=beta")
        client.verify()
        self.create(third, "/from-third", "/from-third/a")
        self.wait_for_address(self.old[1], third, "/beta/gone")
        for hops, status in [(HOPS_MAX - 2, 200), (HOPS_MAX - 1, 421)]:
            via = {"Via": ", ".join(["1.1 headwater-cluster-0"] * hops)}
            self.expect(status, self.old[0], "GET", "/beta/news", None, via)

    def check_failovers(self):
        for entry, path, (owner, standby) in [
            (self.old[1], "/acme/news", self.new),
            (self.new[1], "/globex/news", self.old),
        ]:
            self.assertEqual(owner.stop(), 0)
            self.expect(200, entry, "GET", path)
            wait_until("the failover", lambda node=standby: is_ready(node))
            self.expect(204, entry, "DELETE", path)
        self.create(self.old[1], "/acme/after-both")

    def check_that_a_crash_ends_a_live_read_regularly(self):
        reader = self.begin(self.old[1], "GET", "/acme/after-both?live=sse&offset=now")
        received = events(reader.getresponse())
        self.assertEqual(next(received)["event"], "control")
        self.new[1].kill()
        self.assertNotIn("data", [event.get("event") for event in received])


class Failures(ForwardingTest):
    def test_the_other_cluster_cannot_hurt_the_buckets_that_stay(self):
        self.owner = self.old_node("a1", "--public-metrics", "--takeover-after=1h")
        self.create(self.owner, "/acme", "/globex", "/acme/news", "/globex/news")
        self.relay = RecordingRelay(self)
        self.new = self.new_node("b1", *FLAGS, *self.relay.flags, port=self.relay.target)
        self.split(self.owner, "--bucket=acme")

        self.expect(421, self.owner, "GET", "/acme/news")
        self.assertNotIn(b"headwater_forwarded", self.owner.ask("GET", "/-/metrics").body)
        self.check_limits()
        self.check_outages()

    def check_limits(self):
        node = self.old_node("a2", *FLAGS, "--max-live-readers=8", "--max-connections=32")
        for query, limit, most in [
            ("?live=sse&offset=now", "max-live-readers", 6),
            ("", "max-connections", 24),
        ]:
            responses = []
            while not responses or responses[-1].status == 200:
                self.assertLessEqual(len(responses), most)
                responses.append(self.begin(node, "GET", f"/acme/news{query}").getresponse())
                self.addCleanup(responses[-1].close)
            self.assertEqual(json.loads(responses[-1].read())["limit_name"], limit)
            self.assertEqual(
                self.begin(node, "GET", f"/globex/news{query}").getresponse().status, 200
            )
        node.kill()

    def check_outages(self):
        store = self.gateway()
        store.fault = lambda _method, path: DENY if self.is_in_target(path) else None
        node = self.old_node("a3", *FLAGS, "--store-timeout=2s", gateway=store)
        wait_until("the cause", lambda: b"cannot read" in ask(node, "GET", "/acme/news").body)
        store.fail_with(None)

        def loses_a_response():
            wait_until("the other cluster", lambda: ask(node, "GET", "/acme/news").status == 200)
            self.relay.drops_responses = True
            answer = self.expect(503, node, "POST", "/acme/news", "once")
            self.relay.drops_responses = False
            return json.loads(answer.body)["effect"] == "unknown"

        wait_until("a write without a response", loses_a_response)
        wait_until("the other cluster", lambda: ask(node, "GET", "/acme/news").status == 200)
        self.assertIn(self.get(self.new, "/acme/news"), ([], ["once"]))

        pause(self.new)
        self.assert_timeout(node, "GET", "/acme/news?live=sse&offset=-1")
        self.new.kill()
        self.assert_timeout(node, "POST", "/acme/news", 1)
        self.assertGreaterEqual(forwarded(node, "failed"), 4)
        wait_until("the own bucket", lambda: ask(node, "GET", "/globex/news").status == 200)

    def assert_timeout(self, *request):
        problem = json.loads(self.expect(503, *request).body)
        self.assertEqual(
            (problem["effect"], problem["limit_name"]), ("not-applied", "store-timeout")
        )


class ClientCertificates(ForwardingTest):
    def test_nodes_show_each_other_their_certificates(self):
        authority = make_certificate(self.folder, "ca").path
        chain, key = make_certificate(self.folder, "node", "public.test", issuer="ca")
        context = ssl.create_default_context(cafile=authority)
        context.check_hostname = False
        context.load_cert_chain(chain, key)

        def start(name, *prefixes):
            tls = ("--tls-cert", chain, "--tls-key", key, "--tls-client-ca", authority)
            with self.turn_to_start():
                node = self.serve(name, *prefixes, *FLAGS, *tls, environment=FAST)
            node.connect = lambda: http.client.HTTPSConnection(
                "127.0.0.1", node.port, timeout=GUARD_SECONDS, context=context
            )
            return wait_until_it_serves(node)

        owner, standby = (start(name, "--durable-in", self.url) for name in ("a1", "a2"))
        new = start("b1", "--durable-in", self.target, "--split-from", self.url)
        self.wait_until_listed(self.target, new)
        self.create(owner, "/acme", "/globex", "/globex/news")
        self.expect(202, owner, "POST", "/-/split", {"target": self.target, "buckets": ["acme"]})
        self.wait_for_the_end(owner)
        self.create(standby, "/acme/news")
        self.assertEqual(forwarded(standby), 1)
        self.wait_for_the_turn_of(standby, new, "/globex/news")

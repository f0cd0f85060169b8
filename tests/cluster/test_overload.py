"""Nodes at `--max-connections`, and a store that cannot list its commits."""

import select
import socket
import time
import urllib.parse

from tests.cluster.gateway import DENY
from tests.cluster.nodes import (
    GUARD_SECONDS,
    SMALL_FILES,
    is_ready,
    metric,
    read_all,
    readiness,
    wait_until,
)
from tests.cluster.uplinks import (
    PATIENT,
    STREAM,
    TEXT,
    ClusterTest,
    finish,
    wait_for_uplinks,
    workers,
)

CONNECTIONS = 8
LIMIT = ("--max-connections", str(CONNECTIONS))
#: Longer than a full node takes to learn of a new node, and to leave the balancer.
OBSERVED_SECONDS = 8
ROOT_KEY = "0123456789abcdef" * 4
ROOT = {"Authorization": f"Bearer {ROOT_KEY}"}
ROOT_HEADER = f"Authorization: Bearer {ROOT_KEY}"


def is_in_balancer(node, role="any"):
    return node.ask("GET", f"/-/readyz?role={role}").status == 200


def waiting(node):
    return metric(node, "headwater_connections_waiting")


class FullNodes(ClusterTest):
    def send(self, node, line, header="Accept: */*"):
        client = self.enterContext(socket.create_connection(("127.0.0.1", node.port)))
        client.sendall(f"{line} HTTP/1.1\r\nHost: localhost\r\n{header}\r\n\r\n".encode())
        return client

    def fill(self, node):
        """Live readers take all connections for good, and some wait."""
        line = f"GET {STREAM}?offset=now&live=sse"
        readers = [self.send(node, line) for _ in range(CONNECTIONS + 2)]
        wait_until("a queue", lambda: waiting(node) > 2)
        return readers

    def stall_creates(self, node, count):
        for no in range(count):
            self.send(node, f"PUT /demo/slow{no}", "Content-Length: 200000").sendall(bytes(100_000))

    def owner(self, *flags):
        owner = self.node("owner", *flags)
        self.expect(201, owner, "PUT", STREAM, None, TEXT)
        return owner

    def test_one_full_node_leaves_the_balancer_but_passes_the_check_of_its_container(self):
        self.owner()
        full = self.node("full", *LIMIT)
        began = time.monotonic()
        readers = self.fill(full)
        wait_until("503", lambda: readiness(full, "?role=any")["status"] == "connections_full")
        self.assertGreater(time.monotonic() - began, 2, "a short burst has taken it out")
        self.tool("check", "--role", "any", "--url", f"http://127.0.0.1:{full.port}")

        self.assertTrue(is_in_balancer(full, "standby"), "that balancer has no other node")
        self.node("added")
        wait_until("it leaves that one too", lambda: not is_in_balancer(full, "standby"))
        for reader in readers:
            reader.close()
        wait_until("room", lambda: is_in_balancer(full))

    def test_all_nodes_stay_in_the_balancer_while_all_are_full(self):
        nodes = [self.owner(*LIMIT), self.node("second", *LIMIT), self.node("third", *LIMIT)]
        readers = [self.fill(node) for node in nodes]
        wait_until("no room", lambda: not any(readiness(it, "?role=any")["room"] for it in nodes))
        wait_until("all nodes", lambda: all(map(is_in_balancer, nodes)))
        # The balancer may not know an added node yet.
        nodes.append(self.node("added"))
        until = time.monotonic() + OBSERVED_SECONDS
        while time.monotonic() < until:
            for node in nodes:
                self.assertNotEqual(readiness(node, "?role=any")["status"], "connections_full")
            time.sleep(0.1)

        for reader in readers[1] + readers[2]:
            reader.close()
        wait_until("the full one leaves", lambda: not is_in_balancer(nodes[0]))
        for node in nodes[1:]:
            node.kill()
        wait_until("it returns", lambda: is_in_balancer(nodes[0]))

    def test_a_full_owner_serves_an_added_standby_but_no_further_client(self):
        owner = self.owner(*LIMIT)
        self.fill(owner)
        stranger = self.send(owner, "OPTIONS /", f"Headwater-Store: {'0' * 32}")
        standby = self.node("added")
        wait_for_uplinks(standby)
        wait_until("readiness", lambda: is_in_balancer(standby))

        # More proxied live reads than the reserve has connections, and then as many creates.
        many, before = 70 + 4 * workers(owner), waiting(owner)
        for _ in range(many):
            self.send(standby, "GET /-/changes/demo?live=sse")
        wait_until("the live reads wait", lambda: waiting(owner) >= before + many - 2)
        creates = [self.begin(standby, "PUT", f"/demo/{no}") for no in range(many)]
        for response in map(finish, creates):
            self.assertEqual(response.status, 201, response.body)

        self.stall_creates(standby, many)
        wait_until("they wait too", lambda: waiting(owner) >= before + 2 * many - 2)
        wait_for_uplinks(self.node("last"))
        with self.assertRaises(BlockingIOError):
            stranger.recv(1, socket.MSG_DONTWAIT)

    def test_the_slow_requests_of_one_bucket_do_not_take_the_whole_reserve(self):
        owner = self.owner(*LIMIT)
        self.fill(owner)
        standby = self.node("added")
        self.expect(201, standby, "PUT", "/other")
        self.stall_creates(standby, 70)
        wait_until("a refusal", lambda: b"OVERLOADED" in standby.ask("GET", "/-/refusals").body)
        self.expect(201, standby, "PUT", "/other/s")

    def pair_with_keys(self):
        """A full owner whose queue has 1,024 places, and a standby."""
        keys = {"HEADWATER_ROOT_KEY": ROOT_KEY, **PATIENT}
        flags = ("--auth", "--public-metrics")
        memory = ("--memory=64MiB", "--strict-memory=false")
        owner = self.durable("owner", *flags, *LIMIT, *memory, environment=keys)
        self.expect(201, owner, "PUT", STREAM, None, {**TEXT, **ROOT})
        for _ in range(CONNECTIONS + 2):
            self.send(owner, f"GET {STREAM}?offset=now&live=sse", ROOT_HEADER)
        wait_until("a queue", lambda: waiting(owner) > 2)
        return owner, self.durable("standby", *flags, environment=keys)

    def test_proxied_requests_that_would_not_stay_open_do_not_wait_at_a_full_owner(self):
        _owner, standby = self.pair_with_keys()
        for path in ("/demo", "/-/changes/demo", "/demo/streams"):
            for headers in ({}, {"Authorization": "Bearer unknown"}):
                self.expect(401, standby, "GET", f"{path}?live=sse", None, headers)
        self.expect(200, standby, "GET", "/demo?live=sse", None, ROOT)

    def test_proxied_requests_take_at_most_half_of_the_queue(self):
        owner, standby = self.pair_with_keys()
        wait_for_uplinks(standby)
        before, line = waiting(owner), "GET /-/changes/demo?live=sse"
        # In steps, since each one first needs a connection of the reserve.
        for count in range(32, 513, 32):
            for _ in range(32):
                self.send(standby, line, ROOT_HEADER)
            wait_until("they wait", lambda count=count: waiting(owner) >= before + count - 2)
        further = [self.send(standby, line, ROOT_HEADER) for _ in range(8)]
        answered, _, _ = select.select(further, [], [], GUARD_SECONDS)
        self.assertIn(b" 503 ", answered[0].recv(100))
        self.expect(200, owner, "GET", "/-/healthz")
        self.expect(201, standby, "PUT", "/demo/later", None, ROOT)


def listed_folder(path):
    query = urllib.parse.parse_qs(urllib.parse.urlsplit(path).query)
    return query.get("prefix", [""])[0]


def deny_listings(folder):
    return lambda _method, path: DENY if folder in listed_folder(path) else None


class FailingListings(ClusterTest):
    def test_commits_are_deleted_while_each_audit_fails(self):
        gateway = self.gateway()
        gateway.fault = deny_listings("/file/")
        flags = (*SMALL_FILES, "--store-delete-after", "1s", "--takeover-after", "1s")
        owner = self.node("owner", *flags, gateway=gateway)
        self.expect(201, owner, "PUT", STREAM, None, TEXT)

        def commits(method):
            return {path for it, path, _ in gateway.requests[:] if it == method and "/log/" in path}

        def fill_log_files():
            for _ in range(4):
                self.expect(204, owner, "POST", STREAM, "x" * 40_000, TEXT)

        def has_failed_audit():
            listings = (path for _, path, _ in gateway.requests[:] if "start-after" in path)
            return any(gateway.fault("GET", path) for path in listings)

        fill_log_files()
        wait_until("a failed audit", has_failed_audit)
        old = commits("PUT")
        fill_log_files()
        wait_until("the deletions", lambda: old <= commits("DELETE"))

    def test_a_backup_and_a_start_after_a_crash_need_no_listing_of_commits(self):
        gateway = self.gateway()
        gateway.fault = deny_listings("/log/")
        owner = self.node("owner", gateway=gateway)
        self.expect(201, owner, "PUT", STREAM, "kept", TEXT)
        owner.kill()
        self.tool("backup", self.url, "backup", gateway=gateway)
        owner.start()
        wait_until("the start", lambda: is_ready(owner))
        self.assertEqual(read_all(owner, STREAM), b"kept")

    def gets_of_a_start_after_a_crash(self, fault):
        gateway = self.gateway()
        owner = self.node("owner", gateway=gateway)
        self.expect(201, owner, "PUT", STREAM, "kept", TEXT)
        owner.kill()
        before = len(gateway.requests)
        gateway.fault = fault
        owner.start()
        wait_until("the start", lambda: is_ready(owner))
        self.assertEqual(read_all(owner, STREAM), b"kept")
        return sum(method == "GET" for method, _, _ in gateway.requests[before:])

    def test_a_listing_that_is_faster_than_the_search_by_numbers_is_awaited(self):
        def delay(_method, path):
            is_slow = any(folder in listed_folder(path) for folder in ("/manifest/", "/log/"))
            time.sleep(0.6 if is_slow else 0.1)

        self.assertLessEqual(self.gets_of_a_start_after_a_crash(delay), 300)

"""The processor time of a request does not grow with the buckets, keys and readers of others."""

import json
import socket
import statistics
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from tests.support.measurements import processor_ns
from tests.support.server import Server

ROOT_KEY = "r" * 32
HEADERS = {"Authorization": f"Bearer {ROOT_KEY}", "Content-Type": "application/json"}
FEW, MANY = 50, 5000
NEIGHBOURS_A_READER = 6
CONNECTIONS = 10
ROUNDS = 21
#: A request that visits each neighbour costs 4 to 8 times as much beside many.
RATIO_MAX = 3


class Node(Server):
    def call(self, method, path, body=None, connection=None):
        answer = self.ask(method, path, body and json.dumps(body).encode(), HEADERS, connection)
        assert answer.status < 300, answer.body
        return json.loads(answer.body or "null")

    def create_key(self, bucket, connection=None):
        return self.call("POST", "/-/keys", {"scopes": [f"{bucket}:read"]}, connection)

    def add_neighbours(self, numbers):
        connection = self.connect()
        for no in numbers:
            self.call("PUT", f"/other-{no}", connection=connection)
            self.create_key(f"other-{no}", connection)
        connection.close()

    def tail(self, token):
        reader = socket.create_connection(("127.0.0.1", self.port), timeout=120)
        head = f"Host: localhost\r\nAuthorization: Bearer {token}\r\n\r\n"
        reader.sendall(f"GET /demo/live?offset=now&live=sse HTTP/1.1\r\n{head}".encode())
        assert reader.recv(4096).startswith(b"HTTP/1.1 200")
        return reader

    def cost(self, method, path):
        before = processor_ns(self.pid)
        self.call(method, path)
        # Readers that the request has woken run after its response.
        time.sleep(0.02)
        return processor_ns(self.pid) - before


class Neighbours(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.nodes = [cls.start(FEW), cls.start(MANY)]

    @classmethod
    def start(cls, count):
        flags = ["--auth", "--root-key", ROOT_KEY, "--sse-max-duration", "1h"]
        node = cls.enterClassContext(Node.temporary(*flags))
        shares = [range(first, count, CONNECTIONS) for first in range(CONNECTIONS)]
        with ThreadPoolExecutor(CONNECTIONS) as pool:
            list(pool.map(node.add_neighbours, shares))
        node.call("PUT", "/demo/live")
        token = node.create_key("demo")["token"]
        for _ in range(count // NEIGHBOURS_A_READER):
            cls.enterClassContext(node.tail(token))
        return node

    def assert_flat(self, method, prepare):
        """`prepare` returns the path of the request."""
        rounds = [[it.cost(method, prepare(it)) for it in self.nodes] for _ in range(ROUNDS)]
        few, many = map(statistics.median, zip(*rounds, strict=True))
        self.assertLess(many / few, RATIO_MAX)

    def test_a_page_of_buckets(self):
        self.assert_flat("GET", lambda _: "/-/buckets?limit=20")

    def test_a_page_of_keys(self):
        self.assert_flat("GET", lambda _: "/-/keys?limit=20")

    def test_the_revocation_of_a_key(self):
        self.assert_flat("DELETE", lambda node: f"/-/keys/{node.create_key('demo')['key_id']}")

"""More clients than `--max-connections` and the queue behind it take."""

import selectors
import unittest

from tests.support.server import Server, eventually

GUARD_SECONDS = 120
#: The queue is shorter than this.
OPEN_FILES = 256
PATIENT = ("--idle-timeout", "1h", "--drain-timeout", "2m")


class Waiting(unittest.TestCase):
    def setUp(self):
        options = {"open_files": OPEN_FILES, "environment": {"HEADWATER_LOG": "warn"}}
        starting = Server.temporary("--max-connections", "1", *PATIENT, **options)
        self.server = self.enterContext(starting)
        self.inside = self.begin("PUT")
        response = self.inside.getresponse()
        response.read()
        self.assertEqual(response.status, 201)

    def begin(self, method):
        connection = self.server.connect()
        self.addCleanup(connection.close)
        connection.request(method, "/demo/x", "a", {"Content-Type": "text/plain"})
        return connection

    def overfill(self):
        clients = [self.begin("POST") for _ in range(OPEN_FILES)]
        eventually("a full queue", GUARD_SECONDS, lambda: "checks wait too" in self.server.log())
        return clients

    def assert_served(self, clients):
        with selectors.DefaultSelector() as waiting:
            for client in clients:
                waiting.register(client.sock, selectors.EVENT_READ, client)
            while waiting.get_map():
                key, _ = waiting.select(GUARD_SECONDS)[0]
                waiting.unregister(key.fileobj)
                with key.data.getresponse() as response:
                    self.assertEqual(response.status, 204)
                key.data.close()

    def test_each_client_is_served_in_the_end(self):
        clients = self.overfill()
        self.inside.close()
        self.assert_served(clients)

    def test_clients_that_have_given_up_make_room_for_a_health_check(self):
        oldest, *others = self.overfill()
        for client in others:
            client.close()
        self.assertEqual(self.server.ask("GET", "/-/healthz").status, 200)
        self.inside.close()
        self.assert_served([oldest])

    def test_a_drain_serves_the_clients_in_the_queue(self):
        clients = [self.begin("POST") for _ in range(5)]
        self.assertEqual(self.server.ask("GET", "/-/healthz").status, 200)
        self.server.terminate()
        self.assert_served(clients)

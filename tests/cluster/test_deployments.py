"""The Helm chart and the Compose file: their rendered containers as processes, behind HAProxy."""

import concurrent.futures
import contextlib
import http.client
import json
import secrets
import signal
import ssl
import threading

from tests.cluster.containers import PORT, ask, from_chart, from_compose, rendering
from tests.cluster.nodes import (
    GUARD_SECONDS,
    STORE_TIMEOUT,
    StoreTest,
    find_owner,
    store,
    wait_until,
)
from tests.support.certificates import make_certificate
from tests.support.server import Answer

KEY = secrets.token_hex(32)
AUTH = {"Authorization": f"Bearer {KEY}"}
JSON = {**AUTH, "Content-Type": "application/json"}
STREAM = "/demo/events"
PRODUCERS, TAILS = 3, 6
#: Between two requests of a client. A producer's commit takes about as long again.
PAUSE_SECONDS = 0.05
BROKEN = (ConnectionError, http.client.HTTPException)


class Clients:
    """Producers and SSE tails on one stream. They repeat what fails, and note it in `failures`."""

    def __init__(self, host):
        self.host, self.failures = host, []
        self.acknowledged, self.received = [0] * PRODUCERS, [[] for _ in range(TAILS)]
        self.stop_producing, self.stop_following = threading.Event(), threading.Event()
        pool = concurrent.futures.ThreadPoolExecutor(PRODUCERS + TAILS)
        self.producers = [pool.submit(self.produce, number) for number in range(PRODUCERS)]
        self.tails = [pool.submit(self.follow, messages) for messages in self.received]

    def connect(self):
        return contextlib.closing(http.client.HTTPConnection(self.host, PORT, GUARD_SECONDS))

    def produce(self, number):
        with self.connect() as connection:
            while not self.stop_producing.wait(PAUSE_SECONDS):
                seq = self.acknowledged[number]
                headers = {"Producer-Id": number, "Producer-Epoch": 0, "Producer-Seq": seq}
                body = json.dumps({"producer": number, "seq": seq})
                try:
                    connection.request("POST", STREAM, body, {**JSON, **headers})
                    answer = Answer(connection.getresponse())
                except BROKEN as error:
                    self.failures.append(("append", repr(error)))
                    connection.close()
                    continue
                if answer.status >= 500:
                    self.failures.append(("append", answer.status, answer.body))
                else:
                    # After a lost write, the next one is refused for its gap.
                    assert answer.status in (200, 204), (answer.status, answer.body)
                    self.acknowledged[number] += 1

    def follow(self, messages):
        offset = "-1"
        while not self.stop_following.wait(PAUSE_SECONDS):
            try:
                for batch, control in self.events(offset):
                    messages += batch
                    offset = control["streamNextOffset"]
                    if control.get("streamClosed"):
                        return
            except BROKEN as error:
                self.failures.append(("tail", repr(error)))

    def events(self, offset):
        """Each control event of one response, with the messages before it."""
        with self.connect() as connection:
            connection.request("GET", f"{STREAM}?offset={offset}&live=sse", headers=AUTH)
            response = connection.getresponse()
            if response.status != 200:
                assert response.status >= 500, (response.status, response.read())
                self.failures.append(("tail", response.status, response.read()))
                return
            batch, rest = [], b""
            while piece := response.read1():
                *events, rest = (rest + piece).split(b"\n\n")
                for event in events:
                    lines = event.splitlines()
                    data = b"\n".join(it[5:] for it in lines if it.startswith(b"data:"))
                    if b"event: data" in lines:
                        batch += json.loads(data)
                    elif b"event: control" in lines:
                        yield batch, json.loads(data)
                        batch = []

    def wait_for_progress(self):
        """Until each producer has written more, and each tail has received it."""
        goals = [count + 3 for count in self.acknowledged]

        def is_reached():
            for client in self.producers + self.tails:
                assert not client.done(), client.result()
            written = all(it >= goal for it, goal in zip(self.acknowledged, goals, strict=True))
            return written and all(len(it) >= sum(goals) for it in self.received)

        wait_until("the clients make progress", is_reached)

    def finish(self):
        self.stop_producing.set()
        for producer in self.producers:
            producer.result(GUARD_SECONDS)
        assert ask(self.host, "POST", STREAM, None, {**AUTH, "Stream-Closed": "true"}).status == 204
        for tail in self.tails:
            tail.result(GUARD_SECONDS)

    def abandon(self):
        self.stop_producing.set()
        self.stop_following.set()


class Deployments(StoreTest):
    def chart(self, secrets, **values):
        values = {"image": "headwater", "trustedProxies": ["127.0.0.0/8"], **values}
        return from_chart(rendering.manifests(values), secrets, self.folder)

    def compose(self, **changes):
        variables = {**store().env, "HEADWATER_DURABLE_IN": self.url, "HEADWATER_ROOT_KEY": KEY}
        project = rendering.compose(self.folder / "project", variables)
        three, balancer = from_compose(project, self.folder)
        for node in three:
            node.spec.variables |= changes
        return three, balancer

    def start(self, processes):
        for process in processes:
            self.addCleanup(process.kill)
            with self.turn_to_start():
                process.start()
                process.wait_until_ready()

    def owner(self, three):
        owner = find_owner(three, lambda node: node.answers("/-/readyz"))
        self.assertFalse(any(node.answers("/-/readyz") for node in three if node is not owner))
        return owner

    def assert_survives_restarts_and_a_kill(self, three, balancer):
        for node in three:
            node.spec.variables |= STORE_TIMEOUT
        self.start([*three, balancer])
        wait_until("the balancer uses all nodes", lambda: all(map(balancer.uses, three)))
        for host in (balancer, *three):
            self.assertEqual(ask(host.address, "PUT", "/demo").status, 401)
        for path in ("/demo", STREAM):
            self.assertEqual(ask(balancer.address, "PUT", path, None, JSON).status, 201)
        clients = Clients(balancer.address)
        self.addCleanup(clients.abandon)
        clients.wait_for_progress()

        # In this order, at least one standby and one owner stop.
        owner = self.owner(three)
        first, last = [node for node in three if node is not owner]
        for node in (first, owner, last):
            node.stop()
            clients.wait_for_progress()
            # The guide recommends it after the first start.
            node.spec.variables["HEADWATER_MUST_EXIST"] = "true"
            node.start()
            node.wait_until_ready()
        wait_until("the balancer uses all nodes again", lambda: all(map(balancer.uses, three)))
        clients.wait_for_progress()
        self.assertEqual(clients.failures, [], balancer.log())

        self.owner(three).kill()
        clients.wait_for_progress()
        clients.finish()

        stored = json.loads(ask(balancer.address, "GET", STREAM, None, AUTH).body)
        for number, count in enumerate(clients.acknowledged):
            seqs = [it["seq"] for it in stored if it["producer"] == number]
            self.assertEqual(seqs, list(range(count)))
        for messages in clients.received:
            self.assertEqual(messages, stored)

    def test_compose(self):
        self.assert_survives_restarts_and_a_kill(*self.compose())

    def reader_of_one_node(self, **variables):
        """The only running node, its balancer, and an open SSE response through that."""
        (node, *absent), balancer = self.compose(**variables)
        # Only the checks may end a connection.
        balancer.text = balancer.text.replace(" 75s", " 1h")
        self.start([node, balancer])
        # Until its first checks, the balancer can spend all retries on the other two.
        wait_until("the balancer avoids absent nodes", lambda: not any(map(balancer.uses, absent)))
        for path in ("/demo", STREAM):
            self.assertEqual(ask(balancer.address, "PUT", path, None, JSON).status, 201)
        connection = http.client.HTTPConnection(balancer.address, PORT, GUARD_SECONDS)
        self.addCleanup(connection.close)
        connection.request("GET", f"{STREAM}?offset=-1&live=sse", headers=AUTH)
        response = connection.getresponse()
        self.assertEqual(response.status, 200)
        return node, balancer, response

    def test_haproxy_frees_the_readers_of_a_dead_node(self):
        node, _balancer, response = self.reader_of_one_node()
        # Like a lost machine, a paused process closes no connection.
        node.process.send_signal(signal.SIGSTOP)
        self.assertRaises(BROKEN, response.read)

    def test_haproxy_keeps_the_requests_of_a_stopping_node(self):
        # The node answers checks with 503 for as long as the test runs.
        node, balancer, response = self.reader_of_one_node(HEADWATER_SHUTDOWN_DELAY="10m")
        node.process.terminate()
        wait_until("the balancer avoids the node", lambda: not balancer.uses(node))
        closing = {**JSON, "Stream-Closed": "true"}
        self.assertEqual(ask(node.address, "POST", STREAM, '"last"', closing).status, 204)
        self.assertIn(b'"last"', response.read())

    def test_chart_with_existing_secrets(self):
        deployment = self.chart(
            {"root": {"root-key": KEY}, "store": store().env},
            rootKey={"existingSecret": "root"},
            store={"url": self.url, "existingSecret": "store"},
        )
        self.assert_survives_restarts_and_a_kill(*deployment)

    def test_chart_with_its_own_secrets_and_tls(self):
        """The certificate has only the name that clients use, none of a pod."""
        rendering.need("openssl")
        certificate, key = make_certificate(self.folder, "streams", "streams.test")
        files = {"tls.crt": certificate.read_text(), "tls.key": key.read_text()}
        two, _balancer = self.chart(
            {"certificate": files},
            rootKey={"value": KEY},
            store={"url": self.url, "credentials": store().env},
            replicas=2,
            tlsSecret="certificate",
            env={"HEADWATER_BUCKET": "demo", "HEADWATER_ALLOWED_HOSTS": "streams.test"},
        )
        self.start(two)
        context = ssl.create_default_context(cadata=files["tls.crt"])
        context.check_hostname = False
        for number, node in enumerate(two):
            connection = http.client.HTTPSConnection(
                node.address, PORT, timeout=GUARD_SECONDS, context=context
            )
            with contextlib.closing(connection):
                connection.request("PUT", f"/demo/{number}", None, {**AUTH, "Host": "streams.test"})
                self.assertEqual(connection.getresponse().status, 201)

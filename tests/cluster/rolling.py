"""Rolling restarts with writers and live readers."""

import concurrent.futures
import contextlib
import itertools
import json
import threading

from tests.cluster.nodes import is_ready, read_all, wait_until
from tests.cluster.uplinks import JSON, STREAM, ClusterTest, events, wait_for_uplinks


class Balancer:
    """Chooses the nodes in turn, like a load balancer that is told about each restart."""

    def __init__(self, nodes):
        self.nodes, self.turns = list(nodes), itertools.count()
        self.sending, self.changed = [], threading.Condition()

    @contextlib.contextmanager
    def node(self):
        with self.changed:
            node = self.nodes[next(self.turns) % len(self.nodes)]
            self.sending.append(node)
        try:
            yield node
        finally:
            with self.changed:
                self.sending.remove(node)
                self.changed.notify_all()

    @contextlib.contextmanager
    def without(self, node):
        with self.changed:
            self.nodes.remove(node)
            self.changed.wait_for(lambda: node not in self.sending)
        yield
        with self.changed:
            self.nodes.append(node)


class RollingTest(ClusterTest):
    def restart_under_load(self, nodes, order, wait_for=wait_for_uplinks):
        """Restarts the nodes of `order`. No request fails, and each message is read once."""
        self.expect(201, nodes[0], "PUT", STREAM, b"", JSON)
        balancer, stopped, written = Balancer(nodes), threading.Event(), []

        def write(name):
            """Without a producer, so that an append that is sent twice is stored twice."""
            for no in itertools.count():
                if stopped.is_set():
                    return
                message = f"{name} {no}"
                with balancer.node() as node:
                    tail = self.expect(204, node, "POST", STREAM, json.dumps(message), JSON)
                written.append(message)
                with balancer.node() as node:
                    head = self.expect(200, node, "HEAD", STREAM)
                self.assertGreaterEqual(head["stream-next-offset"], tail["stream-next-offset"])

        def tail():
            seen, offset = [], "-1"
            while True:
                with balancer.node() as node:
                    response = self.follow(node, offset=offset)
                for event in events(response):
                    offset = event.get("id", offset)
                    if event.get("event") == "data":
                        seen += json.loads(event["data"])
                    elif "streamClosed" in event.get("data", ""):
                        return seen

        def wait_for_writes():
            count = len(written) + 12
            wait_until("writes", lambda: len(written) > count or any(it.done() for it in writers))

        with concurrent.futures.ThreadPoolExecutor(10) as pool:
            writers = [pool.submit(write, name) for name in "abcdef"]
            tails = [pool.submit(tail) for _ in range(4)]
            try:
                for node in order:
                    wait_for_writes()
                    with balancer.without(node):
                        self.assertEqual(node.stop(), 0)
                        wait_until("an owner", lambda: any(map(is_ready, balancer.nodes)))
                        node.start()
                        wait_for(node)
                wait_for_writes()
            finally:
                stopped.set()
                concurrent.futures.wait(writers)
                self.expect(204, balancer.nodes[0], "POST", STREAM, b"", {"Stream-Closed": "true"})
        for writer in writers:
            writer.result()
        stored = json.loads(read_all(nodes[0], STREAM))
        self.assertCountEqual(stored, written)
        for it in tails:
            self.assertEqual(it.result(), stored)

"""An owner with standbys that have uplinks, and live readers for them."""

import contextlib
import json
import pathlib
import time

from tests.cluster.nodes import StoreTest, metric, wait_until
from tests.support.measurements import Metrics
from tests.support.server import Answer

STREAM = "/demo/s"
TEXT = {"Content-Type": "text/plain"}
JSON = {"Content-Type": "application/json"}
PUT_SECONDS = 0.05
#: Unless a test sets them, no timeout ends a live read, and only a released store is taken over.
PATIENT = {
    "HEADWATER_LONG_POLL_TIMEOUT": "1h",
    "HEADWATER_SSE_MAX_DURATION": "1h",
    "HEADWATER_SSE_KEEP_ALIVE": "1h",
    "HEADWATER_STORE_TIMEOUT": "1m",
    "HEADWATER_TAKEOVER_AFTER": "1h",
}


def total(node, name):
    """The sum of a metric over its labels."""
    return Metrics(node.ask("GET", "/-/metrics").body).total(name + "{")


def live_readers(*nodes):
    return sum(total(node, "headwater_live_readers") for node in nodes)


def proxied(node, reason=None):
    name = "headwater_proxied_requests_total"
    return metric(node, f'{name}{{reason="{reason}"}}') if reason else total(node, name)


def watches(owner):
    return metric(owner, "headwater_watches")


def clear_text_links(*nodes):
    return sum(metric(node, "headwater_clear_text_links") for node in nodes)


def served(*nodes):
    """The requests that these nodes have served over their uplinks."""
    return sum(metric(node, "headwater_uplink_requests_total") for node in nodes)


def workers(node):
    count = 0
    for thread in pathlib.Path(f"/proc/{node.pid}/task").iterdir():
        # Other threads can end after the listing.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            count += (thread / "comm").read_text().startswith("worker-")
    return count


def wait_for_uplinks(standby):
    def has_all():
        # A rate limit may refuse the request.
        return (
            b"\nheadwater_uplinks %d\n" % workers(standby) in standby.ask("GET", "/-/metrics").body
        )

    wait_until("the uplinks", has_all)


def producer(seq, name="p", epoch=0):
    return {"Producer-Id": name, "Producer-Epoch": epoch, "Producer-Seq": seq}


def finish(connection):
    """The response to the request of `ClusterTest.begin`."""
    return Answer(connection.getresponse())


def events(response):
    """The events of an SSE response, as dicts. Fails if it is broken, or ends inside an event."""
    rest = b""
    while piece := response.read1():
        *whole, rest = (rest + piece).split(b"\n\n")
        for text in whole:
            event = {}
            for line in text.decode().split("\n"):
                name, _, value = line.partition(":")
                value = value.removeprefix(" ")
                event[name] = f"{event[name]}\n{value}" if name in event else value
            yield event
    # A hand-over can end a response before its first event.
    assert rest in (b"", b"retry:1000\n"), f"the response has ended inside an event: {rest[:200]}"


def data(response):
    """The content of the events of an SSE response that have messages."""
    return (event["data"] for event in events(response) if event.get("event") == "data")


class ClusterTest(StoreTest):
    def node(self, name, *flags, **options):
        return self.durable(name, *flags, environment=PATIENT, **options)

    def pair_with_fast_failover(self, *flags):
        """An owner and a standby that replaces it soon after its process ends, but never before."""
        owner = self.node("owner", *flags, "--takeover-after", "2s")
        standby = self.node("standby", *flags)
        wait_for_uplinks(standby)
        return owner, standby

    def cluster(self, *flags, standbys=2, put_seconds=PUT_SECONDS):
        """The owner, then the standbys. Each commit of the owner takes `put_seconds`."""
        self.store = self.gateway()
        nodes = [self.node("owner", *flags, gateway=self.store)]
        nodes += [self.node(f"standby{no}", *flags) for no in range(standbys)]
        for standby in nodes[1:]:
            wait_for_uplinks(standby)
        self.store.fault = lambda method, _path: time.sleep(put_seconds * (method == "PUT"))
        return nodes

    def expect(self, status, node, method, path, body=None, headers=None):
        answer = node.ask(method, path, body, headers)
        self.assertEqual(answer.status, status, (method, path, answer.body[:999]))
        return answer

    def begin(self, node, method, path, body=None, headers=None):
        """The connection of a request that is sent."""
        connection = node.connect()
        self.addCleanup(connection.close)
        connection.request(method, path, body, {**TEXT, **(headers or {})})
        return connection

    def follow(self, node, path=STREAM, offset="now", headers=None):
        """An SSE response that has begun."""
        connection = self.begin(node, "GET", f"{path}?offset={offset}&live=sse", None, headers)
        return self.accepted(connection)

    def follow_many(self, node, offsets, headers=None):
        body = json.dumps({"streams": offsets})
        return self.accepted(self.begin(node, "POST", "/-/read/demo?live=sse", body, headers))

    def accepted(self, connection):
        response = connection.getresponse()
        self.addCleanup(response.close)
        if response.status != 200:
            self.fail((response.status, response.read()))
        return response

    def poll(self, node, path=STREAM, headers=None):
        """The connection of a long-poll that waits at the end of the stream."""
        tail = self.expect(200, node, "HEAD", path, None, headers)["stream-next-offset"]
        before = live_readers(node)
        connection = self.begin(node, "GET", f"{path}?offset={tail}&live=long-poll", None, headers)
        wait_until("the long-poll waits", lambda: live_readers(node) > before)
        return connection

    def assert_problem(self, answer, status, **members):
        self.assertEqual(answer.status, status, answer.body)
        problem = json.loads(answer.body)
        self.assertEqual({name: problem.get(name) for name in members}, members, problem)

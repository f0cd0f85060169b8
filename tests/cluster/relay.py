"""The network in front of a node: a TCP relay that records what it passes."""

import re
import socket

from tests.cluster.nodes import GUARD_SECONDS
from tests.support.relay import Filter, Relay
from tests.support.server import free_port


class RecordingRelay(Relay):
    """Passes connections on to the free port `target`.

    `replace` is a regular expression and its replacement, for the bytes on their way there.
    `connections` has the bytes that each has sent and received. While `drops_responses`, requests
    still arrive.
    """

    def __init__(self, test, replace=None):
        self.target, self.replace, self.connections = free_port(), replace, []
        self.drops_responses = False
        super().__init__(f"127.0.0.1:{self.target}")
        self.flags = ("--advertise-url", f"http://{self.host}")
        test.addCleanup(self.close)

    def new_filter(self):
        return _Recorder(self)

    def has_seen(self, text):
        return any(text.encode() in it for both in list(self.connections) for it in both)

    def replay(self):
        """Sends each upgraded connection again, until the node closes it. Returns its answers."""
        upgraded = [bytes(sent) for sent, got in list(self.connections) if b"HTTP/1.1 101" in got]
        return [self._send(sent) for sent in upgraded]

    def _send(self, rest):
        with (
            socket.create_connection(("127.0.0.1", self.target), GUARD_SECONDS) as node,
            node.makefile("rb") as answers,
        ):
            while rest.startswith(b"OPTIONS"):
                head, end, rest = rest.partition(b"\r\n\r\n")
                node.sendall(head + end)
                while answers.readline().strip():
                    pass
            node.sendall(rest)
            return answers.read()


class _Recorder(Filter):
    def __init__(self, relay):
        self.relay, self.sent, self.received = relay, bytearray(), bytearray()
        relay.connections.append((self.sent, self.received))

    def request(self, chunk):
        chunk = re.sub(*self.relay.replace, chunk) if self.relay.replace else chunk
        self.sent += chunk
        return chunk

    def response(self, chunk):
        if self.relay.drops_responses:
            return b""
        self.received += chunk
        return chunk

"""The network in front of a node: a TCP relay that records what it passes."""

import contextlib
import re
import socket
import socketserver
import threading

from nodes import GUARD_SECONDS
from server import free_port


class Relay(socketserver.ThreadingTCPServer):
    """Passes connections on to the free port `target`.

    `replace` is a regular expression and its replacement, for the bytes on their way there.
    `connections` has the bytes that each has sent and received. While `is_cut`, nothing arrives.
    While `drops_responses`, requests still arrive.
    """

    daemon_threads = True
    block_on_close = False
    request_queue_size = 64

    def __init__(self, test, replace=None):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.target, self.replace, self.connections = free_port(), replace, []
        self.is_cut = self.drops_responses = False
        self.flags = ("--advertise-url", f"http://127.0.0.1:{self.server_address[1]}")
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)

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


class _Handler(socketserver.BaseRequestHandler):
    def handle(self):
        address, sent, received = ("127.0.0.1", self.server.target), bytearray(), bytearray()
        with contextlib.suppress(OSError), socket.create_connection(address) as node:
            self.server.connections.append((sent, received))
            back = threading.Thread(
                target=self.copy, args=[node, self.request, received], daemon=True
            )
            back.start()
            self.copy(self.request, node, sent, self.server.replace)
            back.join()

    def copy(self, source, sink, record, replace=None):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                data = re.sub(*replace, data) if replace else data
                is_dropped = self.server.drops_responses and sink is self.request
                if not (self.server.is_cut or is_dropped):
                    record += data
                    sink.sendall(data)
        if not self.server.is_cut:
            with contextlib.suppress(OSError):
                sink.shutdown(socket.SHUT_WR)

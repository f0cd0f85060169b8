"""Waits with a deadline, and a server that never answers."""

import asyncio
import re
import socket
import time

GUARD_SECONDS = 60
# The warnings of a slow exit, and of a slow callback in asyncio's debug mode.
DELAY_WARNING = re.compile(
    r"^(the program waits up to \d+ s for its writers|Executing <.*> took [\d.]+ seconds)\n", re.M
)


async def until(condition):
    deadline = time.monotonic() + GUARD_SECONDS
    while not condition():
        assert time.monotonic() < deadline
        await asyncio.sleep(0.01)


async def collect(batches):
    return [message async for batch in batches for message in batch.messages]


def shown(events):
    """The events of an answer as `start,a,complete`."""
    return ",".join(event.get("text") or event.get("reason") or event["type"] for event in events)


def without_delays(errors):
    """What a program has printed as errors, except for the lines that a busy machine causes."""
    return DELAY_WARNING.sub("", errors)


def other_tasks(before):
    return asyncio.all_tasks() - before


class Route:
    """Stands between blocking clients and the server, and records the `methods` of requests."""

    def __init__(self, send):
        self.methods = []
        self._send = send
        self._handlers = []

    def intercept(self, text, handler, times=1):
        """`handler(send)` answers the next requests that have this text in their method or URL."""
        self._handlers += [(text, handler)] * times

    def handle(self, transport, request):
        self.methods.append(request.method)
        for text, handler in self._handlers:
            if text in f"{request.method} {request.url}":
                self._handlers.remove((text, handler))
                return handler(lambda: self._send(transport, request))
        return self._send(transport, request)


class Silent:
    """Accepts connections, and sends nothing."""

    def __init__(self, host="127.0.0.1"):
        self._host = host

    def __enter__(self):
        self._listener = socket.create_server((self._host, 0))
        self._listener.settimeout(GUARD_SECONDS)
        self._connections = []
        self.address = self._listener.getsockname()
        self.url = f"http://{self._host}:{self.address[1]}"
        return self

    def __exit__(self, *_):
        for each in [self._listener, *self._connections]:
            each.close()

    def stop_listening(self):
        self._listener.close()

    def next_connection(self):
        connection, _ = self._listener.accept()
        self._connections.append(connection)
        connection.settimeout(GUARD_SECONDS)
        return connection

    def next_request(self):
        """Waits for a request on a new connection, and returns that. Sets `received`."""
        connection = self.next_connection()
        self.received = connection.recv(1 << 16)
        assert self.received
        return connection

"""Waits with a deadline, and a server that never answers."""

import asyncio
import socket
import time

GUARD_SECONDS = 60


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


def other_tasks(before):
    return asyncio.all_tasks() - before


class Silent:
    """Accepts connections, and sends nothing."""

    def __enter__(self):
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._listener.settimeout(GUARD_SECONDS)
        self._connections = []
        self.url = f"http://127.0.0.1:{self._listener.getsockname()[1]}"
        return self

    def __exit__(self, *_):
        for each in [self._listener, *self._connections]:
            each.close()

    def next_request(self):
        """Waits for a request on a new connection, and returns the connection."""
        connection, _ = self._listener.accept()
        self._connections.append(connection)
        connection.settimeout(GUARD_SECONDS)
        assert connection.recv(1 << 16)
        return connection

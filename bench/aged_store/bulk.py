"""Sends many small requests, for a tenth of the processor time that `http.client` takes."""

import json
import socket
from collections.abc import Iterable
from contextlib import ExitStack
from itertools import islice
from typing import BinaryIO

from .client import WAIT_SECONDS_MAX, Client, WrongResult

CONNECTIONS = 128


def send_all(
    client: Client, method: str, requests: Iterable[tuple[str, object]], **headers: str
) -> None:
    """Each request is a path with a JSON value or `None`, and must succeed."""
    named = client.headers | {name.replace("_", "-"): value for name, value in headers.items()}
    fields = "".join(f"{name}: {value}\r\n" for name, value in named.items())
    common = f"HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\n{fields}"
    address = ("127.0.0.1", client.port)
    waiting = iter(requests)
    with ExitStack() as stack:
        sockets = [
            stack.enter_context(socket.create_connection(address, WAIT_SECONDS_MAX))
            for _ in range(CONNECTIONS)
        ]
        responses = [stack.enter_context(connection.makefile("rb")) for connection in sockets]
        while batch := list(islice(waiting, CONNECTIONS)):
            for connection, (path, value) in zip(sockets, batch, strict=False):
                body = "" if value is None else json.dumps(value)
                request = f"{method} {path} {common}Content-Length: {len(body)}\r\n\r\n{body}"
                connection.sendall(request.encode())
            for response, (path, _) in zip(responses, batch, strict=False):
                _expect_success(response, f"{method} {path}")


def _expect_success(response: BinaryIO, request: str) -> None:
    status = response.readline()
    length = 0
    while line := response.readline().strip().lower():
        if line.startswith(b"content-length:"):
            length = int(line.partition(b":")[2])
    body = response.read(length)
    if not status.startswith(b"HTTP/1.1 2"):
        raise WrongResult(f"{request}: {status!r} {body[:300]!r}")

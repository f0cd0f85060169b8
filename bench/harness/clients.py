"""Connections that send requests side by side, and check each response."""

import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPMessage
from pathlib import Path

from .chats import RESPONSE_SECONDS_MAX, WrongResponse

JSON = {"Content-Type": "application/json"}
#: In the value of a header, this stands for the number of times that the request was sent before.
SEQUENCE = "{sequence}"


@dataclass(frozen=True)
class Request:
    """A request, and what its response has to be."""

    method: str
    path: str
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes | None = None
    status: int = 200
    #: The body of the response has to contain this.
    expected: bytes = b""

    def all_headers(self) -> dict[str, str]:
        """All but `Host`."""
        length = {} if self.body is None else {"Content-Length": str(len(self.body))}
        return {**self.headers, **length}


class Clients:
    """Some connections to one server."""

    def __init__(self, url: str, count: int) -> None:
        self.address = url.removeprefix("http://")
        self.connections = [self.connect() for _ in range(count)]

    def connect(self) -> HTTPConnection:
        return HTTPConnection(self.address, timeout=RESPONSE_SECONDS_MAX)

    def call(self, request: Request) -> HTTPMessage:
        return self.call_all([request])[0]

    def call_all(self, requests: Sequence[Request], sequence: int = 0) -> list[HTTPMessage]:
        """The headers of the responses. Each connection has one request in flight."""
        responses = []
        for first in range(0, len(requests), len(self.connections)):
            some = requests[first : first + len(self.connections)]
            for connection, request in zip(self.connections, some, strict=False):
                send(connection, request, sequence)
            responses += list(map(receive, self.connections, some))
        return responses

    def close(self) -> None:
        for connection in self.connections:
            connection.close()


def send(connection: HTTPConnection, request: Request, sequence: int = 0) -> None:
    connection.putrequest(request.method, request.path, skip_accept_encoding=True)
    for name, value in request.all_headers().items():
        connection.putheader(name, value.replace(SEQUENCE, str(sequence)))
    connection.endheaders(request.body)


def receive(connection: HTTPConnection, request: Request) -> HTTPMessage:
    response = connection.getresponse()
    body = response.read()
    # The comparison is much faster than a search for a long text.
    has_content = body == request.expected or request.expected in body
    if response.status != request.status or not has_content:
        raise WrongResponse(f"{request.method} {request.path}: {response.status} {body[:200]!r}")
    return response.headers


def wait_until_idle(pid: int) -> None:
    """Returns when no thread of a server runs. A request that asks would be measured too."""
    limit = time.monotonic() + RESPONSE_SECONDS_MAX
    while any(map(_is_running, Path(f"/proc/{pid}/task").iterdir())):
        if time.monotonic() > limit:
            raise WrongResponse("the server does not become idle")
        time.sleep(0.001)


def _is_running(thread: Path) -> bool:
    with suppress(FileNotFoundError, ProcessLookupError):
        return (thread / "stat").read_text().rpartition(")")[2].split()[0] == "R"
    return False

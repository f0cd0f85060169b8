"""`http.client` and JSON, without retries, producers or any check but that of the status."""

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from http.client import HTTPConnection, HTTPResponse
from typing import Any

from .jobs import JSON, EventParser, Message, appends, encode, in_batches


def _start(
    connection: HTTPConnection, method: str, path: str, body: bytes | None = None
) -> HTTPResponse:
    connection.request(method, path, body, {"Content-Type": JSON})
    if (response := connection.getresponse()).status >= 300:
        raise RuntimeError(f"{method} {path}: {response.status}")
    return response


class Side:
    """Only one thread at a time makes calls, besides those that follow."""

    def __init__(self, url: str, bucket: str) -> None:
        self._host = url.removeprefix("http://")
        self._path = f"/{bucket}"
        self._scatter_path = f"/-/append/{bucket}"
        self._connection = HTTPConnection(self._host)

    def _call(self, method: str, path: str, body: bytes | None = None) -> Any:
        content = _start(self._connection, method, path, body).read()
        return content and json.loads(content)

    def create(self, name: str) -> None:
        self._call("PUT", f"{self._path}/{name}")

    def appender(self, name: str) -> Callable[[Message], object]:
        return lambda message: self._call("POST", f"{self._path}/{name}", encode(message))

    def write(self, name: str, messages: list[Message], batch: int) -> None:
        for part in in_batches(messages, batch):
            self._call("POST", f"{self._path}/{name}", encode(part))

    def scatter(self, names: list[str], messages: list[Message]) -> None:
        self._call("POST", self._scatter_path, encode(appends(names, messages)))

    def read(self, name: str) -> Iterator[Sequence[Message]]:
        yield self._call("GET", f"{self._path}/{name}")

    def bootstrap(self, name: str, offset: str) -> Iterator[Sequence[Message]]:
        yield [self._call("GET", f"{self._path}/{name}/snapshot/{offset}")]
        yield self._call("GET", f"{self._path}/{name}?offset={offset}")

    def follow(self, name: str) -> Iterator[Sequence[Message]]:
        with closing(HTTPConnection(self._host)) as connection:
            response = _start(connection, "GET", f"{self._path}/{name}?offset=-1&live=sse")
            yield from map(EventParser().messages_in, iter(response.read1, b""))

    def close(self) -> None:
        self._connection.close()

"""Requests to a server, on one connection for each thread."""

import json
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from typing import Any, TypeVar

from tests.support.server import eventually

THREADS = 16
#: Guards against a server that hangs.
WAIT_SECONDS_MAX = 1800

Item = TypeVar("Item")


class WrongResult(Exception):
    """An operation has failed, or has returned other data than the store was given."""


def expect(what: str, found: object, expected: object) -> None:
    if found != expected:
        raise WrongResult(f"{what}: {str(found)[:300]} instead of {str(expected)[:300]}")


def wait_until(what: str, is_done: Callable[[], bool], pause: float = 0.05) -> None:
    eventually(what, WAIT_SECONDS_MAX, is_done, pause)


def in_parallel(function: Callable[[Item], object], items: Iterable[Item]) -> None:
    """Concurrent writes share their commits."""
    all_items = list(items)
    shares = [all_items[first::THREADS] for first in range(min(THREADS, len(all_items)))]
    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(lambda share: [function(item) for item in share], shares))


class Client:
    def __init__(self, port: int, key: str | None = None) -> None:
        self.port = port
        self.headers = {"Authorization": f"Bearer {key}"} if key else {}
        self._connections: dict[int, HTTPConnection] = {}

    def close(self) -> None:
        """Closes the connections. A later request opens a new one."""
        while self._connections:
            self._connections.popitem()[1].close()

    def ask(self, method: str, path: str, body: bytes = b"", **headers: str) -> tuple[int, bytes]:
        """Returns the status and the body."""
        thread = threading.get_ident()
        if thread not in self._connections:
            self._connections[thread] = HTTPConnection("127.0.0.1", self.port, WAIT_SECONDS_MAX)
        connection = self._connections[thread]
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        content_type = {"Content-Type": "application/json"} if body else {}
        connection.request(method, path, body or None, self.headers | content_type | named)
        response = connection.getresponse()
        return response.status, response.read()

    def call(self, method: str, path: str, body: bytes = b"", **headers: str) -> bytes:
        """Returns the body of a success."""
        status, answer = self.ask(method, path, body, **headers)
        if status >= 300:
            raise WrongResult(f"{method} {path}: {status} {answer[:300]!r}")
        return answer

    def get_json(self, path: str) -> Any:
        return json.loads(self.call("GET", path))

    def append(self, bucket: str, appends: list[str]) -> None:
        """Sends the members of `POST /-/append`, all of which must be stored."""
        body = f'{{"appends":[{",".join(appends)}]}}'
        answer = self.call("POST", f"/-/append/{bucket}", body.encode())
        if answer.count(b'"status":20') != len(appends) or b'"duplicate"' in answer:
            results = json.loads(answer)["results"]
            raise WrongResult(next(it for it in results if it["status"] > 299 or "duplicate" in it))

"""httpx and JSON, without retries, producers or any check but that of the status."""

import json
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import httpx

from .jobs import JSON, EventParser, Message, appends, encode, in_batches


class Side:
    def __init__(self, url: str, bucket: str) -> None:
        self._url = f"{url}/{bucket}"
        self._scatter_url = f"{url}/-/append/{bucket}"
        limits = httpx.Limits(max_connections=None)
        self._client = httpx.Client(headers={"Content-Type": JSON}, limits=limits, timeout=None)

    def _call(self, method: str, url: str, body: bytes | None = None) -> Any:
        content = self._client.request(method, url, content=body).raise_for_status().content
        return content and json.loads(content)

    def create(self, name: str) -> None:
        self._call("PUT", f"{self._url}/{name}")

    def appender(self, name: str) -> Callable[[Message], object]:
        return lambda message: self._call("POST", f"{self._url}/{name}", encode(message))

    def write(self, name: str, messages: list[Message], batch: int) -> None:
        for part in in_batches(messages, batch):
            self._call("POST", f"{self._url}/{name}", encode(part))

    def scatter(self, names: list[str], messages: list[Message]) -> None:
        self._call("POST", self._scatter_url, encode(appends(names, messages)))

    def read(self, name: str) -> Iterator[Sequence[Message]]:
        yield self._call("GET", f"{self._url}/{name}")

    def bootstrap(self, name: str, offset: str) -> Iterator[Sequence[Message]]:
        yield [self._call("GET", f"{self._url}/{name}/snapshot/{offset}")]
        yield self._call("GET", f"{self._url}/{name}?offset={offset}")

    def follow(self, name: str) -> Iterator[Sequence[Message]]:
        with self._client.stream("GET", f"{self._url}/{name}?offset=-1&live=sse") as response:
            yield from map(EventParser().messages_in, response.raise_for_status().iter_bytes())

    def close(self) -> None:
        self._client.close()

"""The official blocking client. It follows with SSE, and has no writer."""

from collections.abc import Callable, Iterator, Sequence

import httpx
from durable_streams import DurableStream, stream

from .jobs import JSON, Message, in_batches


class Side:
    """Calls in turn share an HTTP client. Concurrent streams are faster with one each."""

    def __init__(self, url: str, bucket: str) -> None:
        self._url = f"{url}/{bucket}"
        self._tls = httpx.create_ssl_context()
        self._shared = self._new_client()

    def _new_client(self) -> httpx.Client:
        return httpx.Client(verify=self._tls, timeout=30)

    def create(self, name: str) -> None:
        url = f"{self._url}/{name}"
        DurableStream.create(url, content_type=JSON, client=self._shared)

    def appender(self, name: str) -> Callable[[Message], object]:
        url = f"{self._url}/{name}"
        return DurableStream(url, content_type=JSON, client=self._new_client()).append

    def write(self, name: str, messages: list[Message], batch: int) -> None:
        # The client would store a list as one message, so the arrays go through its HTTP client.
        for part in in_batches(messages, batch):
            self._shared.post(f"{self._url}/{name}", json=part).raise_for_status()

    def read(self, name: str) -> Iterator[Sequence[Message]]:
        with stream(f"{self._url}/{name}", live=False, client=self._shared) as response:
            yield response.read_json()

    def follow(self, name: str) -> Iterator[Sequence[Message]]:
        url = f"{self._url}/{name}"
        with (
            self._new_client() as client,
            stream(url, offset="-1", live="sse", client=client) as response,
        ):
            yield from response.iter_json_batches()

    def close(self) -> None:
        self._shared.close()

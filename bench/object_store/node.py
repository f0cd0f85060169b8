"""A server with default settings, and the requests to it."""

import json
import subprocess
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, closing
from http.client import HTTPConnection, HTTPMessage
from typing import Any

from tests.support.measurements import Metrics
from tests.support.relay import Relay
from tests.support.server import BINARY, Server, eventually

WAIT_SECONDS_MAX = 120


class Node(Server):
    def call(
        self, method: str, path: str, body: bytes = b"", content_type: str = "text/plain"
    ) -> tuple[HTTPMessage, bytes]:
        """Raises ConnectionError if the server is unavailable."""
        with closing(HTTPConnection(self.host, self.port, WAIT_SECONDS_MAX)) as connection:
            headers = {"Content-Type": content_type} if body else {}
            if key := self.environment.get("HEADWATER_ROOT_KEY"):
                headers["Authorization"] = f"Bearer {key}"
            connection.request(method, path, body or None, headers)
            response = connection.getresponse()
            answer = response.read()
        if response.status == 503:
            raise ConnectionError(answer)
        assert response.status < 300, answer
        return response.headers, answer

    def answers(self, path: str) -> bool:
        try:
            self.call("GET", path)
        except ConnectionError:
            return False
        return True

    def await_ready(self) -> None:
        wait_until(lambda: self.answers("/-/readyz") or self.process.poll() is not None)
        assert self.process.poll() is None, f"the server exited with {self.process.poll()}"

    def read(self, stream: str) -> bytes:
        content = b""
        while True:
            headers, page = self.call("GET", f"/demo/{stream}?offset={len(content):020}")
            content += page
            if headers["Stream-Up-To-Date"] or not page:
                return content

    def tails(self) -> dict[str, int]:
        """The length of each stream."""
        tails: dict[str, int] = {}
        query = ""
        while True:
            page = json.loads(self.call("GET", f"/demo/streams{query}")[1])
            tails |= {entry["stream_id"]: entry["tail_offset"] for entry in page["streams"]}
            if not page.get("next_cursor"):
                return tails
            query = f"?after={page['next_cursor']}"

    def metric(self, name: str) -> float:
        return Metrics(self.call("GET", "/-/metrics")[1])[f"headwater_{name}"]

    def bench(self, work: str, **options: float) -> dict[str, float]:
        """The figures of `headwater bench`. Its streams are kept."""
        flags = [f"--{name.replace('_', '-')}={value}" for name, value in options.items()]
        figures = headwater("bench", work, f"--url={self.url}/demo", "--keep", *flags)
        assert figures["failed"] == 0, figures
        return figures


def serve(relay: Relay, *flags: str, **environment: str) -> AbstractContextManager[Node]:
    environment["AWS_ENDPOINT_URL"] = f"http://{relay.host}"
    return Node.temporary(*flags, environment=environment)


def headwater(*arguments: str) -> dict[str, Any]:
    return dict(json.loads(subprocess.check_output([BINARY, *arguments, "--json"])))


def wait_until(is_done: Callable[[], bool]) -> float:
    """Returns the seconds that it has waited."""
    began = time.monotonic()
    eventually("the awaited state", WAIT_SECONDS_MAX, is_done, pause=0.02)
    return time.monotonic() - began

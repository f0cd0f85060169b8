"""The S3 store of `tests/stores/run`, and its own speed."""

import base64
import hmac
import os
import random
import time
import uuid
from contextlib import closing
from email.utils import formatdate
from http.client import HTTPConnection
from statistics import median
from urllib.parse import urlsplit

from tests.support.relay import Relay

#: About the size of a slot with one append.
OBJECT = bytes(400)


class VaryingRelay(Relay):
    """Its delays are log-normal. With a `sigma` of 0.5, one in 100 is 3.2 times the median."""

    sigma = 0.0

    def delay_of(self, chunk: bytes, /) -> float:
        if not self.sigma:
            return self.delay
        begins_request = chunk.startswith((b"PUT /", b"GET /", b"HEAD /", b"DELETE /"))
        return self.delay * random.lognormvariate(0, self.sigma) if begins_request else 0


class Store:
    """A store whose PUT takes about `latency` seconds through a relay."""

    def __init__(self, latency: float) -> None:
        self.url = os.environ["STORE_URL"]
        self.host = urlsplit(os.environ["AWS_ENDPOINT_URL"]).netloc
        self.latency = latency
        # Ceph is slow at first, while it creates its pools.
        self.put_times(self.host, 3)

    def relay(self, sigma: float = 0) -> Relay:
        """A relay that adds what a PUT lacks of the latency. Prints the result."""
        relay = VaryingRelay(self.host, 0)
        relay.delay = max(0, self.latency - median(self.put_times(relay.host, 0.5)))
        put = median(self.put_times(relay.host, 0.5))
        print(f"\nA PUT takes {put * 1000:.1f} ms, of which {relay.delay * 1000:.1f} ms are added.")
        relay.sigma = sigma
        return relay

    def fresh_url(self) -> str:
        return f"{self.url}/bench-{uuid.uuid4().hex}"

    def put_times(self, host: str, seconds: float) -> list[float]:
        """Creates one object after another with put-if-absent, like the log of a server."""
        times: list[float] = []
        with closing(HTTPConnection(host, timeout=60)) as connection:
            while sum(times) <= seconds:
                path = self.fresh_url().removeprefix("s3:/")
                headers = {**_signature(path), "If-None-Match": "*"}
                began = time.monotonic()
                connection.request("PUT", path, OBJECT, headers)
                response = connection.getresponse()
                answer = response.read()
                times.append(time.monotonic() - began)
                assert response.status == 200, answer
        return times


def _signature(path: str) -> dict[str, str]:
    """Version 2. An SDK would add its processor time to that of the store."""
    date, secret = formatdate(usegmt=True), os.environ["AWS_SECRET_ACCESS_KEY"]
    digest = hmac.digest(secret.encode(), f"PUT\n\n\n{date}\n{path}".encode(), "sha1")
    credential = f"{os.environ['AWS_ACCESS_KEY_ID']}:{base64.b64encode(digest).decode()}"
    return {"Date": date, "Authorization": f"AWS {credential}"}

"""The entry point."""

import ssl

from ._bucket import Bucket
from ._messages import JSON
from ._session import Session, Token
from ._stream import Stream


class Headwater:
    """A client of one server. Threads can share it.

    `token` is an API key or JWT, or a function that returns one for each request.
    A request is repeated for `retry_for` seconds while the server is unavailable.
    """

    def __init__(
        self,
        url: str,
        token: Token = None,
        *,
        retry_for: float = 60,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        if not url.startswith(("http://", "https://")):
            raise ValueError("the URL must begin with http:// or https://")
        self._session = Session(url, token, retry_for, tls)

    def bucket(self, bucket_id: str) -> Bucket:
        """A handle of a bucket. Sends no request."""
        return Bucket(self._session, bucket_id)

    def stream(self, path: str, content_type: str = JSON) -> Stream:
        """A handle of `demo/a`, `ds/demo/a` or `v1/stream/a/b`. Sends no request."""
        return Stream(self._session, path, content_type)

    def close(self) -> None:
        """Closes the connections."""
        self._session.http.close()

    def __enter__(self) -> "Headwater":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

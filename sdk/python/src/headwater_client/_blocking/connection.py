"""One connection of `http.client`, which takes a third of the processor time of httpx."""

import base64
import io
import re
import select
import socket
import ssl
import time
import zlib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from typing import Any
from urllib.parse import quote, unquote

from .._errors import incomplete
from .._http import MAX_CONNECT_SECONDS, Prepared
from .._http.headers import Headers
from .._http.urls import port_of, split_url

DEFAULT_HEADERS = {"Accept-Encoding": "gzip", "User-Agent": "headwater-client"}
# The path of a raw request can have these.
NOT_IN_URL = re.compile(r'[^!-~]|["<>`{}]')
# With TLS, the timeout is for all bytes of one write.
MAX_WRITE_BYTES = 64 << 10
MAX_CHUNK_BYTES = 256 << 10
GZIP_WINDOW_BITS = 16 + zlib.MAX_WBITS
BROKEN_OFF = "the connection ends before the response does"


class Connection:
    """Sends one request at a time. It opens no socket until `connect`."""

    def __init__(self, origin: str, tls: ssl.SSLContext | None) -> None:
        self.origin = origin
        self.socket: socket.socket | None = None
        self.used_at = time.monotonic()
        self._tls = tls
        self._resources = ExitStack()
        url = split_url(origin)
        host, port = url.hostname or "", port_of(url)
        self._http = HTTPSConnection(host, port, context=tls) if tls else HTTPConnection(host, port)
        self._http.response_class = _StrictResponse
        self._credentials = {}
        if url.username or url.password:
            pair = unquote(f"{url.username}:{url.password or ''}").encode()
            self._credentials["Authorization"] = f"Basic {base64.b64encode(pair).decode()}"

    def is_established(self) -> bool:
        """An idle socket is readable if the server has closed it."""
        return self.socket is not None and not _is_readable(self.socket)

    def connect(self, timeout: float) -> None:
        self.close()
        if self._tls:
            # The application may use the same context for HTTP/2.
            self._tls.set_alpn_protocols(["http/1.1"])
        self._http.timeout = min(timeout, MAX_CONNECT_SECONDS)
        self._http.connect()
        self.socket = opened = self._http.sock
        # `http.client` can close the socket while another thread shuts it down. An open file keeps
        # its descriptor from being reused.
        self._resources.enter_context(opened.makefile("rb", buffering=0))

    def start(self, request: Prepared) -> "Incoming":
        method, url, headers, body, timeout = request
        assert self.socket
        if self.socket.gettimeout() != timeout:
            self.socket.settimeout(timeout)
        path = url[len(self.origin) :].partition("#")[0]
        target = NOT_IN_URL.sub(lambda match: quote(match[0]), path)
        headers = DEFAULT_HEADERS | headers | self._credentials
        if unsent := memoryview(body or b""):
            headers["Content-Length"] = str(len(unsent))
        # A server can refuse a request and close the connection before it has read the body.
        with suppress(ConnectionError, ssl.SSLEOFError):
            self._http.request(method, target, None, headers)
            # `http.client` would have one timeout for the whole body.
            while unsent:
                unsent = unsent[self.socket.send(unsent[:MAX_WRITE_BYTES]) :]
        return Incoming(self._http.getresponse())

    def close(self) -> None:
        self.socket = None
        with self._resources:
            self._http.close()


class Incoming:
    """A response whose body is decompressed. A body that breaks off is an error."""

    def __init__(self, response: HTTPResponse) -> None:
        self.status = response.status
        self.headers = Headers(
            # `http.client` takes UTF-8 for Latin-1. A proxy can put it into `Location`.
            (name, value if value.isascii() else value.encode("latin-1").decode(errors="replace"))
            for name, value in response.getheaders()
        )
        self.frees_connection = False
        self._response = response
        self._coding = self.headers.get("Content-Encoding", "").lower()
        self._inflater: zlib._Decompress | None = None

    def whole_body(self) -> bytes:
        body = self._inflate(self._response.read())
        self._end()
        return body

    def next_chunk(self) -> bytes:
        """Empty at the end."""
        while received := self._response.read1(MAX_CHUNK_BYTES):
            if chunk := self._inflate(received):
                return chunk
        self._end()
        return b""

    def close(self) -> None:
        self._response.close()

    def _inflate(self, received: bytes) -> bytes:
        if not received or self._coding in ("", "identity"):
            return received
        if self._coding != "gzip":
            raise HTTPException(f"the client decompresses only gzip, not {self._coding}")
        self._inflater = self._inflater or zlib.decompressobj(GZIP_WINDOW_BITS)
        return self._inflater.decompress(received)

    def _end(self) -> None:
        self._response.close()
        if self._response.length or (self._inflater and not self._inflater.eof):
            raise HTTPException(BROKEN_OFF)
        self.frees_connection = not self._response.will_close


@contextmanager
def network_errors() -> Iterator[None]:
    try:
        yield
    except (OSError, HTTPException, zlib.error) as error:
        raise incomplete(repr(error)) from error


class _StrictResponse(HTTPResponse):
    """Its base class accepts a cut header or an invalid length, and takes 103 for the end."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.fp = _WholeLines(self.fp.detach())

    def begin(self) -> None:
        super().begin()
        while self.status < 200:
            self.headers = None  # type: ignore[assignment]
            super().begin()
        is_unbounded = self.length is None and not self.chunked
        if is_unbounded and (self.headers["Content-Length"] or self.headers["Transfer-Encoding"]):
            raise HTTPException("the length of the response is invalid")


class _WholeLines(io.BufferedReader):
    def readline(self, size: int | None = -1, /) -> bytes:
        if not (line := super().readline(size)).endswith(b"\n"):
            raise HTTPException(BROKEN_OFF)
        return line


def _is_readable(connection: socket.socket) -> bool:
    # Windows and eventlet have no `poll`. Elsewhere, `select` refuses high descriptors.
    if not hasattr(select, "poll"):
        return bool(select.select([connection], [], [], 0)[0])
    poll = select.poll()
    poll.register(connection, select.POLLIN)
    return bool(poll.poll(0))

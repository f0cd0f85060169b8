"""A mock of Ursula with an object store. `real_ursula.py` compares it with the real servers."""

import contextlib
import http.server
import json
import threading
import urllib.parse
from collections.abc import Iterator
from dataclasses import dataclass, field

#: The version that knows where messages end until it flushes them, and the one that never does.
OLD = "0.4.1"
NEW = "0.11.5"

JSON = "application/json"
BYTES = "application/octet-stream"
#: An append of this size goes to the store at once.
EXTERNAL_BYTES_MIN = 1 << 20
#: The most that the new version sends in a page, or as the updates of a bootstrap.
PAGE_BYTES_MAX = 8 << 20

Range = tuple[int, int]
Reply = tuple[int, dict[str, str], bytes]


def offset(position: int) -> str:
    return f"{position:020}"


@dataclass
class Stream:
    content_type: str
    data: bytearray = field(default_factory=bytearray)
    #: What the old version takes for messages.
    records: list[Range] = field(default_factory=list)
    appends: int = 0
    #: The appends that are not in the store.
    hot: list[Range] = field(default_factory=list)
    retained: int = 0
    snapshot_at: int | None = None
    snapshot: bytes = b""

    def append(self, body: bytes) -> None:
        start = len(self.data)
        messages = [body]
        if self.content_type == JSON:
            value = json.loads(body)
            values = value if isinstance(value, list) else [value]
            messages = [json.dumps(it, separators=(",", ":")).encode() + b"\n" for it in values]
        for message in messages:
            self.records.append((len(self.data), len(self.data) + len(message)))
            self.data += message
        self.appends += 1
        if len(self.data) - start < EXTERNAL_BYTES_MIN:
            self.hot.append((start, len(self.data)))

    def hot_start(self) -> int:
        return self.hot[0][0] if self.hot else len(self.data)

    def flush(self) -> None:
        if self.hot:
            self.merge_before(self.hot[-1][1])
            self.hot = []

    def retain(self, position: int) -> None:
        self.retained = position
        self.merge_before(max(position, self.hot_start()))
        self.hot = [append for append in self.hot if append[1] > position]

    def merge_before(self, end: int) -> None:
        merged = [(self.retained, end)] if end > self.retained else []
        self.records = merged + [record for record in self.records if record[1] > end]


class Mock:
    """The streams of one server, and its answers."""

    def __init__(self, version: str) -> None:
        self.version = version
        self.url = ""
        self.streams: dict[str, Stream] = {}

    def flush(self, path: str) -> None:
        self.streams[path].flush()

    def answer(self, method: str, target: str, content_type: str, body: bytes) -> Reply:
        url = urllib.parse.urlsplit(target)
        query = dict(urllib.parse.parse_qsl(url.query))
        segments = url.path.split("/")
        path = "/".join(segments[:3])
        if method == "PUT" and len(segments) <= 3:
            self.streams[path] = Stream(content_type)
            return 201, {}, b""
        if (stream := self.streams.get(path)) is None:
            return 404, {}, b""
        match method, segments[3:]:
            case "POST", []:
                stream.append(body)
                return 204, self.headers(len(stream.data)), b""
            case "PUT", ["snapshot", at]:
                stream.snapshot_at = int(at)
                stream.snapshot = body
                return 204, {}, b""
            case "PUT", ["retention", at]:
                stream.retain(int(at))
                return 204, {}, b""
            case "HEAD", []:
                return self.head(stream)
            case "GET", ["bootstrap"]:
                return self.bootstrap(stream)
            case "GET", [] | ["snapshot", _] if self.version == NEW and "incarnation" in query:
                return 400, {}, b""
            case "GET", []:
                return self.read(stream, query)
            case "GET", ["snapshot", at] if int(at) == stream.snapshot_at:
                return self.snapshot(stream, int(at))
            case "GET", ["attrs"] if self.version == OLD:
                return 200, {"content-type": JSON}, b"{}"
        return 404, {}, b""

    def headers(self, end: int, is_up_to_date: bool = False) -> dict[str, str]:
        headers = {"stream-next-offset": offset(end)}
        if is_up_to_date:
            headers["stream-up-to-date"] = "true"
        if self.version == NEW:
            headers["stream-incarnation"] = "1"
        return headers

    def head(self, stream: Stream) -> Reply:
        number = offset if self.version == NEW else str
        headers = self.headers(len(stream.data), is_up_to_date=True)
        headers["content-type"] = stream.content_type
        headers["stream-retained-offset"] = number(stream.retained)
        headers["stream-cold-hot-start-offset"] = number(stream.hot_start())
        if stream.snapshot_at is not None:
            headers["stream-snapshot-offset"] = offset(stream.snapshot_at)
        if self.version == OLD:
            headers["stream-integrity-live-records"] = str(stream.appends)
        if self.version == OLD and stream.content_type == JSON:
            headers["stream-record-first"] = str(stream.data.count(b"\n", 0, stream.retained))
        return 200, headers, b""

    def read(self, stream: Stream, query: dict[str, str]) -> Reply:
        start = max(0, int(query.get("offset", "0")))
        if start < stream.retained:
            return 410, {}, b""
        end = min(len(stream.data), start + int(query.get("max_bytes", len(stream.data))))
        if self.version == NEW:
            end = min(end, start + PAGE_BYTES_MAX)
        headers = self.headers(end, end == len(stream.data))
        is_json = stream.content_type == JSON
        headers["content-type"] = "application/x-ndjson" if is_json else stream.content_type
        return 200, headers, bytes(stream.data[start:end])

    def snapshot(self, stream: Stream, at: int) -> Reply:
        headers = self.headers(at, at == len(stream.data))
        headers |= {"content-type": BYTES, "stream-snapshot-offset": offset(at)}
        return 200, headers, stream.snapshot

    def bootstrap(self, stream: Stream) -> Reply:
        start = stream.snapshot_at or 0
        end = len(stream.data)
        # This omits a merged record that begins before the snapshot.
        updates = [record for record in stream.records if record[0] >= start]
        if self.version == NEW:
            hot_bytes = sum(last - first for first, last in stream.hot if first >= start)
            if hot_bytes < end - start or hot_bytes > PAGE_BYTES_MAX:
                updates = []
                end = start
            elif stream.content_type != JSON:
                updates = [(start, end)] if end > start else []
        parts = [stream.snapshot, *(stream.data[first:last] for first, last in updates)]
        body = b"".join(b"--MOCK\r\n\r\n" + part + b"\r\n" for part in parts) + b"--MOCK--\r\n"
        headers = self.headers(end, end == len(stream.data))
        headers["content-type"] = "multipart/mixed; boundary=MOCK"
        headers["stream-snapshot-offset"] = "-1" if stream.snapshot_at is None else offset(start)
        return 200, headers, body


@contextlib.contextmanager
def serve(version: str) -> Iterator[Mock]:
    """A mock on loopback."""
    mock = Mock(version)
    lock = threading.Lock()

    class Handler(http.server.BaseHTTPRequestHandler):
        def respond(self) -> None:
            sent = self.rfile.read(int(self.headers.get("content-length", "0")))
            content_type = self.headers.get("content-type", BYTES)
            with lock:
                status, headers, body = mock.answer(self.command, self.path, content_type, sent)
            self.send_response_only(status)
            for name, value in {**headers, "content-length": str(len(body))}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_HEAD = do_POST = do_PUT = respond

    class Server(http.server.ThreadingHTTPServer):
        # An import opens a connection for each of its streams at once.
        request_queue_size = 128

    with Server(("127.0.0.1", 0), Handler) as server:
        mock.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        try:
            yield mock
        finally:
            server.shutdown()

"""An S3 in memory, which counts its traffic. MinIO needs hours for millions of objects.

It has its own process, so that it does not delay the client whose waits are measured.
"""

import asyncio
import json
import multiprocessing
import socket
import sqlite3
from collections import Counter
from contextlib import closing, suppress
from typing import NamedTuple
from urllib.parse import parse_qsl, unquote

from .client import Client
from .meter import Traffic, kind_of

BUCKET = "bucket"
PAGE_KEYS = 1000
#: The objects of a segment of 64 MiB that does not compress.
PARTS = 16
PART_BYTES = (4 << 20) + 3072
HEADERS = 'ETag: "1"\r\nLast-Modified: Wed, 01 Jan 2025 00:00:00 GMT\r\n'
MODIFIED = "<LastModified>2025-01-01T00:00:00Z</LastModified>"


class MemoryStore:
    """The running store."""

    def __init__(self) -> None:
        with socket.create_server(("127.0.0.1", 0), backlog=1024) as listener:
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.port = listener.getsockname()[1]
            self._process = multiprocessing.Process(target=_serve, args=[listener], daemon=True)
            self._process.start()

    def close(self) -> None:
        self._process.kill()
        self._process.join()

    def environment(self) -> dict[str, str]:
        return {
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.port}",
            "AWS_ENDPOINT_URL_S3": f"http://127.0.0.1:{self.port}",
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_REGION": "us-east-1",
        }

    def traffic(self) -> Traffic:
        return Traffic(*map(Counter, json.loads(self.call("GET", "/traffic"))))

    def list_full_segments(self, prefix: str, count: int) -> None:
        """From now on, listings have the objects of the first owner's first `count` segments."""
        self.call("PUT", "/full-segments", json.dumps({f"{prefix}/segment/": count}).encode())

    def call(self, method: str, path: str, body: bytes = b"") -> bytes:
        with closing(Client(self.port)) as client:
            return client.call(method, path, body)


class _Response(NamedTuple):
    status: int
    body: bytes = b""
    headers: str = ""


def _error(status: int, code: str) -> _Response:
    return _Response(status, f"<Error><Code>{code}</Code></Error>".encode())


class _Bucket:
    def __init__(self) -> None:
        self._objects: dict[str, bytes] = {}
        self._sorted = sqlite3.connect(":memory:")
        self._sorted.execute("CREATE TABLE objects (key PRIMARY KEY, size) WITHOUT ROWID")
        self._full_segments: dict[str, int] = {}
        self._traffic = Traffic(Counter(), Counter())

    async def serve(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        with closing(client), suppress(OSError, EOFError):
            while True:
                line, *fields = (await requests.readuntil(b"\r\n\r\n"))[:-4].decode().split("\r\n")
                method, target, _ = line.split()
                pairs = (field.partition(": ") for field in fields)
                headers = {name.lower(): value for name, _, value in pairs}
                sent = await requests.readexactly(int(headers.get("content-length", 0)))
                status, body, more = self._answer(method, target, headers, sent)
                head = f"HTTP/1.1 {status} \r\n{HEADERS}{more}Content-Length: {len(body)}\r\n\r\n"
                client.write(head.encode() + body)

    def _answer(self, method: str, target: str, headers: dict[str, str], sent: bytes) -> _Response:
        if target == "/traffic":
            return _Response(200, json.dumps(self._traffic).encode())
        if target == "/full-segments":
            self._full_segments |= json.loads(sent)
            return _Response(200)
        path, _, query = target.partition("?")
        key = _key(path)
        if method == "PUT":
            response = self._put(key, headers, sent)
        elif method == "DELETE":
            response = self._delete(key)
        elif key:
            response = self._get(key, headers.get("range"))
        else:
            response = self._list(dict(parse_qsl(query)))
        kind = kind_of(method, target)
        self._traffic.requests[kind] += 1
        self._traffic.sizes[kind] += len(sent) + len(response.body)
        return response

    def _put(self, key: str, headers: dict[str, str], sent: bytes) -> _Response:
        if "if-none-match" in headers and key in self._objects:
            return _error(412, "PreconditionFailed")
        source = headers.get("x-amz-copy-source")
        content = self._objects.get(_key(source)) if source else sent
        if content is None:
            return _error(404, "NoSuchKey")
        self._objects[key] = content
        self._sorted.execute("REPLACE INTO objects VALUES (?, ?)", (key, len(content)))
        copied = b'<CopyObjectResult><ETag>"1"</ETag></CopyObjectResult>'
        return _Response(200, copied if source else b"")

    def _delete(self, key: str) -> _Response:
        self._objects.pop(key, None)
        self._sorted.execute("DELETE FROM objects WHERE key = ?", (key,))
        return _Response(204)

    def _get(self, key: str, wanted: str | None) -> _Response:
        if (content := self._objects.get(key)) is None:
            return _error(404, "NoSuchKey")
        if not wanted:
            return _Response(200, content)
        first, last = wanted.removeprefix("bytes=").split("-")
        if not (part := content[int(first) : int(last or len(content)) + 1]):
            return _error(416, "InvalidRange")
        covered = f"{first}-{int(first) + len(part) - 1}/{len(content)}"
        return _Response(206, part, f"Content-Range: bytes {covered}\r\n")

    def _list(self, query: dict[str, str]) -> _Response:
        prefix = query.get("prefix", "")
        after = max(prefix, query.get("continuation-token") or query.get("start-after", ""))
        select = "SELECT * FROM objects WHERE key > ? AND key < ? ORDER BY key LIMIT ?"
        found = self._full_parts(prefix, after)
        found += self._sorted.execute(select, (after, f"{prefix}\x7f", PAGE_KEYS + 1))
        page = "".join(
            f"<Contents><Key>{key}</Key><Size>{size}</Size>{MODIFIED}</Contents>"
            for key, size in found[:PAGE_KEYS]
        )
        if len(found) > PAGE_KEYS:
            page += "<IsTruncated>true</IsTruncated>"
            page += f"<NextContinuationToken>{found[PAGE_KEYS - 1][0]}</NextContinuationToken>"
        return _Response(200, f"<ListBucketResult>{page}</ListBucketResult>".encode())

    def _full_parts(self, prefix: str, after: str) -> list[tuple[str, int]]:
        """More than a page, if there are so many. They come before all other segments."""
        if prefix not in self._full_segments:
            return []
        first = int(after.removeprefix(prefix).partition("-")[2][:10] or 1)
        numbers = range(first, self._full_segments[prefix] + 1)[: PAGE_KEYS // PARTS + 2]
        folders = (f"{prefix}{1:010}-{number:010}/" for number in numbers)
        parts = [f"{part:06}" for part in range(PARTS)]
        keys = (folder + part for folder in folders for part in parts)
        return [(key, PART_BYTES) for key in keys if key > after]


def _key(path: str) -> str:
    return unquote(path).lstrip("/").partition("/")[2]


def _serve(listener: socket.socket) -> None:
    async def serve() -> None:
        server = await asyncio.start_server(_Bucket().serve, sock=listener, backlog=1024)
        await server.serve_forever()

    asyncio.run(serve())

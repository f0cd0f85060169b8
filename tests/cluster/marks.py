"""Streams whose names, attributes, messages and snapshots each have a unique mark, and the search
of files and objects for these marks."""

import ctypes
import json
import random
import re
from dataclasses import dataclass, field

from tests.cluster.nodes import wait_until

MARK = re.compile(rb"mark-[a-z]+-\d{5}")
ZSTD_FRAME = re.compile(rb"\x28\xb5\x2f\xfd")
PAGE_BYTES = 16 << 10
ZSTD = ctypes.CDLL("libzstd.so.1")
ZSTD.ZSTD_findFrameCompressedSize.restype = ZSTD.ZSTD_decompress.restype = ctypes.c_ssize_t


def marks_in(content):
    """The marks in the bytes of a file or an object, with its pages decompressed. In compressed
    bytes, the pieces of several marks can look like another mark."""
    texts, page, position = [], ctypes.create_string_buffer(PAGE_BYTES), 0
    for frame in ZSTD_FRAME.finditer(content):
        rest = content[frame.start() : frame.start() + 2 * PAGE_BYTES]
        stored = ZSTD.ZSTD_findFrameCompressedSize(rest, ctypes.c_size_t(len(rest)))
        size = stored > 0 and ZSTD.ZSTD_decompress(
            page, ctypes.c_size_t(PAGE_BYTES), rest, ctypes.c_size_t(stored)
        )
        if size > 0:
            texts += [content[position : frame.start()], page.raw[:size]]
            position = frame.start() + stored
    return {mark.decode() for text in [*texts, content[position:]] for mark in MARK.findall(text)}


def search(contents):
    """Each mark in `contents`, with a place that has it."""
    return {mark: place for place, content in contents for mark in marks_in(content)}


@dataclass
class Stream:
    name: str
    attributes: str
    #: From offset 0 on, with inherited and discarded ones.
    messages: list = field(default_factory=list)
    first: int = 0
    #: The number of messages that it covers, and its body.
    snapshot: tuple | None = None
    source: "Stream | None" = None

    @property
    def path(self):
        return f"/demo/{self.name}"

    def offset(self, count):
        return f"{sum(map(len, self.messages[:count])):020}"


class Workload:
    """Random changes, each of which is acknowledged before the next one."""

    def __init__(self, seed):
        self.random, self.count = random.Random(seed), 0
        self.streams, self.expiring = [], []

    def mark(self, kind):
        self.count += 1
        return f"mark-{kind}-{self.count:05}"

    def content(self, kind):
        """It compresses well, and has its mark in each page that it touches."""
        return f"{self.mark(kind)} ".encode() * self.random.choice([3, 20, 150])

    def run(self, node, steps):
        changes = [self.append] * 8 + [self.publish, self.trim, self.trim, self.fork, self.fork]
        changes += [self.delete, self.delete, self.set_attributes]
        for _ in range(steps):
            if len(self.streams) < 5:
                self.streams.append(self.create(node))
            elif self.random.randrange(40) == 0:
                self.expiring.append(self.create(node, {"Stream-TTL": "1"}))
            else:
                self.random.choice(changes)(node, self.random.choice(self.streams))

    def create(self, node, headers=None, **inherited):
        stream = Stream(self.mark("name"), self.mark("attribute"), **inherited)
        headers = {"Stream-Attrs": json.dumps({"a": stream.attributes}), **(headers or {})}
        stream.messages.append(self.content("message"))
        expect(201, node.ask("PUT", stream.path, stream.messages[-1], headers))
        return stream

    def append(self, node, stream):
        stream.messages.append(self.content("message"))
        expect(204, node.ask("POST", stream.path, stream.messages[-1]))

    def set_attributes(self, node, stream):
        stream.attributes = self.mark("attribute")
        body, headers = json.dumps({"a": stream.attributes}), {"Content-Type": "application/json"}
        expect(204, node.ask("PUT", f"{stream.path}/attrs", body, headers))

    def publish(self, node, stream):
        covered = self.random.randint(stream.first + 1, len(stream.messages) + 1)
        if (stream.snapshot or (0,))[0] < covered <= len(stream.messages):
            stream.snapshot = covered, self.content("snapshot")
            path = f"{stream.path}/snapshot/{stream.offset(covered)}"
            expect(204, node.ask("PUT", path, stream.snapshot[1]))

    def trim(self, node, stream):
        self.publish(node, stream)
        if stream.snapshot and stream.first < stream.snapshot[0]:
            stream.first = self.random.randint(stream.first + 1, stream.snapshot[0])
            expect(204, node.ask("PUT", f"{stream.path}/retention/{stream.offset(stream.first)}"))

    def fork(self, node, source):
        at = self.random.randint(source.snapshot[0] if source.first else 0, len(source.messages))
        headers = {"Stream-Forked-From": source.path, "Stream-Fork-Offset": source.offset(at)}
        snapshot = source.snapshot if source.snapshot and source.snapshot[0] <= at else None
        inherited = {"messages": source.messages[:at], "first": source.first, "snapshot": snapshot}
        self.streams.append(self.create(node, headers, source=source, **inherited))

    def delete(self, node, stream):
        self.streams = [other for other in self.streams if other is not stream]
        expect(204, node.ask("DELETE", stream.path))

    def wait_for_expiry(self, node):
        paths = [stream.path for stream in self.expiring]
        wait_until("the expiry", lambda: all(node.ask("HEAD", it).status == 404 for it in paths))

    def readable(self):
        """The marks of the messages and snapshots that a client can read."""
        parts = [stream.messages[stream.first :] for stream in self.streams]
        parts += [[stream.snapshot[1]] for stream in self.streams if stream.snapshot]
        return {mark for part in parts for mark in marks_in(b"".join(part))}

    def kept(self):
        """All marks that may be stored. A fork keeps the name of its source."""
        marks = self.readable() | {stream.attributes for stream in self.streams}
        for stream in self.streams:
            while stream:
                marks.add(stream.name)
                stream = stream.source
        return marks

    def check_reads(self, node):
        for stream in self.streams:
            page = node.ask("GET", f"{stream.path}?offset={stream.offset(stream.first)}")
            assert expect(200, page) == b"".join(stream.messages[stream.first :]), stream.name
            attributes = expect(200, node.ask("GET", f"{stream.path}/attrs"))
            assert json.loads(attributes) == {"a": stream.attributes}, stream.name
            if stream.snapshot:
                path = f"{stream.path}/snapshot/{stream.offset(stream.snapshot[0])}"
                assert expect(200, node.ask("GET", path)) == stream.snapshot[1], stream.name


def expect(status, answer):
    assert answer.status == status, (answer.status, answer.body)
    return answer.body

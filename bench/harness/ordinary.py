"""The ordinary requests of an application: the streams that each needs, and what it sends.

`bench/run` times them, `bench/instructions` counts them, and `training.py` trains a build on them.
"""

import json
import random
import string
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from functools import partial
from typing import Protocol

from .chats import WrongResponse
from .clients import JSON, SEQUENCE, Clients, Request, receive, send, wait_until_idle

EVENT_BYTES = 130
NEXT_OFFSET = "Stream-Next-Offset"
#: The connections that prepare streams, and that send the requests which wrk does not.
CLIENTS = 64
POLLS_AN_APPEND = 20
RECONNECTS_AT_ONCE = 16


@dataclass(frozen=True)
class Target:
    """A running server, and the path below which a workload has its streams."""

    clients: Clients
    pid: int
    prefix: str
    is_rival: bool = False


class Load(Protocol):
    def step(self) -> int:
        """Sends some requests, checks their responses, and returns their number."""


@dataclass
class Cycle:
    """The same requests again and again."""

    clients: Clients
    requests: Sequence[Request]
    #: How often each was sent.
    sequence: int = 0

    def step(self) -> int:
        self.clients.call_all(self.requests, self.sequence)
        self.sequence += 1
        return len(self.requests)


class WakingPolls:
    """Long-polls wait at the tail of a stream, and one append ends them."""

    def __init__(self, target: Target) -> None:
        self.target, self.event = target, _events(1)[0]
        (self.path,) = _create(target, 1)
        self.tail = target.clients.call(Request("HEAD", self.path))[NEXT_OFFSET]

    def step(self) -> int:
        readers = self.target.clients.connections[-POLLS_AN_APPEND:]
        query = f"offset={self.tail}&live=long-poll"
        poll = Request("GET", f"{self.path}?{query}", expected=_array([self.event]))
        for reader in readers:
            send(reader, poll)
        wait_until_idle(self.target.pid)
        self.tail = self.target.clients.call(_append(self.path, self.event))[NEXT_OFFSET]
        for reader in readers:
            receive(reader, poll)
        return len(readers)


class Reconnects:
    """SSE readers connect, get the one event that they have missed, and leave."""

    def __init__(self, target: Target) -> None:
        *earlier, self.missed = _events(10)
        (path,) = _create(target, 1, earlier)
        offset = target.clients.call(Request("HEAD", path))[NEXT_OFFSET]
        target.clients.call(_append(path, self.missed))
        self.clients = target.clients
        accept = {"Accept": "text/event-stream"}
        self.request = Request("GET", f"{path}?offset={offset}&live=sse", accept)

    def step(self) -> int:
        with ExitStack() as stack:
            readers = [self.clients.connect() for _ in range(RECONNECTS_AT_ONCE)]
            for reader in readers:
                send(stack.enter_context(closing(reader)), self.request)
            for reader in readers:
                with reader.getresponse() as events:
                    if not (any(self.missed in line for line in events) and _has_control(events)):
                        raise WrongResponse(f"{self.request.path} lacks the missed event")
        return len(readers)


def _has_control(lines: Iterable[bytes]) -> bool:
    return any(b"upToDate" in line for line in lines)


@dataclass(frozen=True)
class Ordinary:
    """One row of the benchmark."""

    name: str
    title: str
    prepare: Callable[[Target], Load]
    #: Those of wrk. Without any, wrk cannot send the request, and only CPU time is measured.
    connections: int = CLIENTS
    #: Each thread of wrk has its own requests. A producer needs one, to keep its order.
    threads: int = 1


def _events(count: int, size: int = EVENT_BYTES) -> list[bytes]:
    chance = random.Random(count)

    def event(number: int) -> bytes:
        empty = {"type": "note-added", "id": number, "user": chance.randrange(10_000), "text": ""}
        letters = size - len(json.dumps(empty, separators=(",", ":")))
        text = "".join(chance.choices(f"{string.ascii_lowercase}    ", k=letters))
        return json.dumps(empty | {"text": text}, separators=(",", ":")).encode()

    return [event(number) for number in range(count)]


def _array(events: Sequence[bytes]) -> bytes:
    return b"[" + b",".join(events) + b"]"


def _append(path: str, body: bytes) -> Request:
    return Request("POST", path, JSON, body, status=204)


def _create(target: Target, count: int, events: Sequence[bytes] = (), batch: int = 1) -> list[str]:
    """JSON streams that get `events` in appends of `batch` each."""
    paths = [f"{target.prefix}-{number}" for number in range(count)]
    target.clients.call_all([Request("PUT", path, JSON, status=201) for path in paths])
    for first in range(0, len(events), batch):
        body = _array(events[first : first + batch])
        target.clients.call_all([_append(path, body) for path in paths])
    return paths


def _appends(target: Target, streams: int, count: int, size: int) -> Cycle:
    events = _events(count, size)
    body = events[0] if count == 1 else _array(events)
    return Cycle(target.clients, [_append(path, body) for path in _create(target, streams)])


def _appends_of_bytes(target: Target, streams: int, size: int) -> Cycle:
    kind, body = {"Content-Type": "application/octet-stream"}, random.Random(0).randbytes(size)
    paths = [f"{target.prefix}-{number}" for number in range(streams)]
    target.clients.call_all([Request("PUT", path, kind, status=201) for path in paths])
    return Cycle(target.clients, [Request("POST", path, kind, body, 204) for path in paths])


def _appends_of_producers(target: Target) -> Cycle:
    """The packages name the incarnation of the stream, if the server has one."""
    body, requests = _array(_events(1)), []
    for number, path in enumerate(_create(target, CLIENTS)):
        incarnation = target.clients.call(Request("HEAD", path))["Stream-Incarnation"]
        query = f"?incarnation={incarnation}" if incarnation else ""
        name = f"hw-tmp-{random.Random(number).randbytes(16).hex()}"
        producer = {"Producer-Id": name, "Producer-Epoch": "0", "Producer-Seq": SEQUENCE}
        requests.append(Request("POST", path + query, JSON | producer, body))
    return Cycle(target.clients, requests)


def _repeated(target: Target, request: Request) -> Cycle:
    return Cycle(target.clients, [request] * CLIENTS)


def _read(path: str, events: Sequence[bytes]) -> Request:
    return Request("GET", f"{path}?offset=-1", expected=_array(events))


def _reads(target: Target, streams: int, count: int, batch: int) -> Cycle:
    events = _events(count)
    first, *others = _create(target, streams, events, batch)
    read = _read(first, events)
    if not others:
        return _repeated(target, read)
    reads = [replace(read, path=read.path.replace(first, path)) for path in others]
    return Cycle(target.clients, [read, *reads])


def _reads_at_the_tail(target: Target) -> Cycle:
    (path,) = _create(target, 1, _events(10))
    return _repeated(target, Request("GET", f"{path}?offset=now", expected=b"[]"))


def _revalidations(target: Target) -> Cycle:
    events = _events(10)
    read = _read(_create(target, 1, events)[0], events)
    known = {"If-None-Match": target.clients.call(read)["ETag"]}
    return _repeated(target, Request("GET", read.path, known, status=304))


def _heads(target: Target) -> Cycle:
    return _repeated(target, Request("HEAD", _create(target, 1, _events(10))[0]))


def _bootstraps(target: Target) -> Cycle:
    """The rival has no snapshots, so it sends all events."""
    events = _events(100)
    covered, later = events[:90], events[90:]
    (path,) = _create(target, 1, covered, batch=10)
    offset = target.clients.call(Request("HEAD", path))[NEXT_OFFSET]
    for event in later:
        target.clients.call(_append(path, event))
    if target.is_rival:
        return _repeated(target, _read(path, events))
    snapshot = _events(1, 1000)[0]
    target.clients.call(Request("PUT", f"{path}/snapshot/{offset}", JSON, snapshot, 204))
    return _repeated(target, Request("GET", f"{path}/bootstrap", expected=later[-1]))


def _appending(
    name: str, title: str, connections: int, count: int = 1, size: int = EVENT_BYTES
) -> Ordinary:
    """Each connection has a stream."""
    prepare = partial(_appends, streams=connections, count=count, size=size)
    return Ordinary(name, title, prepare, connections)


APPENDS = (
    _appending("event", "Append one event, 64 connections", 64),
    _appending("event-4", "Append one event, 4 connections", 4),
    _appending("event-1000", "Append one event, 1,000 connections", 1000),
    Ordinary("producer", "Append one event as a producer", _appends_of_producers, threads=CLIENTS),
    _appending("events-20", "Append 20 events", 64, count=20),
    _appending("events-500", "Append 500 events", 64, count=500),
    _appending("event-40k", "Append one event of 40 kB", 64, size=40_000),
    Ordinary(
        "bytes-1m",
        "Append 1 MB of bytes, 16 connections",
        partial(_appends_of_bytes, streams=16, size=1_000_000),
        connections=16,
    ),
)
SMALL_READS = (
    Ordinary(
        "read-10",
        "Read a stream of 10 events repeatedly",
        partial(_reads, streams=1, count=10, batch=1),
    ),
    Ordinary("read-tail", "Read at the tail with `offset=now`", _reads_at_the_tail),
    Ordinary("read-304", "Revalidate a read, which gets 304", _revalidations),
    Ordinary("head", "`HEAD` of a stream", _heads, connections=0),
    Ordinary(
        "bootstrap-small",
        "Bootstrap 1 kB and 10 events repeatedly (the rival replays 100 events)",
        _bootstraps,
    ),
)
REPLAYS = (
    Ordinary(
        "read-300",
        "Read 2,000 streams of 300 events in turn, repeatedly",
        partial(_reads, streams=2000, count=300, batch=300),
    ),
    Ordinary(
        "read-5000",
        "Read a stream of 5,000 events repeatedly",
        partial(_reads, streams=1, count=5000, batch=250),
    ),
)
LIVE_READS = (
    Ordinary("long-poll", "A long-poll, 20 of which one append wakes", WakingPolls, connections=0),
    Ordinary("reconnect", "Reconnect by SSE, and get one event", Reconnects, connections=0),
)
ORDINARY = {row.name: row for row in (*APPENDS, *SMALL_READS, *REPLAYS, *LIVE_READS)}

"""Measures an operation: its processes by /proc, and its requests to the store by a relay."""

import os
import re
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple, Protocol

from tests.support.relay import Filter, Relay

SAMPLE_SECONDS = 0.02
#: A client sends a request after the last response, so the request begins a chunk.
REQUEST = re.compile(rb"(GET|HEAD|PUT|POST|DELETE) (/\S*) HTTP/1")
FOLDER = re.compile(r"(?:/|%2F)(blob|file|segment|checkpoint|body|manifest)(?:/|%2F)")


@dataclass
class Cost:
    """Processor time is that of the command and the server together."""

    seconds: float = 0
    processor_seconds: float = 0
    #: The peaks of the command if there is one, else those of the server.
    memory_bytes: int = 0
    descriptors: int = 0
    #: In the directory that the operation writes.
    files: int | None = None
    #: By `kind_of`.
    requests: Counter[str] = field(default_factory=Counter)
    #: To and from the store, by the same kinds.
    store_bytes: Counter[str] = field(default_factory=Counter)
    #: The system calls of the server that read a file.
    reads: int = 0
    longest_append_seconds: float = 0

    @property
    def metadata_bytes(self) -> int:
        """The bytes of bodies and segment lists, for each manifest version."""
        sent = self.store_bytes["PUT body"] + self.store_bytes["GET body"]
        return sent // max(1, self.requests["PUT manifest"])


class Traffic(NamedTuple):
    """The requests to a store so far, and their bytes, by `kind_of`."""

    requests: Counter[str]
    sizes: Counter[str]


class CountingStore(Protocol):
    def environment(self) -> dict[str, str]: ...

    def traffic(self) -> Traffic: ...


def kind_of(method: str, target: str) -> str:
    """Such as `GET blob` or `LIST segment`. Commits and heartbeats have just their method."""
    return " ".join(["LIST" if "prefix=" in target else method, *FOLDER.findall(target)[:1]])


class CountingRelay(Relay):
    """Passes connections on to the store at a port of this machine, and counts their requests."""

    def __init__(self, target: int) -> None:
        self._traffic = Traffic(Counter(), Counter())
        self._lock = threading.Lock()
        super().__init__(f"127.0.0.1:{target}")

    def environment(self) -> dict[str, str]:
        return {"AWS_ENDPOINT_URL": f"http://{self.host}"}

    def traffic(self) -> Traffic:
        with self._lock:
            return Traffic(*map(Counter, self._traffic))

    def new_filter(self) -> Filter:
        return _Counting(self._traffic, self._lock)


@dataclass
class _Counting(Filter):
    traffic: Traffic
    lock: threading.Lock
    #: That of the connection's last request.
    kind: str = ""

    def request(self, chunk: bytes) -> bytes:
        with self.lock:
            if request := REQUEST.match(chunk):
                self.kind = kind_of(request[1].decode(), request[2].decode())
                self.traffic.requests[self.kind] += 1
            self.traffic.sizes[self.kind] += len(chunk)
        return chunk

    def response(self, chunk: bytes) -> bytes:
        with self.lock:
            self.traffic.sizes[self.kind] += len(chunk)
        return chunk


def reads(pid: int) -> int:
    """0 for a process that has ended, whose counts only root may see."""
    with suppress(PermissionError):
        return int(Path(f"/proc/{pid}/io").read_text().partition("syscr:")[2].split()[0])
    return 0


def wait_for_end(pid: int) -> None:
    """Leaves the process to its parent's `wait`, so that it can still be measured."""
    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)


def forget_peak(pid: int) -> None:
    Path(f"/proc/{pid}/clear_refs").write_text("5")


@contextmanager
def peaks(pid: int, cost: Cost) -> Iterator[None]:
    """Records the most memory and descriptors of a process. It can miss a short peak.

    The samples get rarer as the operation goes on.
    """
    is_done = threading.Event()

    def sample() -> None:
        with suppress(OSError):
            peak = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
            cost.memory_bytes = max(cost.memory_bytes, int(peak[1]) << 10 if peak else 0)
            cost.descriptors = max(cost.descriptors, len(os.listdir(f"/proc/{pid}/fd")))

    def sample_until_done() -> None:
        sample()
        began = time.monotonic()
        while not is_done.wait(min(max(SAMPLE_SECONDS, (time.monotonic() - began) / 20), 0.5)):
            sample()
        sample()

    sampler = threading.Thread(target=sample_until_done)
    sampler.start()
    try:
        yield
    finally:
        is_done.set()
        sampler.join()


def count_files(directory: Path) -> int:
    return sum(len(names) for _, _, names in os.walk(directory))

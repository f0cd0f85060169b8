"""Measures an operation: its processes by /proc, and its requests to the store by a relay."""

import os
import re
import socket
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple, Protocol

SAMPLE_SECONDS = 0.02
CHUNK_BYTES = 256 << 10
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
        """Those of bodies and segment lists, for each manifest version."""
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


class CountingRelay:
    """Passes connections on to the store at a port of this machine, and counts their requests."""

    def __init__(self, target: int) -> None:
        self._target = target
        self._traffic = Traffic(Counter(), Counter())
        self._lock = threading.Lock()
        self._listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def environment(self) -> dict[str, str]:
        return {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{self._listener.getsockname()[1]}"}

    def traffic(self) -> Traffic:
        with self._lock:
            return Traffic(*map(Counter, self._traffic))

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                client = self._listener.accept()[0]
                threading.Thread(target=self._serve, args=[client], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        kind = ""

        def copy(source: socket.socket, sink: socket.socket) -> None:
            nonlocal kind
            with suppress(OSError):
                sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                while chunk := source.recv(CHUNK_BYTES):
                    with self._lock:
                        if request := REQUEST.match(chunk):
                            kind = kind_of(request[1].decode(), request[2].decode())
                            self._traffic.requests[kind] += 1
                        self._traffic.sizes[kind] += len(chunk)
                    sink.sendall(chunk)
            with suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)

        with closing(client), socket.create_connection(("127.0.0.1", self._target)) as store:
            responses = threading.Thread(target=copy, args=[store, client], daemon=True)
            responses.start()
            copy(client, store)
            responses.join()


def processor_seconds(pid: int) -> float:
    """Of all threads, also of a process that has ended but was not waited for."""
    # The clock that `clock_getcpuclockid` returns on Linux. /proc counts only hundredths.
    return time.clock_gettime(~pid << 3 | 2)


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

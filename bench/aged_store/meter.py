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

SAMPLE_SECONDS = 0.02
CHUNK_BYTES = 256 << 10
#: A client sends a request after the last response, so the request begins a chunk.
REQUEST = re.compile(rb"(GET|HEAD|PUT|POST|DELETE) (/[^ ?]*)\S* HTTP/1")
FOLDER_OF_DATA = re.compile(rb"/(blob|file|segment|checkpoint)/")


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
    #: By method, and by the folder of the object if that has data: `GET blob`, or just `GET`.
    requests: Counter[str] = field(default_factory=Counter)
    #: To and from the store.
    store_bytes: int = 0
    #: The system calls of the server that read a file.
    reads: int = 0
    longest_append_seconds: float = 0


class CountingRelay:
    """Passes connections on to the store at a port of this machine, and counts their requests."""

    def __init__(self, target: int) -> None:
        self._target = target
        self.copied_bytes = 0
        self._requests: Counter[str] = Counter()
        self._lock = threading.Lock()
        self._listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
        self.url = f"http://127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def requests(self) -> Counter[str]:
        with self._lock:
            return self._requests.copy()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                client = self._listener.accept()[0]
                threading.Thread(target=self._serve, args=[client], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with closing(client), socket.create_connection(("127.0.0.1", self._target)) as store:
            responses = threading.Thread(target=self._copy, args=[store, client], daemon=True)
            responses.start()
            self._copy(client, store)
            responses.join()

    def _copy(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while chunk := source.recv(CHUNK_BYTES):
                if request := REQUEST.match(chunk):
                    parts = [request[1], *FOLDER_OF_DATA.findall(request[2])]
                    with self._lock:
                        self._requests[b" ".join(parts).decode()] += 1
                with self._lock:
                    self.copied_bytes += len(chunk)
                sink.sendall(chunk)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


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
    """Records the most memory and descriptors of a process. It can miss a short peak."""
    is_done = threading.Event()

    def sample() -> None:
        with suppress(OSError):
            peak = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
            cost.memory_bytes = max(cost.memory_bytes, int(peak[1]) << 10 if peak else 0)
            cost.descriptors = max(cost.descriptors, len(os.listdir(f"/proc/{pid}/fd")))

    def sample_until_done() -> None:
        sample()
        while not is_done.wait(SAMPLE_SECONDS):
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

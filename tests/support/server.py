"""The server under test as a process: started on a directory, asked, looked at, and ended.

For everything written in Python that needs more than answers: its memory, its descriptors, its
log, a memory limit around it, another program in front of it.
"""

import atexit
import contextlib
import http.client
import os
import pathlib
import re
import resource
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

BINARY = os.environ.get("HEADWATER_BINARY", "target/release/headwater")
BUCKET = "demo"
READY_SECONDS = 60
ANSWER_SECONDS = 60
END_SECONDS = 120
#: A server reaches only loopback, and would parse the machine's certificates at each start.
NOT_INHERITED = ("HEADWATER_", "SSL_CERT_")

AnyServer = TypeVar("AnyServer", bound="Server")
Found = TypeVar("Found")


def ready_url(process: subprocess.Popen[str], log: Callable[[], str] = lambda: "") -> str:
    """Waits for the ready line of a server whose stdout is a pipe. `log` explains a failure."""
    watchdog = threading.Timer(READY_SECONDS, process.kill)
    watchdog.start()
    line = process.stdout.readline()
    watchdog.cancel()
    ready = re.fullmatch(r"listening on (https?://\S+)\n", line)
    assert ready, f"{line!r}; {'' if line else log()[-2000:]}"
    return ready[1]


def assert_no_panic(log: str) -> None:
    """A panic may only cut a connection, which a client would repeat unnoticed."""
    at = log.find("panicked")
    assert at < 0, f"the server has panicked:\n{log[max(0, at - 200) : at + 2000]}"


def end_process(process: subprocess.Popen[str]) -> None:
    """Kills a server whose stderr is a pipe, and fails if it has logged a panic."""
    process.kill()
    assert_no_panic(process.communicate()[1])


class Answer:
    """Status, headers by lower-case name, and body."""

    def __init__(self, answer):
        self.status = answer.status
        self.headers = {name.lower(): value for name, value in answer.getheaders()}
        self.body = answer.read()

    def __getitem__(self, name):
        return self.headers.get(name)


class Server:
    """A server on `data`, which it may be started on again.

    `wrap` is put in front of the command, `open_files` limits its descriptors, `group` is a
    `MemoryGroup` that it runs in, `log` is where its log goes (beside the data), `port` is a free
    one unless it is given. `listener` is a socket that it serves and that outlives it, as systemd
    does it. `command` is `serve` or `dev`. With `wait=False`, a start does not wait for the ready
    line, and sets no `url` and `port`. `stop` and `kill` fail if the log has a panic.
    """

    #: Where it listens, and where it is asked. Only a test with its own network changes them.
    listen_host = host = "127.0.0.1"

    def __init__(self, data, *flags, wrap=(), open_files=None, group=None, environment=None,
                 log=None, port=0, listener=None, command="serve", binary=None, wait=True) -> None:
        self.data, self.flags, self.wrap, self.group = data, flags, wrap, group
        self.open_files, self.environment = open_files, environment or {}
        self.log_path = log or f"{data}.log"
        self.asked_port, self.listener = port, listener
        self.command, self.binary, self.wait = command, binary, wait
        self.start()

    @classmethod
    @contextlib.contextmanager
    def temporary(cls: type[AnyServer], *flags: str, **options: Any) -> Iterator[AnyServer]:
        """A server on a temporary directory. Kills it at the end, and prints its errors."""
        defaults = {"HEADWATER_CONFIG": os.devnull, "HEADWATER_LOG": "error"}
        options["environment"] = {**defaults, **options.get("environment", {})}
        with tempfile.TemporaryDirectory() as folder:
            server = cls(f"{folder}/data", *flags, **options)
            try:
                yield server
            finally:
                server.kill()
                sys.stderr.write(server.log())

    def start(self) -> None:
        command = [*self.wrap, self.binary or BINARY, self.command, "--data-dir", self.data]
        command += ["--listen", f"{self.listen_host}:{self.asked_port}"]
        command += ["--bucket", BUCKET, *self.flags] if self.command == "serve" else self.flags
        kept_open = ()
        if self.listener:
            kept_open = [self.listener.fileno()]
            pass_on = f'LISTEN_FDS=1 LISTEN_PID=$$ exec "$@" 3<&{kept_open[0]}'
            command = ["bash", "-c", pass_on, "bash", *command]
        kept = {k: v for k, v in os.environ.items() if not k.startswith(NOT_INHERITED)}
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(
                command,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
                env={**kept, **self.environment},
                # Without this function, Python starts the server without a copy of itself.
                preexec_fn=self._prepare if self.open_files or self.group else None,
                pass_fds=kept_open,
            )
        self.pid = self.process.pid
        if self.wait:
            self.url = ready_url(self.process, self.log)
            self.port = int(self.url.rsplit(":", 1)[1])
            self.pid = self._server_pid()

    def _prepare(self):
        if self.open_files:
            resource.setrlimit(resource.RLIMIT_NOFILE, (self.open_files, self.open_files))
        if self.group:
            self.group.enter(os.getpid())

    def _server_pid(self):
        """Its own process, though what is in front of it may have started it as a child."""
        pid = self.process.pid
        name = pathlib.Path(self.binary or BINARY).name[:15]
        while self.wrap and pathlib.Path(f"/proc/{pid}/comm").read_text().strip() != name:
            children = pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
            # valgrind runs the server in its own process.
            if not children:
                break
            pid = int(children[0])
        return pid

    def connect(self):
        return http.client.HTTPConnection(self.host, self.port, timeout=ANSWER_SECONDS)

    def ask(self, method, path, body=None, headers=None, connection=None):
        """The answer; on a connection of its own unless one is given."""
        own = connection or self.connect()
        given = dict(headers or {})
        if body is not None:
            given.setdefault("Content-Type", "text/plain")
        try:
            own.request(method, path, body, given)
            return Answer(own.getresponse())
        finally:
            if connection is None:
                own.close()

    def _status(self, name):
        for line in pathlib.Path(f"/proc/{self.pid}/status").read_text().splitlines():
            if line.startswith(name + ":"):
                return int(line.split()[1]) * 1024
        # A process that has ended has none.
        return 0

    def memory(self) -> int:
        """Resident bytes."""
        return self._status("VmRSS")

    def memory_peak(self) -> int:
        """The most resident bytes that there ever were."""
        return self._status("VmHWM")

    def descriptors(self):
        return len(os.listdir(f"/proc/{self.pid}/fd"))

    def log(self):
        return pathlib.Path(self.log_path).read_text(errors="replace")

    def is_running(self):
        return self.process.poll() is None

    def terminate(self):
        os.kill(self.pid, signal.SIGTERM)

    def stop(self) -> int:
        """Drains it; its exit code."""
        self.terminate()
        code = self.process.wait(END_SECONDS)
        self._ended()
        return code

    def kill(self) -> None:
        if self.process.poll() is None:
            os.kill(self.pid, signal.SIGKILL)
        self.process.wait()
        self._ended()

    def _ended(self) -> None:
        self.process.stdout.close()
        # The log can also be a pipe or a device, which only the test may read.
        if os.path.isfile(self.log_path):
            assert_no_panic(self.log())

    def restart(self):
        self.kill()
        self.start()


class MemoryGroup:
    """A memory limit by a control group, version 1 or 2; `None` from `make` where there is none.

    It counts what the kernel keeps for the process, too: its page cache, and its dirty pages.
    """

    V1 = pathlib.Path("/sys/fs/cgroup/memory")
    V2 = pathlib.Path("/sys/fs/cgroup")

    @classmethod
    def make(cls, name, limit):
        first = (cls.V1 / "memory.limit_in_bytes").exists()
        root = cls.V1 if first else cls.V2
        folder = root / f"{name}-{os.getpid()}"
        try:
            folder.mkdir()
            group = cls(folder, first)
            group.set_limit(limit)
            swap = folder / ("memory.swappiness" if first else "memory.swap.max")
            if swap.exists():
                swap.write_text("0")
            return group
        except OSError:
            if folder.exists():
                folder.rmdir()
            return None

    def __init__(self, folder, first):
        self.folder, self.first = folder, first

    def set_limit(self, limit):
        name = "memory.limit_in_bytes" if self.first else "memory.max"
        (self.folder / name).write_text(str(limit))

    def enter(self, pid):
        (self.folder / "cgroup.procs").write_text(str(pid))

    def peak(self):
        name = "memory.max_usage_in_bytes" if self.first else "memory.peak"
        return int((self.folder / name).read_text())

    def kills(self):
        """How many processes it has killed."""
        name = "memory.oom_control" if self.first else "memory.events"
        for line in (self.folder / name).read_text().splitlines():
            key, _, value = line.partition(" ")
            if key == "oom_kill":
                return int(value)
        return 0

    def remove(self):
        """After the end of its processes, which the kernel may take a moment to forget."""
        for _ in range(100):
            try:
                self.folder.rmdir()
                return
            except OSError:
                time.sleep(0.05)


def files(folder):
    """The path and the bytes of each file below `folder`. A server may be removing some."""
    assert os.path.isdir(folder), folder
    # Unlike `rglob`, `walk` goes on if a folder is removed after the listing.
    for parent, _, names in os.walk(folder):
        for name in names:
            path = pathlib.Path(parent, name)
            with contextlib.suppress(FileNotFoundError):
                yield str(path), path.read_bytes()


def eventually(what: str, within: float, find: Callable[[], Found], pause: float = 0.05) -> Found:
    """Waits for the first result of `find` that is true."""
    deadline = time.monotonic() + within
    while not (found := find()):
        assert time.monotonic() < deadline, f"never happened: {what}"
        time.sleep(pause)
    return found


def free_port() -> int:
    """A port for a listener with SO_REUSEADDR. Until the tests end, Linux assigns it to no other."""
    reservation = socket.socket()
    atexit.register(reservation.close)
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    port: int = reservation.getsockname()[1]
    if sys.platform != "linux":
        # Other systems would refuse the listener too.
        reservation.close()
    return port


def listens(port: int) -> bool:
    """Whether somebody listens on a port of this machine."""
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def temporary_folder(test):
    """A folder that is removed at the end of `test`."""
    return pathlib.Path(test.enterContext(tempfile.TemporaryDirectory(prefix="headwater-test-")))


def missing(*programs):
    """The programs that are neither on the path nor in `/usr/sbin` or `/sbin`."""
    path = os.environ.get("PATH", "") + ":/usr/sbin:/sbin"
    return [program for program in programs if not shutil.which(program, path=path)]

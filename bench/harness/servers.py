"""The servers: how each is built or installed, started, and ended."""

import os
import re
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from . import credentials, nginx

ROOT = Path(__file__).resolve().parents[2]
DS_RUST_VERSION = "0.1.5"
#: Headwater has this bucket, for the works that need one.
BUCKET = "bench"
#: Each write is synced before its reply. Redis has no other work: no dumps, no rewrites of its log.
REDIS_SETTINGS = (
    *("--appendonly", "yes", "--appendfsync", "always"),
    *("--save", "", "--auto-aof-rewrite-percentage", "0", "--tcp-backlog", "4096"),
)

#: The choices of `--build`, as the pages name them.
BUILD_NAMES = {
    "release": "a plain release build",
    "dist": "a build with `--profile dist`",
    "packages": "the profile-guided build",
}
#: What `cargo install` makes, and so what a reader of the README gets.
DEFAULT_BUILD = "release"

#: What has to be on the `PATH` for a server.
PROGRAMS = {"redis": "redis-server", "nginx": "nginx", "ds-rust+nginx": "nginx"}

#: With a million streams in its data directory, the slowest takes some seconds for either.
START_SECONDS_MAX = 60
STOP_SECONDS_MAX = 60


@dataclass(frozen=True)
class Server:
    """One server as the tables name it."""

    name: str
    #: Empty if it has no rows on the page.
    what: str


SERVERS = {
    server.name: server
    for server in [
        Server("headwater", "the build that the table above names"),
        Server("headwater-pgo", "the same code in the profile-guided build of `scripts/package`"),
        Server("headwater-before", ""),
        Server("ds-rust", f"crate `durable-streams` {DS_RUST_VERSION}, durable mode (its default)"),
        Server(
            "ds-rust+nginx",
            "the same behind the installed nginx, which has a worker for each core, compresses at "
            "its default level and checks no token. Processor time and memory are those of both",
        ),
        Server("redis", "the installed Redis, `appendfsync always`, no dumps or log rewrites"),
        Server("nginx", "an upper bound: one nginx process sends Headwater's response as a file"),
    ]
}


def build_name(build: str | None) -> str:
    return BUILD_NAMES[build] if build else "an unnamed build"


class NotThere(Exception):
    """A server that cannot be built, installed or started, and why."""


class Installation:
    """Where everything lies: our own builds below the target folder, rivals in the cache."""

    def __init__(self, cache: Path, before: Path | None = None, binary: Path | None = None) -> None:
        self.binary = binary and binary.resolve()
        self.cache = cache.resolve()
        self.before = before and before.resolve()
        self.target = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target").resolve()
        self._profile_guided: Path | None = None

    @property
    def headwater(self) -> Path | None:
        return self.binary

    def prepare(self, name: str) -> None:
        """Installs `name` if it is a rival and not there yet."""
        if name == "headwater-before" and self.before is None:
            raise NotThere("--before names no binary")
        program = PROGRAMS.get(name)
        if program and not shutil.which(program):
            raise NotThere(f"{program} is not installed")
        if name.startswith("ds-rust"):
            self._install_ds_rust()
        elif name == "headwater-pgo":
            self._profile_guided = self._build_profile_guided()

    def build(self, kind: str) -> None:
        """Headwater, which is also the client of every measurement."""
        if self.binary is not None:
            return
        if kind == "packages":
            self.binary = self._build_profile_guided()
        else:
            _build("headwater", kind)
            self.binary = self.target / kind / "headwater"

    def command(self, name: str, port: int, data: Path) -> Sequence[object]:
        """The command line that serves `127.0.0.1:port` and keeps its data in `data`."""
        listen = f"127.0.0.1:{port}"
        serve = ["serve", "--listen", listen, "--data-dir", data, "--bucket", BUCKET]
        match name:
            case "headwater":
                return [self.headwater, *serve]
            case "headwater-pgo":
                return [self._profile_guided, *serve]
            case "headwater-before":
                return [self.before, *serve]
            case "redis":
                place = ["--bind", "127.0.0.1", "--port", port, "--dir", data]
                return ["redis-server", *place, *REDIS_SETTINGS]
            case "nginx":
                return nginx.command(port, data)
            case "ds-rust":
                return [self._ds_rust, "--port", str(port), "--data-dir", data]
        raise NotThere(f"no server is named {name}")

    def _build_profile_guided(self) -> Path:
        _run([ROOT / "scripts" / "package-build"])
        host = subprocess.check_output(["rustc", "--print", "host-tuple"], text=True).strip()
        return self.target / "packages" / host / "dist" / "headwater"

    @property
    def _ds_rust(self) -> Path:
        return self.cache / "bin" / "durable-streams-server"

    def _install_ds_rust(self) -> None:
        if not self._ds_rust.exists():
            crate = f"durable-streams@{DS_RUST_VERSION}"
            _run(["cargo", "install", crate, "--locked", "--root", self.cache])


@contextmanager
def home(name: str, folder: Path) -> Iterator[Path]:
    """A fresh directory below `folder` for what a server keeps and says."""
    path = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=folder))
    try:
        (path / "data").mkdir()
        yield path
    finally:
        shutil.rmtree(path, ignore_errors=True)


@contextmanager
def serving(
    installation: Installation,
    name: str,
    path: Path,
    *more: object,
    environment: Mapping[str, str] | None = None,
) -> Iterator[tuple[subprocess.Popen[bytes], str]]:
    """A server on the data in `path` and a free port, with `more` arguments: process and URL."""
    port = _free_port()
    command = [*installation.command(name, port, path / "data"), *more]
    with _running(name, command, port, path / "output.txt", environment) as process:
        yield process, f"{'redis' if name == 'redis' else 'http'}://127.0.0.1:{port}"


@contextmanager
def proxying(path: Path, url: str, has_tls: bool) -> Iterator[tuple[list[int], str]]:
    """nginx in front of the server at `url`: the process IDs of its workers, and its URL."""
    port = _free_port()
    if has_tls:
        credentials.make_certificate(path)
    command = nginx.proxy_command(port, path, url.removeprefix("http://"), has_tls)
    with _running("nginx", command, port, path / "nginx.txt") as master:
        limit = time.monotonic() + START_SECONDS_MAX
        while len(workers := nginx.workers(master.pid)) < nginx.worker_count():
            if time.monotonic() > limit:
                raise NotThere("nginx does not start its workers")
            time.sleep(0.01)
        yield workers, f"http://127.0.0.1:{port}"


def version(name: str) -> str | None:
    """Of a server that the machine has installed."""
    program = PROGRAMS.get(name)
    if program is None:
        return None
    told = subprocess.check_output([program, "-v"], stderr=subprocess.STDOUT, text=True)
    return f"{program} {re.findall(r'[=/]([0-9.]+)', told)[0]}"


@contextmanager
def _running(
    name: str,
    command: Sequence[object],
    port: int,
    output: Path,
    environment: Mapping[str, str] | None = None,
) -> Iterator[subprocess.Popen[bytes]]:
    with open(output, "wb") as file:
        words = [str(part) for part in command]
        try:
            process = subprocess.Popen(
                words, stdout=file, stderr=file, cwd=output.parent, env=environment
            )
        except OSError as error:
            raise NotThere(f"{name} does not start: {error}") from error
        try:
            _wait_until_ready(name, process, port, output)
            yield process
        finally:
            _stop(process)


def _build(package: str, profile: str = "dist") -> None:
    _run(["cargo", "build", "--profile", profile, "--locked", "-p", package], cwd=ROOT)


def _run(command: Sequence[object], cwd: Path | None = None) -> None:
    try:
        subprocess.run([str(part) for part in command], cwd=cwd, check=True)
    except (OSError, subprocess.CalledProcessError) as error:
        raise NotThere(str(error)) from error


def _free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def _wait_until_ready(name: str, process: subprocess.Popen[bytes], port: int, output: Path) -> None:
    limit = time.monotonic() + START_SECONDS_MAX
    while time.monotonic() < limit:
        if process.poll() is not None:
            break
        try:
            socket.create_connection(("127.0.0.1", port), timeout=1).close()
            return
        except OSError:
            time.sleep(0.01)
    told = output.read_text(errors="replace").strip().splitlines()[-3:]
    raise NotThere(f"{name} does not start: {' / '.join(told) or 'it says nothing'}")


def _stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    try:
        process.wait(STOP_SECONDS_MAX)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()

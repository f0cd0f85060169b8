"""A real server for the tests of an application."""

import os
import secrets
import selectors
import shutil
import subprocess
import sysconfig
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from ._blocking.bucket import Bucket
from ._blocking.client import Headwater

__all__ = ["TemporaryServer"]

START_SECONDS = 60
READY = "listening on "
# Cleans up when its input ends, as it does after `kill -9` of the tests. The last line is a pid.
WATCHDOG = 'while read -r line; do pid=$line; done; [ -z "$pid" ] || kill -9 "$pid"; rm -rf "$0"'


class TemporaryServer:
    """Starts a server on a free port and a temporary directory. Use it in a `with` block.

    With `auth`, requests need a credential, and `token` is the root key, which `client` sends.
    `args` are further flags of `headwater serve`.
    `binary` is by default the `headwater` of this Python environment, or else of the PATH.
    """

    def __init__(
        self, *, auth: bool = False, args: Sequence[str] = (), binary: str | Path | None = None
    ) -> None:
        self.url = "http://127.0.0.1:0"
        """The address of the server."""
        self.token = secrets.token_hex(32) if auth else None
        self._command = [binary or _find_binary(), "serve", *args]
        self._process: subprocess.Popen[str] | None = None
        with ExitStack() as cleanup:
            folder = cleanup.enter_context(tempfile.TemporaryDirectory(prefix="headwater-"))
            self._folder = Path(folder)
            self._watchdog = cleanup.enter_context(_start_watchdog(folder))
            cleanup.callback(self._watchdog.kill)
            cleanup.callback(self.kill)
            self.start()
            self.client = cleanup.enter_context(Headwater(self.url, self.token))
            self._cleanup = cleanup.pop_all()

    def new_bucket(self) -> Bucket:
        """Creates a bucket with a random id."""
        bucket = self.client.bucket(f"test-{secrets.token_hex(8)}")
        bucket.create()
        return bucket

    def kill(self) -> None:
        """Ends the server as a crash does. Its data stays."""
        if process := self._process:
            self._process = None
            with process:
                process.kill()
                print(file=self._watchdog.stdin, flush=True)

    def start(self) -> None:
        """Starts the server with the same URL and data. A running one is killed first."""
        if self._watchdog.returncode is not None:
            raise RuntimeError("the server is closed")
        self.kill()
        with (self._folder / "log").open("a") as log:
            self._process = subprocess.Popen(
                self._command,
                env=self._environment(),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
                start_new_session=True,
            )
        print(self._process.pid, file=self._watchdog.stdin, flush=True)
        if not (line := _first_line(self._process)).startswith(READY):
            self.kill()
            raise RuntimeError(f"the server has not started:\n{self.log()}")
        self.url = line.removeprefix(READY).strip()

    def log(self) -> str:
        """What the server has logged."""
        return (self._folder / "log").read_text(errors="replace")

    def close(self) -> None:
        """Closes the client, ends the server, and deletes its data."""
        self._cleanup.close()

    def __enter__(self) -> "TemporaryServer":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _environment(self) -> dict[str, str]:
        """Without the machine's settings, which can name the data of a real server."""
        kept = {
            name: text for name, text in os.environ.items() if not name.startswith("HEADWATER_")
        }
        auth = {"HEADWATER_AUTH": "true", "HEADWATER_ROOT_KEY": self.token} if self.token else {}
        return {
            **kept,
            **auth,
            "HEADWATER_CONFIG": os.devnull,
            "HEADWATER_DATA_DIR": str(self._folder / "data"),
            "HEADWATER_LISTEN": self.url.partition("://")[2],
        }


def _find_binary() -> str:
    folders = os.pathsep.join([sysconfig.get_path("scripts"), *os.get_exec_path()])
    if not (binary := shutil.which("headwater", path=folders)):
        raise FileNotFoundError("headwater is missing: install its wheel, or put it on the PATH")
    return binary


def _start_watchdog(folder: str) -> subprocess.Popen[str]:
    return subprocess.Popen(
        ["/bin/sh", "-c", WATCHDOG, folder],
        stdin=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )


def _first_line(process: subprocess.Popen[str]) -> str:
    assert process.stdout
    with selectors.DefaultSelector() as selector:
        selector.register(process.stdout, selectors.EVENT_READ)
        return process.stdout.readline() if selector.select(START_SECONDS) else ""

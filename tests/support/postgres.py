"""A temporary PostgreSQL with its default settings, on loopback."""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from glob import glob

from tests.support.server import free_port


class Postgres:
    """Its data directories are in `folder`. One of them runs at a time, always at `url`."""

    def __init__(self, folder: str) -> None:
        self._path = os.pathsep.join([os.environ["PATH"], *glob("/usr/lib/postgresql/*/bin")])
        if not shutil.which("initdb", path=self._path):
            sys.exit("error: PostgreSQL is not installed")
        # PostgreSQL refuses to run as root.
        self._user = "nobody" if os.getuid() == 0 else None
        if self._user:
            shutil.chown(folder, self._user)
        self._folder = folder
        self._data = "data"
        self._port = free_port()
        self.url = f"postgresql://bench@127.0.0.1:{self._port}"

    def run(self, *command: str) -> None:
        """Runs one of PostgreSQL's programs in the folder."""
        subprocess.run(
            command,
            check=True,
            cwd=self._folder,
            env={"PATH": self._path, "PGDATA": self._data},
            user=self._user,
            stdout=subprocess.DEVNULL,
        )

    def start(self, data: str | None = None) -> None:
        """By default, it starts the data directory that has run last."""
        self._data = data or self._data
        options = f"-h 127.0.0.1 -p {self._port} -k {self._folder}"
        self.run("pg_ctl", "start", "--log=log", "-o", options)

    def crash(self) -> None:
        self.run("pg_ctl", "stop", "--mode=immediate")


@contextmanager
def running_postgres() -> Iterator[Postgres]:
    with tempfile.TemporaryDirectory() as folder:
        server = Postgres(folder)
        server.run("initdb", "--username=bench", "--auth=trust", "--encoding=UTF8")
        server.start()
        try:
            yield server
        finally:
            server.crash()


@contextmanager
def postgres() -> Iterator[str]:
    """Yields its URL, without a database."""
    with running_postgres() as server:
        yield server.url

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


@contextmanager
def postgres() -> Iterator[str]:
    """Yields its URL, without a database."""
    path = os.pathsep.join([os.environ["PATH"], *glob("/usr/lib/postgresql/*/bin")])
    if not shutil.which("initdb", path=path):
        sys.exit("error: PostgreSQL is not installed")
    # PostgreSQL refuses to run as root.
    user = "nobody" if os.getuid() == 0 else None
    port = free_port()
    with tempfile.TemporaryDirectory() as folder:

        def run(*command: str) -> None:
            environment = {"PATH": path, "PGDATA": "data"}
            subprocess.run(
                command,
                check=True,
                cwd=folder,
                env=environment,
                user=user,
                stdout=subprocess.DEVNULL,
            )

        if user:
            shutil.chown(folder, user)
        run("initdb", "--username=bench", "--auth=trust", "--encoding=UTF8")
        run("pg_ctl", "start", "--log=log", "-o", f"-h 127.0.0.1 -p {port} -k {folder}")
        try:
            yield f"postgresql://bench@127.0.0.1:{port}"
        finally:
            run("pg_ctl", "stop", "--mode=immediate")

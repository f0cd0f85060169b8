"""Each released Python package stores data on today's server, and today's continues with it."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from tests.released.releases import RELEASES
from tests.support.server import Server

ROOT = Path(__file__).resolve().parents[2]


def run_program(mode: str, package: Path, url: str) -> None:
    """The environment at the root has the dependencies of each release."""
    command = [ROOT / ".venv/bin/python", ROOT / "tests/released/python_program.py", mode, url]
    subprocess.run(command, env=os.environ | {"PYTHONPATH": str(package)}, check=True, timeout=300)


class PythonPackages(unittest.TestCase):
    def test_todays_package_continues_what_a_released_one_has_stored(self):
        # The first release has no package.
        for release, commit in list(RELEASES.items())[1:]:
            with self.subTest(release), tempfile.TemporaryDirectory() as folder:
                archive = ["git", "archive", f"{commit}:sdk/python/src"]
                files = subprocess.check_output(archive, cwd=ROOT)
                subprocess.run(["tar", "-x", "-C", folder], input=files, check=True)
                with Server.temporary() as server:
                    run_program("store", Path(folder), server.url)
                    run_program("resume", ROOT / "sdk/python/src", server.url)

"""A temporary machine without a route out, and the commands and clients that run in it.

All machines see /share/new and /share/old, with deploy/ and dist/ of this version and of the last
release. Commands start in /share/new, and have the programs of guest/ on their path.
"""

import contextlib
import json
import os
import pathlib
import subprocess

from tests.support import server

HERE = pathlib.Path(__file__).resolve().parent
FOLDER = pathlib.Path(os.environ["ENGINES_FOLDER"])
GUARD_SECONDS = 300
ROOT_KEY = "0123456789abcdef" * 4
CURL = f"curl -sS --fail-with-body --max-time 30 -H 'Authorization: Bearer {ROOT_KEY}'"
#: A first process that only collects ended orphans.
IDLE = ("bash", "-c", "sleep infinity & wait")


def eventually(what, find):
    """The first result of `find` that is true."""
    return server.eventually(what, GUARD_SECONDS, find, pause=0.5)


class Machine:
    def __init__(self, name, init=IDLE, users="host"):
        self.folder = FOLDER / str(os.getpid()) / name
        command = [HERE / "boot", self.folder, FOLDER / "share", users, *init]
        self.boot = subprocess.Popen(command, stdin=subprocess.PIPE)

    def __enter__(self):
        eventually("the boot ends", lambda: self.boot.poll() or (self.folder / "enter").exists())
        self.pid = int((self.folder / "pid").read_text())
        assert self.run("ip route; ip -6 route") == ""
        assert self.run("findmnt --noheadings --output options /proc/sys").startswith("ro,")
        return self

    def __exit__(self, *_):
        self.boot.stdin.close()
        assert self.boot.wait(GUARD_SECONDS) == 0, "the machine has left something behind"

    def command(self, script):
        shell = ["bash", "--norc", "-euo", "pipefail", "-c", f"cd /share/new\n{script}"]
        return ["bash", self.folder / "enter", *shell]

    def attempt(self, script, stdin=""):
        options = {"capture_output": True, "text": True, "timeout": GUARD_SECONDS}
        return subprocess.run(self.command(script), input=stdin, **options)

    def run(self, script, stdin=""):
        """The output of a script that must succeed."""
        done = self.attempt(script, stdin)
        assert done.returncode == 0, f"{script}\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
        return done.stdout.strip()

    def error_of(self, script):
        """The errors of a script that must fail."""
        done = self.attempt(script)
        assert done.returncode != 0, f"has succeeded: {script}"
        return done.stderr

    def wait_for(self, script):
        eventually(script, lambda: self.attempt(script).returncode == 0)

    @contextlib.contextmanager
    def clients(self, script):
        """Runs a program that prints `started`, ends with its stdin, and prints a JSON report."""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        process = subprocess.Popen(self.command(script), **pipes)
        report = {}
        try:
            assert process.stdout.readline() == "started\n", script
            yield report
        finally:
            printed, _ = process.communicate(timeout=GUARD_SECONDS)
            print(printed, end="", flush=True)
        assert process.returncode == 0, script
        report.update(json.loads(printed))

    def load(self, url, bucket="demo"):
        """Appends and reads meanwhile, and fails unless each append is read exactly once."""
        return self.clients(f"load {url} {ROOT_KEY} {bucket}")

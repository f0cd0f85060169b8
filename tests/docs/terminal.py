"""A terminal in which the commands of a document are typed as they stand there.

They run in an empty directory and in a network of their own, where every port is free and nobody
else is.
"""

import os
import pathlib
import re
import signal
import subprocess
import tempfile
import unittest

from tests.support import network
from tests.support.server import end_process

ROOT = pathlib.Path(__file__).resolve().parents[2]
BINARY = pathlib.Path(os.environ.get("HEADWATER_BINARY", ROOT / "target/release/headwater"))
PATIENCE_SECONDS = 60
#: The server that the guides ask for.
DEV = "headwater dev"
#: Node takes four times as long to start if it parses further certificates.
NOT_INHERITED = ("HEADWATER_", "STREAM_", "NODE_EXTRA_CA_CERTS")


def set_up():
    """Documents name fixed ports, and all addresses: `setUpModule` of each module calls this."""
    network.leave()


def code_blocks(document, language):
    """The text of each block of a language, in order."""
    text = (ROOT / document).read_text()
    return re.findall(rf"^ *```{language}\n(.*?)^ *```$", text, re.M | re.S)


def blocks(document):
    """The blocks of commands of a document, each as a list of commands without comments."""
    yield from commands(code_blocks(document, "sh"))


def commands(texts):
    for block in texts:
        lines = re.sub(r"\\\n\s*", "", block).splitlines()
        commands = (re.sub(r"\s+# .*", "", line).strip() for line in lines)
        yield [command for command in commands if command and not command.startswith("#")]


def block(document, first):
    """The one that begins with `first`."""
    (found,) = [commands for commands in blocks(document) if commands[0].startswith(first)]
    return found


class Terminal(unittest.TestCase):
    """An empty directory, the binary on the path, and what a person does there."""

    def assert_all_blocks_are(self, document, known):
        """A document's blocks begin with these words, in this order: each is run, or left out for
        a reason that stands beside the list."""
        first = [commands[0] for commands in blocks(document)]
        pairs = zip(known, first, strict=False)
        begins = [words for words, command in pairs if command.startswith(words)]
        self.assertEqual((begins, len(first)), (list(known), len(known)), first)

    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.home = pathlib.Path(folder.name)
        programs = self.home / "bin"
        programs.mkdir()
        (programs / "headwater").symlink_to(BINARY.resolve())
        self.work = self.home / "work"
        self.work.mkdir()
        kept = {k: v for k, v in os.environ.items() if not k.startswith(NOT_INHERITED)}
        self.environment = {**kept, "PATH": f"{programs}:{os.environ['PATH']}"}
        self.typed = 0

    def use_python_packages(self):
        """From now on, `python3` has the packages of tests/python/requirements.txt."""
        self.environment["PATH"] = f"{ROOT / '.venv/bin'}:{self.environment['PATH']}"

    def use_typescript_package(self):
        (self.work / "node_modules").mkdir()
        (self.work / "node_modules/headwater-client").symlink_to(ROOT / "sdk/typescript")

    def popen(self, command):
        self.typed += 1
        # Nothing is written outside of the test's own directory.
        command = re.sub(r"(?<=\s)/(var|backup|tmp|usr|etc)/", rf"{self.home}/\1/", command)
        return subprocess.Popen(["bash", "-c", f"exec {command}"], cwd=self.work, text=True,
                                stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                env=self.environment)

    def type(self, command):
        """Runs a command to its end, which has to be good; what it prints."""
        process = self.popen(command)
        printed, said = process.communicate(timeout=PATIENCE_SECONDS)
        self.assertEqual(process.returncode, 0, f"{command}\n{printed}{said}")
        return printed

    def ask(self, command):
        """As `type`, for `curl -i`: the status and the text of an answer."""
        answer = self.type(command.replace("curl ", "curl -sS ", 1))
        return int(answer.split()[1]), answer

    def token(self, command):
        """The token of the key that a command makes."""
        return re.search(r"hw_\S+", self.type(command)).group()

    def leave_open(self, command, until):
        """Starts what does not end, and waits until it has printed `until`."""
        process = self.popen(command.replace("curl ", "curl -sS ", 1))
        self.addCleanup(end_process, process)
        self.see(process, until)
        return process

    def see(self, process, text):
        """Waits for a text in what a command prints."""
        watchdog = signal.signal(signal.SIGALRM, lambda *_: process.kill())
        signal.alarm(PATIENCE_SECONDS)
        seen = ""
        while text not in seen:
            # Not by lines: what a stream holds need not end in one.
            piece = os.read(process.stdout.fileno(), 65536).decode()
            if not piece:
                self.fail(f"{text!r} never came: {seen}{process.stderr.read()}")
            seen += piece
        signal.alarm(0)
        signal.signal(signal.SIGALRM, watchdog)
        return seen

    def stop(self, server):
        server.terminate()
        self.assertEqual(server.wait(timeout=PATIENCE_SECONDS), 0)

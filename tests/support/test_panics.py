"""The launchers fail a test whose server has logged a panic."""

import pathlib
import subprocess
import unittest

from tests.support.server import Server, end_process, ready_url, temporary_folder

SERVER = """#!/bin/sh
trap 'exit 0' TERM
echo "$1" >&2
echo "listening on http://127.0.0.1:1"
for _ in $(seq 1200); do sleep 0.05; done
"""
IN_NODE = """
import { startServer } from "./server.mjs"
const [binary, end] = process.argv.slice(1)
const server = await startServer(binary, ["serve"])
await server[end]()
"""
PANIC = "thread 'worker-0' panicked at x.rs"


class Launchers(unittest.TestCase):
    def setUp(self):
        self.folder = temporary_folder(self)

    def binary(self, name, log):
        """A program that logs one line, and then acts like a server."""
        path = self.folder / name
        path.write_text(SERVER.replace("$1", log))
        path.chmod(0o755)
        return str(path)

    def test_python(self):
        quiet, panicking = self.binary("quiet", "started"), self.binary("panicking", PANIC)
        for end in (Server.stop, Server.kill):
            end(Server(self.folder / "a", binary=quiet))
            with self.assertRaisesRegex(AssertionError, PANIC):
                end(Server(self.folder / end.__name__, binary=panicking))

    def test_a_process_with_pipes(self):
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        process = subprocess.Popen([self.binary("panicking", PANIC)], **pipes)
        ready_url(process)
        with self.assertRaisesRegex(AssertionError, PANIC):
            end_process(process)

    def test_javascript(self):
        quiet, panicking = self.binary("quiet", "started"), self.binary("panicking", PANIC)
        cases = [(quiet, "stop"), (panicking, "stop"), (panicking, "kill"), (panicking, "crash")]
        for binary, end in cases:
            node = subprocess.run(
                ["node", "--input-type=module", "--eval", IN_NODE, binary, end],
                cwd=pathlib.Path(__file__).parent,
                capture_output=True,
                text=True,
                timeout=120,
            )
            fails = binary == panicking
            self.assertEqual((node.returncode != 0, PANIC in node.stderr), (fails, fails), node)

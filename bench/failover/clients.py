"""Programs that append each line of their input, with the default settings of a package."""

import subprocess
import time
from contextlib import ExitStack, suppress
from pathlib import Path

from bench.harness.rust_worker import build_rust_worker
from bench.object_store.node import WAIT_SECONDS_MAX, Node
from tests.support.server import eventually

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
CLIENTS = ["typescript", "python", "asyncio", "rust", "command"]
READ_PAUSE_SECONDS = 0.1


def install(client: str, checkout: Path, binary: Path) -> list[str]:
    """Prepares a program, and returns its command. The URL and a stream of `demo` follow it."""
    if client == "command":
        return ["sh", "-c", 'exec "$0" append --lines --url "$1" "demo/$2"', str(binary)]
    if client == "rust":
        name = "rust-failover" if checkout == ROOT else "rust-failover-before"
        return [str(build_rust_worker(HERE / "rust", checkout, name, "line-writer", "dev"))]
    if client == "typescript":
        subprocess.check_call([checkout / "sdk/typescript/build"])
        return ["node", f"{HERE}/writer.mjs", str(checkout)]
    subprocess.check_call([ROOT / "scripts/setup-tests.sh", "python"])
    python = ["env", f"PYTHONPATH={checkout}/sdk/python/src", f"{ROOT}/.venv/bin/python"]
    return [*python, "-P", f"{HERE}/writer.py", client]


class Client:
    """A running program with the stream `name`, which `reader` reads."""

    def __init__(self, stack: ExitStack, name: str, command: list[str], url: str, reader: Node):
        self.name, self._reader, self._sent = name, reader, 0
        reader.call("PUT", f"/demo/{name}", b"[]", "application/json")
        program = subprocess.Popen(
            [*command, url, name], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, bufsize=0
        )
        self._process = stack.enter_context(program)
        stack.callback(program.kill)

    def send(self) -> None:
        assert self._process.stdin
        self._process.stdin.write(b"%d\n" % self._sent)
        self._sent += 1

    def await_lines(self) -> float:
        """Returns the time at which the stream has each line once."""
        expected = f"[{','.join(map(str, range(self._sent)))}]".encode()

        def has_all() -> bool:
            assert self._process.poll() is None, f"the client {self.name} has failed"
            with suppress(ConnectionError):
                return self._reader.read(self.name) == expected
            return False

        eventually(f"all lines of {self.name}", WAIT_SECONDS_MAX, has_all, READ_PAUSE_SECONDS)
        return time.monotonic()

"""The process that calls a package, the rival's client or the floor's HTTP library.

A worker answers each line of its input with one line, so all languages have the same clock:

1. It gets a job as JSON, loads the messages and opens its handles, and answers `ready`.
2. It gets `go`, does the work, and answers `done`.
3. It gets `report`, and answers with the count, the sum of the ids and the last of the messages
   that it has read.
"""

import json
import subprocess
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any

from bench.harness.chats import WrongResponse
from bench.harness.rust_worker import BUILDS, build_rust_worker
from bench.harness.servers import BUCKET, ROOT

from .sides import Side
from .timing import (
    Figures,
    cpu_seconds_of,
    cpu_seconds_of_children,
    run_to_end,
    stopwatch,
    time_limit,
    wait_until_idle,
)

HERE = Path(__file__).resolve().parent

Job = Mapping[str, object]
Report = dict[str, Any]


@cache
def install_typescript(checkout: Path) -> None:
    subprocess.check_call([checkout / "sdk/typescript/build"])
    if not (HERE / "typescript/node_modules").exists():
        subprocess.check_call(
            ["npm", "ci", "--silent", "--ignore-scripts"], cwd=HERE / "typescript"
        )


def typescript_entry(checkout: Path) -> Path:
    return checkout / "sdk/typescript/dist/index.js"


def install(client: str, side: Side) -> list[str]:
    """Returns the command that starts the worker."""
    checkout = side.stack.checkouts[side.name]
    language, _, style = client.partition("-")
    kind = "ours" if side.name == "before" else side.name
    arguments = [kind, side.url, BUCKET]
    if language == "typescript":
        install_typescript(checkout)
        return [
            "node",
            f"{HERE}/typescript/worker.mjs",
            *arguments,
            str(typescript_entry(checkout)),
        ]
    if language == "python":
        # With cached bytecode, as after an installation.
        python = ["env", "-u", "PYTHONDONTWRITEBYTECODE", f"PYTHONPYCACHEPREFIX={BUILDS}/bytecode"]
        python += [f"PYTHONPATH={checkout}/sdk/python/src:{ROOT}", f"{ROOT}/.venv/bin/python"]
        return [*python, "-m", f"bench.interfaces.python.{style}_worker", *arguments]
    name = "rust-before" if side.name == "before" else "rust-ours"
    binary = build_rust_worker(HERE / "rust", checkout, name, "interfaces-worker")
    return [str(binary), style, *arguments]


class Worker:
    def __init__(self, side: Side, command: list[str], process: subprocess.Popen[bytes]) -> None:
        self.side, self._command, self._process = side, command, process

    def run(
        self,
        job: Job,
        meanwhile: Callable[[], None] = lambda: None,
        afterwards: Callable[[], None] = lambda: None,
    ) -> tuple[Figures, Report]:
        """Calls `meanwhile` while the clock runs, and `afterwards` before the worker reports."""
        with time_limit(self._process):
            self._send(json.dumps(job))
            self._receive()
            wait_until_idle([self._process.pid, *self.side.server_pids])
            with stopwatch(lambda: cpu_seconds_of([self._process.pid])) as figures:
                self._send("go")
                meanwhile()
                self._receive()
            afterwards()
            self._send("report")
            return figures, json.loads(self._receive())

    def run_in_new_process(self, job: Job) -> tuple[Figures, Report]:
        """The clock includes the start of the runtime, the imports and the exit."""
        lines = f"{json.dumps(job)}\ngo\nreport\n".encode()
        wait_until_idle(self.side.server_pids)
        with stopwatch(cpu_seconds_of_children) as figures:
            output = run_to_end(self._command, lines)
        return figures, json.loads(output.splitlines()[-1])

    def _send(self, line: str) -> None:
        assert self._process.stdin
        self._process.stdin.write(f"{line}\n".encode())
        self._process.stdin.flush()

    def _receive(self) -> bytes:
        assert self._process.stdout
        if line := self._process.stdout.readline():
            return line
        raise WrongResponse(f"the worker of the side {self.side.name} has failed or timed out")


@contextmanager
def start_worker(client: str, side: Side) -> Iterator[Worker]:
    command = install(client, side)
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            yield Worker(side, command, process)
        finally:
            process.kill()

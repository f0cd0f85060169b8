"""The process of each side. It answers a line of JSON, which names a work, with its seconds."""

import json
import subprocess
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from bench.harness.rust_worker import build_rust_worker
from bench.object_store.node import Node
from tests.support.postgres import postgres

HERE = Path(__file__).resolve().parent
SDK = HERE.parents[1] / "sdk"
COMMANDS = {
    "typescript": ["node", f"{HERE}/typescript.mjs"],
    "python": [f"{SDK}/python/.venv/bin/python", f"{SDK}/python/bench/state.py"],
    "emmett": ["node", f"{HERE}/emmett.mjs"],
}
NAMES = list(COMMANDS)
#: It has only the works of the row `extras`.
RUST = "rust"
DEPOSIT = {"type": "deposited", "data": {"cents": 1}}
APPENDS_A_REQUEST = 1000


def install(names: list[str]) -> None:
    if "typescript" in names:
        subprocess.check_call([SDK / "typescript/build"])
    if "python" in names:
        subprocess.check_call([SDK / "python/install"])
    if "emmett" in names and not (HERE / "node_modules").exists():
        subprocess.check_call(["npm", "ci", "--silent", "--ignore-scripts"], cwd=HERE)


def _command(name: str) -> list[str]:
    if name == RUST:
        return [str(build_rust_worker(HERE / "rust", SDK.parent, "rust-state", "state-worker"))]
    return COMMANDS[name]


def deposit(node: Node, bucket: str, streams: int, events: int) -> None:
    """Appends to each account once."""
    append = {"create": True, "messages": [DEPOSIT] * events}
    for first in range(0, streams, APPENDS_A_REQUEST):
        numbers = range(first, min(first + APPENDS_A_REQUEST, streams))
        appends = [{"stream": f"account-{number}", **append} for number in numbers]
        body = json.dumps({"appends": appends}, separators=(",", ":")).encode()
        _, answer = node.call("POST", f"/-/append/{bucket}", body, "application/json")
        for result in json.loads(answer)["results"]:
            assert result["status"] < 300, result


class Side:
    def __init__(self, name: str, node: Node, process: subprocess.Popen[str]) -> None:
        self.name, self.node, self._process = name, node, process

    def seconds(self, work: str, bucket: str, **arguments: object) -> float:
        assert self._process.stdout
        line = json.dumps({"work": work, "bucket": bucket, **arguments})
        print(line, file=self._process.stdin, flush=True)
        answer = self._process.stdout.readline()
        assert answer, f"{work} has failed for {self.name}"
        return float(answer)

    def seconds_in_new_process(self, work: str, bucket: str, **arguments: object) -> float:
        """Without the start of the runtime and its imports."""
        with start([self.name], self.node) as (side,):
            return side.seconds(work, bucket, **arguments)

    def accounts(self, streams: int, events: int) -> str:
        """The name of a new bucket or database."""
        bucket = f"bank_{uuid.uuid4().hex}"
        if self.name == "emmett":
            self.seconds("fill", bucket, streams=streams, events=events)
        else:
            self.node.call("PUT", f"/{bucket}")
            deposit(self.node, bucket, streams, events)
        return bucket

    def peak_mebibytes(self) -> float:
        status = Path(f"/proc/{self._process.pid}/status").read_text()
        return int(status.split("VmHWM:")[1].split()[0]) / 1024


def _api_key(node: Node) -> str:
    node.await_ready()
    body = json.dumps({"scopes": ["*:read,create,append,publish,subscribe"]}).encode()
    return str(json.loads(node.call("POST", "/-/keys", body, "application/json")[1])["token"])


@contextmanager
def start(names: list[str], node: Node, url: str = "") -> Iterator[list[Side]]:
    """`url` replaces that of the node for the packages."""
    url = url or node.url
    with ExitStack() as stack:
        sides = []
        for name in names:
            is_rival = name == "emmett"
            target = [stack.enter_context(postgres())] if is_rival else [url, _api_key(node)]
            pipe = subprocess.PIPE
            process = subprocess.Popen(_command(name) + target, stdin=pipe, stdout=pipe, text=True)
            stack.callback(stack.enter_context(process).kill)
            sides.append(Side(name, node, process))
        yield sides

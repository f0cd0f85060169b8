"""The queues of both servers, and the processes that work on them."""

import json
import subprocess
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bench.object_store.node import Node
from bench.state import sides as packages

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
COMMANDS = {
    "typescript": ["node", f"{HERE}/worker.mjs"],
    "python": [
        *("env", f"PYTHONPATH={ROOT}/sdk/python/src"),
        *(f"{ROOT}/.venv/bin/python", "-P", f"{HERE}/worker.py"),
    ],
}
#: The name of the pool, and of the consumer group.
WORKERS = "workers"
#: As JSON, it has 256 bytes.
MESSAGE = {"text": "x" * 245}
STREAMS_A_REQUEST = 1000


def install() -> None:
    packages.install(["typescript"])
    subprocess.check_call([ROOT / "scripts/setup-tests.sh", "python"])
    if not (HERE / "node_modules").exists():
        subprocess.check_call(["npm", "ci", "--silent", "--ignore-scripts"], cwd=HERE)


class PoolServer:
    def __init__(self, node: Node) -> None:
        node.await_ready()
        self.node, self.url, self.pid = node, node.url, node.pid

    def fill(self, count: int, is_pending: bool = True) -> str:
        """A new bucket with a pool, and `count` streams of one message."""
        bucket = f"queue-{uuid.uuid4().hex}"
        pool = f"/-/subscriptions/{bucket}/{WORKERS}"
        self.node.call("PUT", f"/{bucket}")
        self._send("PUT", pool, {"type": "pool", "pattern": "inbox.*"})
        for first in range(0, count, STREAMS_A_REQUEST):
            names = [f"inbox.{no}" for no in range(first, min(first + STREAMS_A_REQUEST, count))]
            appends = [{"stream": name, "create": True, "messages": [MESSAGE]} for name in names]
            self._send("POST", f"/-/append/{bucket}", {"appends": appends, "atomic": True})
            if not is_pending:
                cursors = [{"stream": name, "offset": "now"} for name in names]
                self._send("POST", f"{pool}/seek", {"cursors": cursors})
        return bucket

    def unfinished(self, queue: str) -> int:
        _, body = self.node.call("GET", f"/-/subscriptions/{queue}/{WORKERS}?limit=1")
        return int(json.loads(body)["pending_streams"])

    def _send(self, method: str, path: str, body: object) -> None:
        text = json.dumps(body, separators=(",", ":"))
        self.node.call(method, path, text.encode(), "application/json")


@dataclass(frozen=True)
class RedisServer:
    url: str
    pid: int

    def fill(self, count: int) -> str:
        """A new stream with a consumer group, and `count` messages."""
        key = f"queue-{uuid.uuid4().hex}"
        script = "for _ = 1, ARGV[1] do redis.call('XADD', KEYS[1], '*', 'message', ARGV[2]) end"
        self._send("XGROUP", "CREATE", key, WORKERS, "0", "MKSTREAM")
        self._send("EVAL", script, "1", key, str(count), json.dumps(MESSAGE, separators=(",", ":")))
        return key

    def unfinished(self, queue: str) -> int:
        (group,) = self._send("XINFO", "GROUPS", queue)
        return int(group["pending"] + group["lag"])

    def _send(self, *words: str) -> Any:
        return json.loads(subprocess.check_output(["redis-cli", "-u", self.url, "--json", *words]))


@dataclass(frozen=True)
class Worker:
    process: subprocess.Popen[str]

    def seconds(self, work: str, queue: str, count: int, slots: int) -> list[float]:
        assert self.process.stdout
        job = {"work": work, "queue": queue, "count": count, "slots": slots}
        print(json.dumps(job), file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        assert answer, f"the work {work} has failed"
        return list(json.loads(answer))


@contextmanager
def start_worker(language: str, side: str, url: str) -> Iterator[Worker]:
    pipe = subprocess.PIPE
    with subprocess.Popen(
        [*COMMANDS[language], side, url], stdin=pipe, stdout=pipe, text=True
    ) as it:
        try:
            yield Worker(it)
        finally:
            it.kill()

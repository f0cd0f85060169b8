"""The queues of both servers, and the processes that work on them."""

import json
import subprocess
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from bench.harness.rust_worker import build_rust_worker
from bench.object_store.node import Node

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
LANGUAGES = ["typescript", "python", "rust"]
#: The name of the pool, and of the consumer group.
WORKERS = "workers"
#: As JSON, it has 256 bytes.
MESSAGE = {"text": "x" * 245}
MESSAGES_A_REQUEST = 1000


@cache
def install(language: str, checkout: Path) -> list[str]:
    """Prepares a worker with the package of `checkout`, and returns its command."""
    if language == "rust":
        name = "rust-pool" if checkout == ROOT else "rust-pool-before"
        return [str(build_rust_worker(HERE / "rust", checkout, name, "pool-worker"))]
    if language == "python":
        subprocess.check_call([ROOT / "scripts/setup-tests.sh", "python"])
        python = ["env", f"PYTHONPATH={checkout}/sdk/python/src", f"{ROOT}/.venv/bin/python"]
        return [*python, "-P", f"{HERE}/worker.py"]
    subprocess.check_call([checkout / "sdk/typescript/build"])
    if not (HERE / "node_modules").exists():
        subprocess.check_call(["npm", "ci", "--silent", "--ignore-scripts"], cwd=HERE)
    return ["node", f"{HERE}/worker.mjs", str(checkout)]


class PoolServer:
    def __init__(self, node: Node) -> None:
        node.await_ready()
        self.node, self.url, self.pid = node, node.url, node.pid

    def fill(self, streams: int, messages: int = 1, is_pending: bool = True) -> str:
        """A new bucket with a pool, and streams that have so many messages each."""
        bucket = f"queue-{uuid.uuid4().hex}"
        pool = f"/-/subscriptions/{bucket}/{WORKERS}"
        self.node.call("PUT", f"/{bucket}")
        self._send("PUT", pool, {"type": "pool", "pattern": "inbox.*"})
        step = max(MESSAGES_A_REQUEST // messages, 1)
        for first in range(0, streams, step):
            names = [f"inbox.{no}" for no in range(first, min(first + step, streams))]
            for done in range(0, messages, MESSAGES_A_REQUEST):
                content = [MESSAGE] * min(messages - done, MESSAGES_A_REQUEST)
                appends = [{"stream": name, "create": True, "messages": content} for name in names]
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

    def fill(self, streams: int, messages: int = 1) -> str:
        """A consumer group, and one new stream with the messages of all streams."""
        key, count = f"queue-{uuid.uuid4().hex}", streams * messages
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

    def seconds(self, work: str, queue: str, count: int, slots: int, size: int = 1) -> list[float]:
        assert self.process.stdout
        job = {"work": work, "queue": queue, "count": count, "slots": slots, "size": size}
        print(json.dumps(job), file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        assert answer, f"the work {work} has failed"
        return list(json.loads(answer))


@contextmanager
def start_worker(language: str, side: str, url: str, checkout: Path = ROOT) -> Iterator[Worker]:
    command, pipe = [*install(language, checkout), side, url], subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as it:
        try:
            yield Worker(it)
        finally:
            it.kill()

"""Runs the steps of a script with one binary, in a temporary folder."""

import contextlib
import dataclasses
import http.server
import json
import os
import queue
import shutil
import signal
import string
import subprocess
import tarfile
import tempfile
import threading
import uuid
from pathlib import Path

from tests.released import results, saved_objects
from tests.released.generic_clients import CLIENTS, METHOD, Client, Request
from tests.released.results import Result
from tests.support.issuer import Issuer
from tests.support.server import ANSWER_SECONDS, Answer, Server

GOLDEN = Path(__file__).resolve().parents[2] / "crates/cli/tests/golden"
ROOT_KEY = "a-root-key-that-only-tests-have-0123456789"
WITH_CLIENTS = "with generic clients"
UPGRADE = "upgrade"
#: Beside the data in the archive of an upgrade: the server's flags, and the variables.
SAVED_SESSION = "session.json"

#: Each step that has a result, with that result.
Record = list[tuple[str, Result]]


def record_of(binary: str, steps: tuple[str, ...]) -> Record:
    """Runs the steps as they are, and once more for each generic client if they ask for that."""
    record = _run(binary, steps, None)
    if WITH_CLIENTS not in steps:
        return record
    for name, client in CLIENTS.items():
        for (_, result), (_, varied) in zip(record, _run(binary, steps, client), strict=True):
            if "varied" in varied and result["status"].startswith("2"):
                result[name] = varied["varied"]
    return record


def save_for_upgrade(binary: str, steps: tuple[str, ...], archive: Path) -> None:
    """Runs the steps before `upgrade`, and saves what the later ones start from."""
    with contextlib.ExitStack() as stack:
        session = Session(binary, None, stack)
        for step in steps[: steps.index(UPGRADE)]:
            result = session.run(step)
            assert result is None or _is_success(result), f"{step}: {result}"
        session.save(archive)


def record_after_upgrade(binary: str, steps: tuple[str, ...], archive: Path) -> Record:
    """Runs the steps after `upgrade`, on what a release has saved."""
    with contextlib.ExitStack() as stack:
        session = Session(binary, None, stack)
        session.resume(archive)
        done = [(step, session.run(step)) for step in compared(steps)]
    return [(step, result) for step, result in done if result is not None]


def compared(steps: tuple[str, ...]) -> tuple[str, ...]:
    """The steps that the binary under test runs."""
    return steps[steps.index(UPGRADE) + 1 :] if UPGRADE in steps else steps


def _is_success(result: Result) -> bool:
    return result.get("exit") == "0" or result.get("status", "").startswith("2")


def _run(binary: str, steps: tuple[str, ...], client: Client | None) -> Record:
    with contextlib.ExitStack() as stack:
        session = Session(binary, client, stack)
        done = [(step, session.run(step)) for step in steps if step != WITH_CLIENTS]
    return [(step, result) for step, result in done if result is not None]


class Receiver(http.server.BaseHTTPRequestHandler):
    """Accepts each webhook request, and leaves the wake open for its callback."""

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response_only(204)
        self.end_headers()
        self.server.bodies.put(body.decode())


class Session:
    def __init__(self, binary: str, client: Client | None, stack: contextlib.ExitStack) -> None:
        self.binary = os.path.abspath(binary)
        self.client = client
        self.stack = stack
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (self.folder / "headwater").symlink_to(self.binary)
        self.receiver = http.server.HTTPServer(("127.0.0.1", 0), Receiver)
        self.receiver.bodies = queue.Queue()
        threading.Thread(target=self.receiver.serve_forever, args=[0.02]).start()
        stack.callback(self.receiver.server_close)
        stack.callback(self.receiver.shutdown)
        self.issuer = Issuer(self.folder, "ES256")
        (self.folder / "jwks.json").write_text(self.issuer.key_set)
        self.variables = {
            "folder": str(self.folder),
            "jwks": str(self.folder / "jwks.json"),
            "root": ROOT_KEY,
            "receiver": f"http://127.0.0.1:{self.receiver.server_port}/",
            "store": f"{os.environ['STORE_URL']}/{uuid.uuid4().hex}",
        }
        #: The variables that the steps have taken from results.
        self.taken: dict[str, str] = {}
        self.servers: list[Server] = []
        self.writes: list[Request] = []
        #: The headers of the last response, and its body or the output of the last command.
        self.last_headers: dict[str, str] = {}
        self.last_text = ""

    def run(self, step: str) -> Result | None:
        variables = self.variables | self.taken
        kind, _, text = string.Template(step).safe_substitute(variables).partition(" ")
        if kind in ("serve", "dev"):
            self.start(kind, text.split(), self.folder / f"data-{uuid.uuid4().hex}")
        elif kind == "use":
            self.use(self.servers[int(text) - 1])
        elif kind == "jwt":
            name, claims = text.split(" ", 1)
            self.variables[name] = self.issuer.sign(json.loads(claims))
        elif kind == "unpack":
            self.unpack(text)
        elif kind == "=":
            name, source = text.split()
            self.taken[name] = self.last_value(source)
        else:
            result = self.result_of(text)
            return results.without_values(result) if kind == "~" else result
        return None

    def start(self, command: str, flags: list[str], data: Path) -> None:
        environment = {"HEADWATER_CONFIG": os.devnull, "HEADWATER_SHUTDOWN_DELAY": "1ms"}
        if "--auth" in flags:
            environment["HEADWATER_ROOT_KEY"] = ROOT_KEY
        in_folder = ["env", "-C", str(self.folder)] if "--static" in flags else []
        server = Server(str(data), *flags, command=command, binary=self.binary,
                        environment=environment, wrap=in_folder)
        self.stack.callback(server.kill)
        self.servers.append(server)
        self.use(server)

    def use(self, server: Server) -> None:
        self.server = server
        self.variables |= {"url": server.url, "pid": str(server.pid)}
        self.writes = []

    def save(self, archive: Path) -> None:
        for server in self.servers:
            # A script may have killed one.
            assert server.process.poll() == -signal.SIGKILL or server.stop() == 0
        data = Path(self.server.data)
        if "--durable-in" in self.server.flags:
            # The stores of a split name each other, so they have to return to the same URL.
            self.taken["store"] = self.variables["store"]
            data = self.folder / "objects"
            saved_objects.download(self.taken["store"], data)
        saved = {"flags": self.server.flags, "variables": self.taken}
        (self.folder / SAVED_SESSION).write_text(json.dumps(saved))
        archive.parent.mkdir(parents=True, exist_ok=True)
        with tarfile.open(archive, "w:gz") as tar:
            tar.add(data, "data")
            tar.add(self.folder / SAVED_SESSION, SAVED_SESSION)

    def resume(self, archive: Path) -> None:
        subprocess.run(["tar", "-x", "-f", archive, "-C", self.folder], check=True)
        saved = json.loads((self.folder / SAVED_SESSION).read_text())
        self.taken = saved["variables"]
        if "--durable-in" in saved["flags"]:
            saved_objects.upload(self.folder / "data", self.taken["store"])
        else:
            self.start("serve", saved["flags"], self.folder / "data")

    def unpack(self, name: str) -> None:
        """A golden directory is stored without the zeros at the ends of its files."""
        copy = shutil.copytree(GOLDEN / name, self.folder / name)
        index = copy / "index.json"
        for file, length in json.loads(index.read_text())["lengths"].items():
            os.truncate(copy / file, length)
        index.unlink()

    def last_value(self, source: str) -> str:
        """Is empty if the step has failed, so that the later ones show their results too."""
        with contextlib.suppress(ValueError, LookupError, TypeError):
            return self.last_headers.get(source) or str(json.loads(self.last_text)[source])
        return ""

    def result_of(self, text: str) -> Result:
        if METHOD.match(text):
            return self.request(Request.parse(text))
        self.last_headers = {}
        if text == "webhook":
            self.last_text = self.receiver.bodies.get(timeout=ANSWER_SECONDS)
            return results.of_output(self.last_text, is_json=True)
        return self.command(text)

    def request(self, request: Request) -> Result:
        varied = self.client(request, self.writes) if self.client and request.is_write else request
        answer = self.send(varied)
        result = self.describe(request, answer)
        if varied != request:
            result["varied"] = result["status"]
            # A refusal has changed nothing, and the later steps need the change.
            if answer.status >= 400:
                answer = self.send(request)
        if request.is_write and answer.status < 300:
            self.writes.append(request)
        if request.method == "GET" and "live=" not in request.path:
            result["HEAD"] = str(self.send(dataclasses.replace(request, method="HEAD")).status)
        self.last_headers = answer.headers
        self.last_text = answer.body.decode("latin-1")
        return result

    def send(self, request: Request) -> Answer:
        """Unlike `Server.ask`, it adds no `Content-Type`."""
        with contextlib.closing(self.server.connect()) as connection:
            body = request.body.encode("latin-1") or None
            connection.request(request.method, request.path, body, request.headers)
            return Answer(connection.getresponse())

    def describe(self, request: Request, answer: Answer) -> Result:
        if request.path == "/-/metrics" and answer.status == 200:
            return {"status": "200"} | results.of_metrics(answer.body.decode())
        if request.path == "/-/openapi.json":
            # `interface.py` compares its content.
            return {"status": str(answer.status)}
        has_origin = "Origin" in request.headers
        return results.of_response(answer.status, answer.headers, answer.body, has_origin)

    def command(self, line: str) -> Result:
        inherited = {name: value for name, value in os.environ.items() if name.startswith("AWS_")}
        environment = inherited | {
            "PATH": f"{self.folder}:{os.environ['PATH']}",
            "HEADWATER_CONFIG": os.devnull,
            "STREAM_URL": self.variables.get("url", ""),
            "STREAM_AUTH": f"Bearer {ROOT_KEY}",
        }
        done = subprocess.run(["bash", "-eo", "pipefail", "-c", line], cwd=self.folder,
                              env=environment, stdin=subprocess.DEVNULL, capture_output=True,
                              text=True, timeout=2 * ANSWER_SECONDS)
        self.last_text = done.stdout
        output = results.of_output(done.stdout, is_json=done.stdout.startswith(("{", "[")))
        return {"exit": str(done.returncode)} | output

"""Times an ordinary request: with wrk where that can send it, and otherwise from this process."""

import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from tests.support.measurements import processor_seconds

from .busy_replay import anonymous_mb
from .chats import RESPONSE_SECONDS_MAX, WrongResponse
from .clients import SEQUENCE, Request
from .ordinary import Cycle, Load, Ordinary, Target
from .servers import NotThere
from .works import CPU, MEMORY, REQUEST_RATE

SCRIPT = Path(__file__).with_name("cycle.lua")
#: The responses of the warm-up are checked completely. wrk checks only for errors.
WARM_UP_SECONDS = 0.2


def figures(row: Ordinary, target: Target, seconds: float) -> dict[str, object]:
    if row.connections and not shutil.which("wrk"):
        raise NotThere("wrk is not installed")
    load = row.prepare(target)
    repeat(load, WARM_UP_SECONDS)
    found: dict[str, object] = {}
    before = processor_seconds(target.pid)
    if row.connections and isinstance(load, Cycle):
        requests, took = _with_wrk(row, load, seconds)
        found[REQUEST_RATE] = round(requests / took)
    else:
        requests = repeat(load, seconds)
    cost = (processor_seconds(target.pid) - before) / requests * 1e6
    return found | {CPU: round(cost, 2), MEMORY: anonymous_mb(target.pid)}


def repeat(load: Load, seconds: float) -> int:
    """Takes at least one step, and returns the number of requests."""
    until = time.monotonic() + seconds
    requests = load.step()
    while time.monotonic() < until:
        requests += load.step()
    return requests


def _with_wrk(row: Ordinary, cycle: Cycle, seconds: float) -> tuple[int, float]:
    """The number of responses, and the seconds that they took. wrk runs for whole seconds."""
    address = cycle.clients.address
    command = ["wrk", f"--threads={row.threads}", f"--connections={row.connections}"]
    command += [f"--duration={max(1, round(seconds))}", f"--timeout={RESPONSE_SECONDS_MAX}"]
    command += [f"--script={SCRIPT}", f"http://{address}", "--"]
    with tempfile.NamedTemporaryFile() as file:
        for request in cycle.requests:
            text = _encoded(request, address)
            file.write(b"%d\n%b" % (len(text), text))
        file.flush()
        command += [file.name, str(row.threads), str(cycle.sequence), SEQUENCE]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0 or done.stderr:
        raise NotThere(f"wrk has failed: {done.stderr.strip() or done.returncode}")
    requests, microseconds, failed = map(int, done.stdout.splitlines()[-1].split())
    if failed or not requests:
        raise WrongResponse(f"{failed} of {requests} requests have failed")
    return requests, microseconds / 1e6


def _encoded(request: Request, address: str) -> bytes:
    headers = {"Host": address, **request.all_headers()}
    lines = [f"{request.method} {request.path} HTTP/1.1", *map(": ".join, headers.items())]
    return "\r\n".join([*lines, "", ""]).encode() + (request.body or b"")

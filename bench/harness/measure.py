"""One measurement after the other. The servers of a work take turns in each round."""

import functools
import gzip
import json
import os
import shutil
import subprocess
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path

from tests.stores import stores

from . import busy_replay, credentials, nginx, rates
from .chats import Chats, WrongResponse
from .clients import Clients
from .ordinary import CLIENTS, ORDINARY, Target
from .quiet import Moment, say, wait_until_quiet
from .restarts import filled_and_restarted
from .servers import BUCKET, ROOT, Installation, NotThere, home, proxying, serving
from .works import PROXIED_RIVAL, RIVAL, TRACE

#: Beyond the measured seconds: creating streams, filling them, waiting for what is late.
OVERHEAD_SECONDS_MAX = 240


def arguments_of(work, name, options):
    """What follows `headwater bench` for the server `name`."""
    arguments = work.arguments_of.get(name, work.arguments).split()
    if work.takes_seconds:
        arguments += ["--seconds", f"{options.seconds:g}"]
    if work.takes_warm_up:
        arguments += ["--warm-up", f"{min(1.0, options.seconds / 2):g}"]
    return arguments


def turns(work, servers, options):
    """The servers of each round. Another one goes first each time."""
    names = [name for name in work.servers if name in servers]
    for number in range(options.rounds or work.rounds):
        first = number % len(names) if names else 0
        yield names[first:] + names[:first]


def measure(installation, work, name, options, folder):
    """The figures of one run, or `{"error": why}`."""

    def ask(process, url, *flags):
        url = url.replace("http:", "https:") if work.has_tls else url
        url += f"/{BUCKET}" if work.in_bucket and name != "redis" else ""
        # Its data directory goes with the server: nothing needs to be deleted over HTTP.
        command = [str(installation.headwater), "bench", *arguments_of(work, name, options)]
        command += ["--url", url, "--pid", str(process.pid), "--keep", "--json", *flags]
        figures = _figures(command, folder, options.seconds if work.takes_seconds else 0)
        if process.poll() is not None:
            return {"error": f"the server ended with {process.returncode}"}
        return figures

    if work.has_tls and not shutil.which("openssl"):
        return {"error": "openssl is not installed"}
    try:
        if name in PROXIED_RIVAL:
            return _behind_nginx(installation, work, folder, ask)
        if name == "nginx":
            return _as_static_file(installation, folder, ask)
        if work.is_busy_replay:
            return _busy_replay(installation, work, name, folder)
        if work.is_ordinary:
            return _ordinary(installation, work, name, options, folder)
        if work.restarts:
            return filled_and_restarted(installation, name, folder, ask)
        with home(name, folder) as path:
            flags = credentials.server_flags(path) if work.has_tls else []
            with serving(installation, name, path, *flags) as server:
                return ask(*server, *_client_flags(work, path))
    except (NotThere, WrongResponse, ConnectionError, stores.NotInstalled) as error:
        return {"error": str(error)}


def _client_flags(work, path):
    return ["--http2", *credentials.client_flags(path, BUCKET)] if work.has_tls else []


def _busy_replay(installation, work, name, folder):
    flags = "" if name in RIVAL else work.arguments
    environment = None
    with ExitStack() as stack:
        if "STORE" in flags:
            store = stack.enter_context(stores.minio())
            flags = flags.replace("STORE", f"{store.url}/bench")
            environment = store.environ()
        path = stack.enter_context(home(name, folder))
        server = serving(installation, name, path, *flags.split(), environment=environment)
        process, url = stack.enter_context(server)
        return busy_replay.figures(process.pid, Chats(url, BUCKET), name in RIVAL)


def _ordinary(installation, work, name, options, folder):
    with (
        home(name, folder) as path,
        serving(installation, name, path) as (process, url),
        closing(Clients(url, CLIENTS)) as clients,
    ):
        target = Target(clients, process.pid, f"/{BUCKET}/{work.name}", name in RIVAL)
        return rates.figures(ORDINARY[work.name], target, options.seconds)


def _behind_nginx(installation, work, folder, ask):
    with (
        home("ds-rust", folder) as path,
        serving(installation, "ds-rust", path) as (process, url),
        proxying(path, url, work.has_tls) as (workers, proxy_url),
    ):
        pids = [f"--proxy-pid={pid}" for pid in workers]
        return ask(process, proxy_url, *pids, *_client_flags(work, path))


def _as_static_file(
    installation: Installation, folder: Path, ask: Callable[..., dict[str, object]]
) -> dict[str, object]:
    """Saves the response of Headwater, and measures nginx with that file."""
    with home("nginx", folder) as path:
        response = path / "data" / nginx.DOCUMENT
        with home("headwater", folder) as own, serving(installation, "headwater", own) as server:
            figures = ask(*server, "--save", str(response))
        if "error" in figures:
            return figures
        nginx.name_by_coding(response)
        with serving(installation, "nginx", path) as server:
            return ask(*server, "--static-path", f"/{nginx.DOCUMENT}")


def _figures(command, folder, seconds):
    plain = {name: value for name, value in os.environ.items() if not name.startswith("STREAM_")}
    # Works that alternate phases measure ten times.
    limit = seconds * 12 + OVERHEAD_SECONDS_MAX
    run = functools.partial(subprocess.run, capture_output=True, text=True, check=False)
    try:
        done = run(command, timeout=limit, env=plain, cwd=folder)
    except subprocess.TimeoutExpired:
        return {"error": f"no result within {limit:g} s"}
    if done.returncode != 0:
        told = done.stderr.strip().splitlines() or [f"exit code {done.returncode}"]
        return {"error": told[0].removeprefix("error: ")}
    return json.loads(done.stdout)


def measure_rounds(installation, work, servers, options, folder):
    """The figures of each server, for each round."""
    (folder / TRACE).write_bytes(gzip.decompress((ROOT / f"tests/data/{TRACE}.gz").read_bytes()))
    rounds = []
    for names in turns(work, servers, options):
        rounds.append({})
        for name in names:
            say(f"{work.name}, round {len(rounds)}, {name} … ")
            wait_until_quiet(options.wait)
            before = Moment.now()
            figures = measure(installation, work, name, options, folder)
            figures["others_cores"] = round(Moment.now().cores_of_others_since(before), 2)
            head = work.figures[0]
            say(figures.get("error") or f"{head} {figures.get(head)}", end="\n")
            rounds[-1][name] = figures
    return rounds

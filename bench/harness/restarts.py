"""How long a server takes to stop and to start again with all that it keeps."""

import time
import urllib.request

from tests.support.measurements import Metrics, processor_seconds
from tests.support.server import eventually

from .servers import NotThere, home, serving

CHECKPOINT_SECONDS_MAX = 60
#: What is replayed beyond a checkpoint is next to nothing then.
REPLAYED_BYTES_MAX = 1 << 20


def filled_and_restarted(installation, name, folder, fill):
    """The figures of `fill`, which gets a process and a URL, and those of what follows."""
    with home(name, folder) as path:
        # Until there is to be a checkpoint, everything stays in the log.
        log_alone = ("--replay-max", "1TiB")
        with serving(installation, name, path, *log_alone) as server:
            figures = fill(*server)
        if "error" in figures:
            return figures
        figures |= _start_and_stop("log", installation, name, path, *log_alone)
        with serving(installation, name, path, "--replay-max", "64KiB") as (_, url):
            _wait_for_checkpoint(url)
        return figures | _start_and_stop("checkpoint", installation, name, path)


def _start_and_stop(whence, *server):
    begun = time.monotonic()
    with serving(*server) as (process, _):
        ready = time.monotonic()
        cpu = processor_seconds(process.pid)
        # The files that it makes at its start are no part of its end.
        time.sleep(1)
        stopping = time.monotonic()
    stopped = time.monotonic()
    return {
        f"{whence}_start_s": round(ready - begun, 3),
        f"{whence}_start_cpu_s": round(cpu, 3),
        "stop_s": round(stopped - stopping, 3),
    }


def _wait_for_checkpoint(url):
    try:
        eventually("a checkpoint", CHECKPOINT_SECONDS_MAX, lambda: _has_checkpoint(url), pause=0.1)
    except AssertionError as error:
        raise NotThere(f"there is no checkpoint after {CHECKPOINT_SECONDS_MAX} s") from error


def _has_checkpoint(url):
    with urllib.request.urlopen(f"{url}/-/metrics", timeout=10) as answer:
        return Metrics(answer.read())["headwater_replay_bytes"] <= REPLAYED_BYTES_MAX

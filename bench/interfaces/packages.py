"""The tasks of the packages: the streams that each needs, its job, and the check of its result."""

import json
import time
from collections.abc import Sequence
from functools import partial

from bench.harness.chats import WrongResponse

from .inputs import Inputs, array
from .streams import check_equal, new_name, streams_at
from .timing import Figures, Trial
from .workers import Report, Worker

CALLERS = 64
#: The size of a request from a side that has no writer.
MESSAGES_A_BATCH = 1000
FOLLOWED_STREAMS = 200
FOLLOWED_MESSAGES_A_SECOND = 1000


def prepare(worker: Worker, inputs: Inputs, task: str, count: int) -> Trial:
    is_floor = worker.side.name == "floor"
    lines = inputs.documents(count) if task.endswith("-1mb") else inputs.messages(count)
    writing = partial(_writing, worker, inputs, lines)
    match task:
        case "append" | "append-1mb":
            return writing("append")
        # The floor sends what the callers have at one time in one request.
        case "concurrent" if is_floor:
            return writing("write", batch=CALLERS)
        case "scattered" if is_floor:
            return writing("scatter", streams=min(CALLERS, count))
        case "concurrent":
            return writing("append", callers=CALLERS)
        case "scattered":
            return writing("append", callers=CALLERS, streams=min(CALLERS, count))
        case "writer":
            return writing("write")
        case "update":
            return writing("append" if is_floor else "update")
        case "read" | "read-1mb":
            return _reading(worker, [lines])
        case "chats":
            return _reading(worker, inputs.chats(count))
        case "start":
            return _reading(worker, [lines], in_new_process=True)
        case "bootstrap":
            return _bootstrapping(worker, [*inputs.documents(1), *inputs.messages(count + 1)[1:]])
        case "follow":
            return partial(_follow, worker, inputs, count, 1)
        case "follow-many":
            return partial(_follow, worker, inputs, count, min(FOLLOWED_STREAMS, count))
        case "create":
            return partial(_create, worker, count)
    raise ValueError(f"no task is named {task}")


def check_report(report: Report, lines: Sequence[bytes]) -> None:
    """Fails unless the worker has read these messages, whose ids count from 0."""
    count = len(lines)
    if (report["count"], report["sum"]) != (count, sum(range(count))):
        raise WrongResponse(f"{report['count']} messages were read, not the {count} expected")
    if report["last"] != json.loads(lines[report["last"]["id"]]):
        raise WrongResponse("a message was read with other content than was written")


def _writing(
    worker: Worker,
    inputs: Inputs,
    lines: Sequence[bytes],
    action: str,
    *,
    streams: int = 1,
    callers: int = 1,
    batch: int = MESSAGES_A_BATCH,
) -> Trial:
    file = inputs.folder / f"messages-{worker.side.name}.json"
    file.write_bytes(array(lines))
    job = {"action": action, "input": str(file), "callers": callers, "batch": batch}

    def trial() -> Figures:
        with streams_at(worker.side.url) as server:
            names = [server.create(new_name()) for _ in range(streams)]
        figures, _ = worker.run({**job, "streams": names})
        with streams_at(worker.side.url) as server:
            for number, name in enumerate(names):
                check_equal(server.read(name), lines[number::streams], is_ordered=callers == 1)
        return figures

    return trial


def _reading(
    worker: Worker, contents: Sequence[Sequence[bytes]], *, in_new_process: bool = False
) -> Trial:
    with streams_at(worker.side.url) as server:
        job = {"action": "read", "streams": [server.create(new_name(), it) for it in contents]}
    lines = [line for content in contents for line in content]

    def trial() -> Figures:
        figures, report = worker.run_in_new_process(job) if in_new_process else worker.run(job)
        check_report(report, lines)
        return figures

    return trial


def _bootstrapping(worker: Worker, lines: Sequence[bytes]) -> Trial:
    """The first line is the snapshot."""
    with streams_at(worker.side.url) as server:
        name = server.create(new_name())
        offset = server.append(name, b'"covered by the snapshot"')
        server.call("PUT", f"{server.path(name)}/snapshot/{offset}", lines[0])
        server.append_all(name, lines[1:])

    def trial() -> Figures:
        figures, report = worker.run({"action": "bootstrap", "streams": [name], "offset": offset})
        check_report(report, lines)
        return figures

    return trial


def _follow(worker: Worker, inputs: Inputs, count: int, streams: int) -> Figures:
    """Each stream has one message before the clock starts, and gets one after it has stopped.

    So neither opening nor closing a connection is timed.
    """
    each = count // streams
    lines = inputs.messages((each + 2) * streams)
    with streams_at(worker.side.url) as server:
        names = [server.create(new_name(), [line]) for line in lines[:streams]]

    def append(part: Sequence[bytes], pause: float) -> None:
        with streams_at(worker.side.url) as server:
            start = time.monotonic()
            for number, line in enumerate(part):
                time.sleep(max(0, start + number * pause - time.monotonic()))
                server.append(names[number % streams], line)

    figures, report = worker.run(
        {"action": "follow", "streams": names, "each": each},
        meanwhile=lambda: append(lines[streams:-streams], 1 / FOLLOWED_MESSAGES_A_SECOND),
        afterwards=lambda: append(lines[-streams:], 0),
    )
    check_report(report, lines)
    return figures


def _create(worker: Worker, count: int) -> Figures:
    names = [new_name() for _ in range(count)]
    figures, _ = worker.run({"action": "create", "streams": names})
    with streams_at(worker.side.url) as server:
        for name in names:
            check_equal(server.read(name), [])
    return figures

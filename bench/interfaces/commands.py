"""The tasks of the command line, each with a line of shell for `headwater` and for its floor."""

import json
import shlex
import tempfile
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from bench.harness.chats import WrongResponse
from bench.harness.servers import home, serving

from .inputs import Inputs, array
from .sides import SERVERS, Side
from .streams import bodies, check_equal, new_name, streams_at
from .timing import (
    Figures,
    Trial,
    cpu_seconds_of_children,
    run_to_end,
    stopwatch,
    wait_until_idle,
)

STREAMS_A_PAGE = 1000
JSON = "header = Content-Type:application/json"
APPENDS = {
    "lines": "{append} --lines < {file}",
    "lines-pipe": "cat {file} | {append} --lines",
    "batch": "{append} --batch < {file}",
}
READS = {
    "read": "read {stream}",
    "read-json": "read {stream} --json",
    "tail": "tail {stream} --offset oldest",
}


@dataclass(frozen=True)
class Run:
    """One run of a task, in an empty folder."""

    #: A line of shell.
    ours: str
    #: A line of shell, or the requests of one call of curl, in the format of its `--config`.
    floor: str | Sequence[str]
    check: Callable[[Path], None]


def prepare(side: Side, inputs: Inputs, task: str, count: int) -> Trial:
    plan = _plan(side, inputs, task, count)

    def trial() -> Figures:
        run = plan()
        with tempfile.TemporaryDirectory(dir=inputs.folder) as path:
            folder = Path(path)
            line = _floor_line(run.floor, folder) if side.name == "floor" else run.ours
            wait_until_idle(side.server_pids)
            with stopwatch(cpu_seconds_of_children) as figures:
                run_to_end(["sh", "-ec", line], folder=folder)
            run.check(folder)
        return figures

    return trial


def _plan(side: Side, inputs: Inputs, task: str, count: int) -> Callable[[], Run]:
    lines = inputs.messages(count)
    if task in APPENDS:
        return _append_lines(side, lines, APPENDS[task])
    if task in READS:
        return _read(side, lines, READS[task])
    if task == "import-urls":
        return _import(side, inputs.short_chats(count), names_each=True)
    contents = inputs.chats(count) if task.endswith("-chats") else [lines]
    match task.removesuffix("-chats"):
        case "import":
            return _import(side, contents)
        case "export":
            return _export(side, contents)
        case "ls":
            return _list(side, lines)
        case "backup":
            return _backup(side, lines)
        case "append":
            return lambda: _append_singly(side, lines)
    raise ValueError(f"no task is named {task}")


def _floor_line(floor: str | Sequence[str], folder: Path) -> str:
    if isinstance(floor, str):
        return floor
    (folder / "requests").write_text("\nnext\n".join(f"fail\n{request}" for request in floor))
    return "curl --silent --show-error --fail-early --config requests"


def _headwater(side: Side) -> str:
    return shlex.join([str(side.binary), "--url", side.url])


def _file(side: Side, content: bytes) -> Path:
    file = side.stack.folder / new_name()
    file.write_bytes(content)
    return file


def _download(url: str, file: str) -> str:
    return f'url = "{url}"\noutput = {file}'


def _upload(method: str, url: str, file: Path) -> str:
    # Without `Expect`, curl sends the body at once.
    return f'url = "{url}"\nrequest = {method}\n{JSON}\nheader = Expect:\nupload-file = "{file}"'


def _new_bucket(side: Side, contents: Iterable[Sequence[bytes]] = ()) -> tuple[str, list[str]]:
    """The name of a bucket, and those of its streams, which have `contents`."""
    with streams_at(side.url, new_name()) as server:
        server.call("PUT", f"/{server.bucket}")
        names = [server.create(f"chat-{number:05}", it) for number, it in enumerate(contents)]
        return server.bucket, names


def _check_stored(side: Side, bucket: str, name: str, lines: Sequence[bytes]) -> None:
    with streams_at(side.url, bucket) as server:
        check_equal(server.read(name), lines)


def _check_file(file: Path, lines: Sequence[bytes]) -> None:
    """The file has an array, or a message on each line."""
    content = file.read_bytes().strip()
    check_equal(content if content.startswith(b"[") else array(content.split(b"\n")), lines)


def _append_lines(side: Side, lines: Sequence[bytes], template: str) -> Callable[[], Run]:
    file = shlex.quote(str(_file(side, b"\n".join([*lines, b""]))))
    arrays = [_file(side, body) for body in bodies(lines)]

    def plan() -> Run:
        bucket, (name,) = _new_bucket(side, [[]])
        return Run(
            template.format(append=f"{_headwater(side)} append {bucket}/{name}", file=file),
            [_upload("POST", f"{side.url}/{bucket}/{name}", it) for it in arrays],
            lambda _: _check_stored(side, bucket, name, lines),
        )

    return plan


def _append_singly(side: Side, lines: Sequence[bytes]) -> Run:
    bucket, (name,) = _new_bucket(side, [[]])
    words = [shlex.quote(line.decode()) for line in lines]
    curl = f"curl --silent --fail -H Content-Type:application/json {side.url}/{bucket}/{name}"
    return Run(
        "\n".join(f"{_headwater(side)} append {bucket}/{name} {word}" for word in words),
        "\n".join(f"{curl} --data-binary {word}" for word in words),
        lambda _: _check_stored(side, bucket, name, lines),
    )


def _read(side: Side, lines: Sequence[bytes], template: str) -> Callable[[], Run]:
    bucket, (name,) = _new_bucket(side, [lines])
    with streams_at(side.url, bucket) as server:
        # So that `tail` ends.
        server.call("POST", server.path(name), headers={"Stream-Closed": "true"})
    return lambda: Run(
        f"{_headwater(side)} {template.format(stream=f'{bucket}/{name}')} > out",
        [_download(f"{side.url}/{bucket}/{name}", "out")],
        lambda folder: _check_file(folder / "out", lines),
    )


def _import(
    side: Side, contents: Sequence[Sequence[bytes]], names_each: bool = False
) -> Callable[[], Run]:
    """The floor downloads each stream, and uploads the same messages from prepared files."""
    source, names = _new_bucket(side, contents)
    arrays = [[_file(side, body) for body in bodies(lines)] for lines in contents]
    bucket_url = f"{side.url}/{source}"
    urls = " ".join(f"{bucket_url}/{name}" for name in names) if names_each else bucket_url

    def plan() -> Run:
        target, _ = _new_bucket(side)
        requests = []
        for name, (first, *others) in zip(names, arrays, strict=True):
            url = f"{side.url}/{target}/{name}"
            requests.append(_download(f"{bucket_url}/{name}", name))
            requests += [_upload("PUT", url, first), *(_upload("POST", url, it) for it in others)]

        def check(_: Path) -> None:
            for name, lines in zip(names, contents, strict=True):
                _check_stored(side, target, name, lines)

        return Run(f"{_headwater(side)} import {urls} --as {target}", requests, check)

    return plan


def _export(side: Side, contents: Sequence[Sequence[bytes]]) -> Callable[[], Run]:
    bucket, names = _new_bucket(side, contents)

    def check(folder: Path) -> None:
        for file, lines in zip(sorted(folder.rglob("chat-*json")), contents, strict=True):
            _check_file(file, lines)

    requests = [_download(f"{side.url}/{bucket}/{name}", f"{name}.json") for name in names]
    return lambda: Run(f"{_headwater(side)} export {bucket} out", requests, check)


def _list(side: Side, lines: Sequence[bytes]) -> Callable[[], Run]:
    """The floor knows where each page begins."""
    bucket, _ = _new_bucket(side)
    names = sorted(new_name() for _ in lines)
    with streams_at(side.url, bucket) as server:
        server.append_to_each(names, lines)
    starts = ["", *(f"?after={name}" for name in names[STREAMS_A_PAGE - 1 : -1 : STREAMS_A_PAGE])]
    url = f"{side.url}/{bucket}/streams"
    requests = [_download(url + start, f"page-{number:05}") for number, start in enumerate(starts)]

    def check(folder: Path) -> None:
        if side.name == "floor":
            pages = (json.loads(file.read_bytes()) for file in sorted(folder.glob("page-*")))
            listed = [entry["stream_id"] for page in pages for entry in page["streams"]]
        else:
            listed = [row.split("\t")[0] for row in (folder / "out").read_text().splitlines()]
        if [name.removeprefix(f"{bucket}/") for name in listed] != names:
            raise WrongResponse(f"{len(listed)} names differ from the {len(names)} expected")

    return lambda: Run(f"{_headwater(side)} ls {bucket} > out", requests, check)


def _backup(side: Side, lines: Sequence[bytes]) -> Callable[[], Run]:
    """Of a stopped server's directory. As the command syncs its copy, so does the floor."""
    data = side.stack.folder / new_name()
    with home("backup", side.stack.folder) as path:
        server = serving(side.stack.installation, SERVERS[side.name], path)
        with server as (_, url), streams_at(url) as streams:
            streams.create("chat", lines)
        (path / "data").rename(data)

    def check(folder: Path) -> None:
        run_to_end([str(side.binary), "inspect", "export", "copy", "out"], folder=folder)
        (file,) = (folder / "out/streams").iterdir()
        check_equal(array([file.read_bytes().removesuffix(b",")]), lines)

    source = shlex.quote(str(data))
    ours = f"{shlex.quote(str(side.binary))} backup {source} copy"
    return lambda: Run(ours, f"cp -r {source} copy; find copy -exec sync {{}} +", check)

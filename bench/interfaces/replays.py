"""The server's processor time for replays of chats that were written a moment ago."""

import gzip
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from bench.harness.chats import WrongResponse
from bench.harness.servers import home, proxying

from .inputs import Inputs
from .sides import Side
from .streams import check_equal, new_name, streams_at
from .timing import Figures, Trial, cpu_seconds_of, stopwatch, wait_until_idle

#: Headwater compresses only for a reader that is not on its own machine.
REMOTE_READER = {"Accept-Encoding": "gzip", "Via": "1.1 proxy"}
#: A replay counts as repeated after so many others.
EARLIER_REPLAYS = 2

Chats = Sequence[Sequence[bytes]]


def prepare(side: Side, inputs: Inputs, task: str, count: int) -> Trial:
    chats = inputs.chats(count)
    if task == "replay-first":
        return lambda: _replay(side, _write(side, chats), chats, 0, has_gzip=False)
    names = _write(side, chats)
    return lambda: _replay(side, names, chats, EARLIER_REPLAYS, has_gzip=task == "replay-gzip")


def _write(side: Side, chats: Chats) -> list[str]:
    """Headwater gets the chats side by side, with an append for each message.

    The rival gets each chat at once. With a file for each stream, that leaves the same files.
    """
    with streams_at(side.url) as server:
        if side.name == "rival":
            return [server.create(new_name(), chat) for chat in chats]
        names = [new_name() for _ in chats]
        for lines in zip(*chats, strict=True):
            server.append_to_each(names, lines)
        return names


@contextmanager
def _front(side: Side, has_gzip: bool) -> Iterator[tuple[list[int], str]]:
    """The processes that serve a replay, and their URL. The rival needs nginx to compress."""
    if has_gzip and side.name == "rival":
        with home("nginx", side.stack.folder) as path, proxying(path, side.url, False) as proxy:
            yield [side.server_pid, *proxy[0]], proxy[1]
    else:
        yield [side.server_pid], side.url


def _replay(
    side: Side, names: Sequence[str], chats: Chats, earlier: int, *, has_gzip: bool
) -> Figures:
    headers = REMOTE_READER if has_gzip else {}
    with _front(side, has_gzip) as (pids, url), streams_at(url) as server:
        paths = [f"{server.path(name)}?offset=-1" for name in names]
        server.call("HEAD", server.path(names[0]))
        for path in paths * earlier:
            server.call("GET", path, headers=headers)
        wait_until_idle(side.server_pids)
        with stopwatch(lambda: cpu_seconds_of(pids)) as figures:
            responses = [server.call("GET", path, headers=headers) for path in paths]
    for (body, response), chat in zip(responses, chats, strict=True):
        if (response["Content-Encoding"] == "gzip") != has_gzip:
            raise WrongResponse(f"a replay has the coding {response['Content-Encoding']}")
        check_equal(gzip.decompress(body) if has_gzip else body, chat)
    return figures

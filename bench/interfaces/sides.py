"""A side is one of the things compared: a version of Headwater, the rival or the floor.

Each side has a server of its own. The floor's is today's Headwater.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from bench.harness.servers import Installation, home, serving

SERVERS = {
    "ours": "headwater",
    "before": "headwater-before",
    "rival": "ds-rust",
    "floor": "headwater",
}


@dataclass(frozen=True)
class Stack:
    """What has been installed for all sides."""

    installation: Installation
    #: With the packages of each side.
    checkouts: Mapping[str, Path]
    #: For data, until the run ends.
    folder: Path


@dataclass(frozen=True)
class Side:
    name: str
    stack: Stack
    url: str
    server_pid: int
    #: The servers of all sides.
    server_pids: Sequence[int]

    @property
    def binary(self) -> Path:
        """The `headwater` of this side's version."""
        installation = self.stack.installation
        binary = installation.before if self.name == "before" else installation.binary
        assert binary
        return binary


@contextmanager
def start_sides(stack: Stack, names: Sequence[str]) -> Iterator[list[Side]]:
    with ExitStack() as servers:
        sides: list[Side] = []
        pids: list[int] = []
        for name in names:
            path = servers.enter_context(home(name, stack.folder))
            process, url = servers.enter_context(serving(stack.installation, SERVERS[name], path))
            pids.append(process.pid)
            sides.append(Side(name, stack, url, process.pid, pids))
        yield sides

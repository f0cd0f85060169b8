"""What is timed, through which clients, and on how much input."""

from collections.abc import Iterable
from dataclasses import dataclass

PACKAGES = {
    "typescript": "TypeScript",
    "python-async": "async Python",
    "python-blocking": "blocking Python",
    "rust-async": "async Rust",
    "rust-blocking": "blocking Rust",
}
CLIENTS = {**PACKAGES, "commands": "command line", "server": "server", "browser": "browser"}
SIDES = ("ours", "before", "rival", "floor")
#: The official clients have no command line, and crates.io has none for Rust.
WITH_RIVAL = ("typescript", "python-async", "python-blocking", "server", "browser")
WITH_FLOOR = (*PACKAGES, "commands")

#: Each size multiplies the count of a task.
SIZES = {"tiny": 0.002, "small": 0.05, "large": 1.0, "huge": 5.0}
PUBLISHED_SIZES = ("small", "large")


def sides_of(client: str, chosen: Iterable[str]) -> list[str]:
    exists = {"rival": client in WITH_RIVAL, "floor": client in WITH_FLOOR}
    return [side for side in chosen if exists.get(side, True)]


@dataclass(frozen=True)
class Task:
    name: str
    #: With a place for the count.
    title: str
    #: Of messages, streams or calls, in the size `large`.
    count: int
    #: The result that sides are compared by: `seconds`, `cpu_seconds` or `bytes`.
    figure: str = "seconds"
    has_rival: bool = True

    def sides_among(self, sides: Iterable[str]) -> list[str]:
        return [side for side in sides if self.has_rival or side != "rival"]

    def count_in(self, size: str) -> int:
        return max(2, round(self.count * SIZES[size]))

    def title_in(self, size: str) -> str:
        return self.title.format(f"{self.count_in(size):,}")


PACKAGE_TASKS = (
    Task("append", "append {} messages, one after another", 400),
    Task("concurrent", "append {} messages from 64 callers to one stream", 2560),
    Task("scattered", "append {} messages from 64 callers to 64 streams", 1280),
    Task("writer", "append {} messages with a writer", 50_000),
    Task("append-1mb", "append {} messages of 1 MB", 12),
    Task("read", "read {} messages", 200_000),
    Task("read-1mb", "read {} messages of 1 MB", 40),
    Task("chats", "replay {} chats of 100 kB", 100),
    Task("follow", "follow {} messages on one stream, CPU", 400, "cpu_seconds"),
    Task("follow-many", "follow {} messages on 200 streams, CPU", 600, "cpu_seconds"),
    Task("create", "create {} streams", 300),
    Task("start", "start a process and read {} messages", 1000),
    Task("update", "update a state {} times", 300, has_rival=False),
    Task("bootstrap", "bootstrap a snapshot of 1 MB and {} messages", 50_000, has_rival=False),
)
COMMAND_TASKS = (
    Task("lines", "`append --lines`, {} lines from a file", 200_000),
    Task("lines-pipe", "`append --lines`, {} lines from a pipe", 200_000),
    Task("batch", "`append --batch`, {} lines", 200_000),
    Task("import", "`import`, {} messages", 200_000),
    Task("import-chats", "`import`, {} chats", 100),
    Task("import-urls", "`import`, {} short chats by their URLs", 300),
    Task("read", "`read`, {} messages", 200_000),
    Task("read-json", "`read --json`, {} messages", 200_000),
    Task("tail", "`tail`, {} messages", 200_000),
    Task("export", "`export`, {} messages", 200_000),
    Task("export-chats", "`export`, {} chats", 100),
    Task("ls", "`ls`, {} streams", 20_000),
    Task("backup", "`backup`, {} messages", 200_000),
    Task("append", "`append` of one message, {} times", 20),
)
SERVER_TASKS = (
    Task("replay-first", "first replay of {} chats", 100, "cpu_seconds"),
    Task("replay-repeated", "repeated replay of {} chats", 100, "cpu_seconds"),
    Task("replay-gzip", "repeated replay of {} chats, with gzip", 100, "cpu_seconds"),
)
BUNDLE = Task("bundle", "a page that appends and follows", 0, "bytes")

TASKS = {
    **dict.fromkeys(PACKAGES, PACKAGE_TASKS),
    "commands": COMMAND_TASKS,
    "server": SERVER_TASKS,
    "browser": (BUNDLE,),
}

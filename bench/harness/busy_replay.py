"""The processor time of the first replay of a chat, on a server that is never idle.

300 chats are written side by side. Such a generation takes 25 s at the speed of a language model,
and is written faster here. After each generation, chats of the last ten are replayed. So the result
covers all ages up to four minutes, at all moments between two compactions.
"""

import re
import statistics
import time
from pathlib import Path

from tests.support.measurements import processor_seconds

from .chats import DELTAS_A_CHAT, DELTAS_A_SECOND, Chats, WrongResponse
from .works import CPU, MEMORY

CHATS = 300
AGES = 10
#: So many generations fill 128 MiB of Headwater's log.
MOMENTS = 9
REPLAYS_AN_AGE = 20
#: Longer than the pauses between the steps that lead to a compaction.
SETTLE_SECONDS = 2
SETTLE_ATTEMPTS_MAX = 60


class Writer:
    """Writes to Headwater, with a delta for each chat in a request."""

    def __init__(self, chats: Chats) -> None:
        self.chats = chats
        self.writes = 0

    def write(self) -> None:
        generation, position = divmod(self.writes, DELTAS_A_CHAT)
        numbers = range(generation * CHATS, (generation + 1) * CHATS)
        if position == 0:
            self.chats.create(numbers)
        self.chats.append([self.chats.member(chat, position) for chat in numbers])
        self.writes += 1

    def complete(self, generations: int) -> None:
        """Goes on at half of the real speed while the server compacts, since that is no replay."""
        while self.writes < generations * DELTAS_A_CHAT:
            self.write()
        for _ in range(SETTLE_ATTEMPTS_MAX):
            before = self._segment_bytes()
            for _ in range(SETTLE_SECONDS * DELTAS_A_SECOND // 2):
                self.write()
                time.sleep(2 / DELTAS_A_SECOND)
            if self._segment_bytes() == before:
                return
        raise WrongResponse("a compaction does not end")

    def _segment_bytes(self) -> float:
        return self.chats.metric('disk_written_bytes_total{file="segment"}')


class RivalWriter:
    """Writes each chat at once. With a file for each stream, that leaves the same files."""

    def __init__(self, chats: Chats) -> None:
        self.chats = chats
        self.completed = 0
        chats.call("PUT", chats.path(-1))

    def write(self) -> None:
        self.chats.call("POST", self.chats.path(-1), self.chats.delta(0, 0))

    def complete(self, generations: int) -> None:
        for chat in range(self.completed, generations * CHATS):
            self.chats.call("PUT", self.chats.path(chat), self.chats.whole(chat))
        self.completed = generations * CHATS
        time.sleep(SETTLE_SECONDS)


def chats_to_replay(generations: int, age: int) -> range:
    """No chat is replayed twice."""
    first = (generations - 1 - age) * CHATS + age * REPLAYS_AN_AGE
    return range(first, first + REPLAYS_AN_AGE)


def _microseconds_a_replay(pid: int, chats: Chats, numbers: range) -> float:
    before = processor_seconds(pid)
    replays = {chat: chats.call("GET", f"{chats.path(chat)}?offset=-1") for chat in numbers}
    seconds = processor_seconds(pid) - before
    for chat, replay in replays.items():
        chats.check(chat, replay)
    return seconds / len(numbers) * 1e6


def anonymous_mb(pid: int) -> float:
    status = Path(f"/proc/{pid}/status").read_text()
    return int(re.findall(r"RssAnon:\s*(\d+)", status)[0]) * 1024 / 1e6


def figures(pid: int, chats: Chats, is_rival: bool) -> dict[str, object]:
    writer = RivalWriter(chats) if is_rival else Writer(chats)
    costs = []
    memory = 0.0
    for generations in range(AGES, AGES + MOMENTS):
        writer.complete(generations)
        for age in range(AGES):
            writer.write()
            costs.append(_microseconds_a_replay(pid, chats, chats_to_replay(generations, age)))
        memory = max(memory, anonymous_mb(pid))
    return {
        CPU: round(statistics.mean(costs), 1),
        "median_cpu_us": statistics.median(costs),
        "worst_cpu_us": max(costs),
        "cpu_us_by_moment_and_age": [round(cost) for cost in costs],
        MEMORY: memory,
    }

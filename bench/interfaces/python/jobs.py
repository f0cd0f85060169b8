"""What the two workers share. ../workers.py describes the lines that they exchange."""

import json
import sys
from collections.abc import Iterator, Sequence
from typing import Any

Message = Any
Job = dict[str, Any]

JSON = "application/json"
_ENCODER = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))


class Tally:
    """What a job has read."""

    def __init__(self) -> None:
        self.count = 0
        self.sum = 0
        self.last: Message = None

    def take(self, messages: Sequence[Message]) -> None:
        if messages:
            self.count += len(messages)
            self.sum += sum([message["id"] for message in messages])
            self.last = messages[-1]


def jobs() -> Iterator[tuple[Job, list[Message], Tally]]:
    """Reports the tally of each job before it reads the next one."""
    while line := sys.stdin.readline():
        job, tally = json.loads(line), Tally()
        yield job, _messages(job), tally
        print(json.dumps(vars(tally)), flush=True)


def _messages(job: Job) -> list[Message]:
    if "input" not in job:
        return []
    with open(job["input"], "rb") as file:
        return list(json.load(file))


def answer(line: str) -> None:
    """Then waits for the next line."""
    print(line, flush=True)
    sys.stdin.readline()


def in_batches(messages: list[Message], size: int) -> Iterator[list[Message]]:
    return (messages[first : first + size] for first in range(0, len(messages), size))


def appends(names: Sequence[str], messages: Sequence[Message]) -> object:
    """The body of a request that appends to many streams."""
    pairs = zip(names, messages, strict=False)
    return {"appends": [{"stream": name, "messages": [message]} for name, message in pairs]}


def encode(value: object) -> bytes:
    return _ENCODER.encode(value).encode()


class EventParser:
    """The floors' reader of Headwater's SSE, in which one line has a batch."""

    def __init__(self) -> None:
        self._rest = b""

    def messages_in(self, chunk: bytes) -> list[Message]:
        *lines, self._rest = (self._rest + chunk).split(b"\n")
        batches = [line.removeprefix(b"data:") for line in lines if line.startswith(b"data:[")]
        return [message for batch in batches for message in json.loads(batch)]

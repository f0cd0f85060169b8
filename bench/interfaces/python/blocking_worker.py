"""Does the jobs of one side with threads."""

import os
import sys
import threading
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from importlib import import_module
from typing import Any, Protocol

from .jobs import Job, Message, Tally, answer, in_batches, jobs

Batches = Generator[Sequence[Message], None, None]


class Side(Protocol):
    """A side has only the methods that its tasks need."""

    def create(self, name: str) -> None: ...
    def appender(self, name: str) -> Callable[[Message], object]: ...
    def updater(self, name: str) -> Callable[[Message], object]: ...
    def write(self, name: str, messages: list[Message], batch: int) -> None: ...
    def scatter(self, names: list[str], messages: list[Message]) -> None: ...
    def read(self, name: str) -> Batches: ...
    def bootstrap(self, name: str, offset: str) -> Batches: ...
    def follow(self, name: str) -> Batches: ...
    def close(self) -> None: ...


@contextmanager
def timed() -> Iterator[None]:
    answer("ready")
    yield
    answer("done")


@contextmanager
def in_threads(work: Callable[[Any], None], arguments: Iterable[object]) -> Iterator[None]:
    threads = [threading.Thread(target=work, args=[argument]) for argument in arguments]
    for thread in threads:
        thread.start()
    yield
    for thread in threads:
        thread.join()


def exit_on_failure(failure: threading.ExceptHookArgs) -> None:
    threading.__excepthook__(failure)
    os._exit(1)


def append(side: Side, job: Job, messages: list[Message]) -> None:
    names, callers = job["streams"], job["callers"]
    calls = [side.updater(it) if job["action"] == "update" else side.appender(it) for it in names]

    def caller(first: int) -> None:
        for message in messages[first::callers]:
            calls[first % len(calls)](message)

    with timed(), in_threads(caller, range(1, callers)):
        caller(0)


def follow(side: Side, names: list[str], each: int, tally: Tally) -> None:
    lock, opened, delivered = threading.Lock(), threading.Event(), threading.Event()

    def follower(name: str) -> None:
        left = each + 2
        with closing(side.follow(name)) as batches:
            for messages in batches:
                with lock:
                    tally.take(messages)
                    count = tally.count
                if count == len(names):
                    opened.set()
                if count == len(names) * (each + 1):
                    delivered.set()
                if (left := left - len(messages)) <= 0:
                    return

    with in_threads(follower, names):
        opened.wait()
        with timed():
            delivered.wait()


def run(side: Side, job: Job, messages: list[Message], tally: Tally) -> None:
    action, names = job["action"], job["streams"]
    if action in ("append", "update"):
        return append(side, job, messages)
    if action == "follow":
        return follow(side, names, job["each"], tally)
    with timed():
        if action == "write":
            side.write(names[0], messages, job["batch"])
        elif action == "scatter":
            for batch in in_batches(messages, len(names)):
                side.scatter(names, batch)
        elif action == "create":
            for name in names:
                side.create(name)
        else:
            for name in names:
                read = side.read(name) if action == "read" else side.bootstrap(name, job["offset"])
                for part in read:
                    tally.take(part)


def main(kind: str, url: str, bucket: str) -> None:
    threading.excepthook = exit_on_failure
    side: Side = import_module(f".blocking_{kind}", __package__).Side(url, bucket)
    for job, messages, tally in jobs():
        run(side, job, messages, tally)
    side.close()


if __name__ == "__main__":
    main(*sys.argv[1:])

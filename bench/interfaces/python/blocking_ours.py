"""`Headwater` of some version, at its defaults."""

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing

from headwater_client import Headwater, StateDefinition

from .jobs import Message


class Side:
    def __init__(self, url: str, bucket: str) -> None:
        self._client = Headwater(url)
        self._stream = self._client.bucket(bucket).stream

    def create(self, name: str) -> None:
        self._stream(name).create()

    def appender(self, name: str) -> Callable[[Message], object]:
        return self._stream(name).append

    def updater(self, name: str) -> Callable[[Message], object]:
        ids = StateDefinition(name="sum", version=1, initial=0, fold=lambda n, it: n + it["id"])
        handle = self._stream(name).state(ids)
        handle.load()
        return lambda event: handle.update(lambda _: [event])

    def write(self, name: str, messages: list[Message], _batch: int) -> None:
        with self._stream(name).writer() as writer:
            for message in messages:
                writer.append(message)

    def read(self, name: str) -> Iterator[Sequence[Message]]:
        for batch in self._stream(name).read():
            yield batch.messages

    def bootstrap(self, name: str, _offset: str) -> Iterator[Sequence[Message]]:
        with self._stream(name).bootstrap() as start:
            yield [json.loads(start.snapshot or b"")]
            yield list(start.messages)

    def follow(self, name: str) -> Iterator[Sequence[Message]]:
        with closing(self._stream(name).follow()) as batches:
            for batch in batches:
                yield batch.messages

    def close(self) -> None:
        self._client.close()

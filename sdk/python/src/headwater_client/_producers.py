"""Producer headers, with which the server stores a repeated append once."""

import os
import string
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple
from urllib.parse import quote

# A key such as `order:7` stays the same as in requests of other clients.
UNESCAPED = string.punctuation.replace("%", "")


class Producer(NamedTuple):
    id: str
    epoch: int = 0
    seq: int = 0

    def headers(self) -> dict[str, str]:
        return {
            "Producer-Id": quote(self.id, safe=UNESCAPED),
            "Producer-Epoch": str(self.epoch),
            "Producer-Seq": str(self.seq),
        }


class ProducerPool:
    """Reuses ids, because a stream keeps only 10,000.

    Each use has a new epoch. That needs no state for each stream, and a failure leaves no gap.
    """

    def __init__(self) -> None:
        self._idle: list[Producer] = []

    @contextmanager
    def borrow(self) -> Iterator[Producer]:
        try:
            producer = self._idle.pop()
        except IndexError:
            producer = Producer(uuid.uuid4().hex)
        try:
            # Forked processes have copies of the pool.
            yield Producer(f"{producer.id}-{os.getpid()}", producer.epoch)
        finally:
            self._idle.append(Producer(producer.id, producer.epoch + 1))

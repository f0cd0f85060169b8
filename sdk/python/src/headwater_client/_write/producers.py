"""Producers, with which the server stores a repeated append once."""

import itertools
import secrets
import string
from typing import NamedTuple
from urllib.parse import quote

from .._address import Address

TEMPORARY = "hw-tmp-"
# A key such as `order:7` stays the same as in requests of other clients.
UNESCAPED = string.punctuation.replace("%", "")


class Producer(NamedTuple):
    id: str
    epoch: int = 0
    seq: int = 0


def named_producer(name: str, epoch: int = 0) -> Producer:
    if not isinstance(name, str | bytes | bytearray):
        raise TypeError(f"a key or the id of a producer is a str, not {type(name).__name__}")
    return Producer(quote(name, safe=UNESCAPED), epoch)


class ProducerPool:
    """Temporary producers. A stream sees as many ids as it has concurrent appends.

    Each use has two new epochs. That needs no state for an idle stream, and leaves no gap.
    """

    def __init__(self) -> None:
        self._prefix = f"{TEMPORARY}{secrets.token_hex(12)}-"
        self._epochs = itertools.count(step=2)
        self._in_flight: dict[tuple[str, str], set[str]] = {}

    def take(self, address: Address) -> Producer:
        taken = self._in_flight.setdefault((address.bucket, address.name), set())
        slot = len(taken)
        while (name := f"{self._prefix}{slot}") in taken:
            slot -= 1
        taken.add(name)
        return Producer(name, next(self._epochs))

    def give_back(self, address: Address, producer: Producer) -> None:
        stream = address.bucket, address.name
        self._in_flight[stream].remove(producer.id)
        if not self._in_flight[stream]:
            del self._in_flight[stream]

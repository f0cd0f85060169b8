"""Seeded JSON messages: edits of a document, pieces of prose and business events.

Each message has its position as `id`, by which the sides' results are checked.
"""

import json
import random
from collections.abc import Iterable, Sequence
from itertools import accumulate
from pathlib import Path
from typing import Any

Message = dict[str, Any]

#: They take about 100 kB.
MESSAGES_A_CHAT = 1100
MESSAGES_A_SHORT_CHAT = 20
DOCUMENT_CHARACTERS = 750_000
EVENTS_A_DOCUMENT = 2000

PROSE = """the of and to a in that is it for you with as on was be this have not but they at from or
we an which can if will one all there when what so about more some would into time other only could
after first also because through before between order answer stream question customer morning river
payment window different important remember together probably delivery understand conversation
Zoë café naïve Straße größer déjà año São Kraków İstanbul привет спасибо 東京 你好 ありがとう 한국어
مرحبا שלום — … € 🙂 🚀 👍🏽 "quoted" don't (aside) 42 3.14 2027 however, done. why?"""
WORDS = [*PROSE.split(), "end.\n\n"]
#: Frequent words come first, as in Zipf's law.
WORD_WEIGHTS = list(accumulate(1 / rank for rank in range(3, len(WORDS) + 3)))
CODE = ("const ", "return ", " => {\n\t", "}\n", '<div class="row">', "</div>", "\\d+", "[0]", ", ")
EVENTS = ("order.placed", "order.paid", "item.added", "user.renamed", "parcel.sent")


def _prose(chance: random.Random, words: int) -> str:
    return " ".join(chance.choices(WORDS, cum_weights=WORD_WEIGHTS, k=words))


def _message(chance: random.Random, number: int) -> Message:
    kind = chance.random()
    if kind < 0.35:
        text = chance.choice(CODE) if kind < 0.2 else _prose(chance, 1)
        patch = [chance.randrange(50_000), chance.choice((0, 0, 0, 1, 7)), text]
        return {"id": number, "type": "edit", "author": chance.randrange(9), "patches": [patch]}
    if kind < 0.8:
        text = _prose(chance, 1 + int(chance.expovariate(0.2)))
        return {"id": number, "type": "text-delta", "part": "text-0", "delta": f" {text}"}
    data = {
        "key": f"{chance.getrandbits(96):024x}",
        "amount": chance.randrange(100_000) / 100,
        "gift": kind < 0.85,
        "note": _prose(chance, 4) if kind < 0.9 else None,
        "tags": chance.sample(WORDS, chance.randrange(3)),
    }
    time = 1_800_000_000_000 + 37 * number
    return {"id": number, "type": chance.choice(EVENTS), "at": time, "data": data}


def encode(value: object) -> bytes:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode()


def array(lines: Iterable[bytes]) -> bytes:
    return b"[" + b",".join(lines) + b"]"


class Inputs:
    """Gives each message as JSON text, and generates it only once."""

    def __init__(self, seed: int, folder: Path) -> None:
        self.folder = folder
        self._seed = seed
        self._chance = random.Random(seed)
        self._messages: list[bytes] = []
        self._documents: list[bytes] = []

    def messages(self, count: int) -> list[bytes]:
        """Of about 100 bytes each."""
        for number in range(len(self._messages), count):
            self._messages.append(encode(_message(self._chance, number)))
        return self._messages[:count]

    def documents(self, count: int) -> list[bytes]:
        """Of about 1 MB each."""
        for number in range(len(self._documents), count):
            chance = random.Random(f"{self._seed} {number}")
            text = _prose(chance, DOCUMENT_CHARACTERS // 4)[:DOCUMENT_CHARACTERS]
            events = [_message(chance, position) for position in range(EVENTS_A_DOCUMENT)]
            self._documents.append(encode({"id": number, "text": text, "events": events}))
        return self._documents[:count]

    def chats(self, count: int) -> list[list[bytes]]:
        return in_groups(self.messages(count * MESSAGES_A_CHAT), MESSAGES_A_CHAT)

    def short_chats(self, count: int) -> list[list[bytes]]:
        return in_groups(self.messages(count * MESSAGES_A_SHORT_CHAT), MESSAGES_A_SHORT_CHAT)


def in_groups(lines: Sequence[bytes], size: int) -> list[list[bytes]]:
    return [list(lines[first : first + size]) for first in range(0, len(lines), size)]

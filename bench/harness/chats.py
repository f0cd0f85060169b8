"""Chats that are written side by side, with one append for each delta."""

import json
import random
import string
from http.client import HTTPConnection

from tests.support.measurements import Metrics

DELTAS_A_CHAT = 500
DELTAS_A_SECOND = 20
RESPONSE_SECONDS_MAX = 120


class WrongResponse(Exception):
    """A request has failed, or has returned other data than was written."""


def _delta(seed: int, padding: int) -> str:
    chance = random.Random(seed)
    token = "".join(chance.choices(string.ascii_lowercase, k=chance.randint(2, 9) + padding))
    return f'{{"type":"text-delta","id":"text-0","delta":" {token}"}}'


class Chats:
    """The streams `chat-0`, `chat-1` and so on of one bucket, over one connection."""

    def __init__(self, url: str, bucket: str, padding: int = 0) -> None:
        self.bucket = bucket
        self.connection = HTTPConnection(url.removeprefix("http://"), timeout=RESPONSE_SECONDS_MAX)
        self._deltas = [_delta(seed, padding) for seed in range(DELTAS_A_CHAT)]

    def call(self, method: str, path: str, body: str | None = None) -> bytes:
        content = None if body is None else body.encode()
        self.connection.request(method, path, content, {"Content-Type": "application/json"})
        response = self.connection.getresponse()
        answer = response.read()
        if response.status >= 300:
            raise WrongResponse(f"{method} {path}: {response.status} {answer[:200]!r}")
        return answer

    def path(self, chat: int) -> str:
        return f"/{self.bucket}/chat-{chat}"

    def delta(self, chat: int, position: int) -> str:
        return self._deltas[(chat + position) % DELTAS_A_CHAT]

    def whole(self, chat: int) -> str:
        """All deltas of a chat, as a JSON array."""
        return f"[{','.join(self.delta(chat, position) for position in range(DELTAS_A_CHAT))}]"

    def check(self, chat: int, replay: bytes) -> None:
        if json.loads(replay) != json.loads(self.whole(chat)):
            raise WrongResponse(f"{self.path(chat)} has other deltas than were written")

    def member(self, chat: int, position: int) -> str:
        """The append of one delta, for `append`."""
        return f'{{"stream":"chat-{chat}","messages":[{self.delta(chat, position)}]}}'

    def create(self, chats: range) -> None:
        self.append([f'{{"stream":"chat-{chat}","create":true}}' for chat in chats])

    def append(self, members: list[str]) -> None:
        """Sends many appends in one request. Only Headwater has that route."""
        body = f'{{"appends":[{",".join(members)}]}}'
        answer = self.call("POST", f"/-/append/{self.bucket}", body)
        if answer.count(b'"status":20') != len(members):
            raise WrongResponse(f"an append has failed: {answer[:200]!r}")

    def metric(self, prefix: str) -> float:
        """The sum of the metrics of Headwater that begin with `prefix`."""
        return Metrics(self.call("GET", "/-/metrics")).total(f"headwater_{prefix}")

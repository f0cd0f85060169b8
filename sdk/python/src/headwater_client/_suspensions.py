"""Remembers for a while that a kind of request does not work, or is not needed."""

import time

SUSPENSION_SECONDS = 60.0
MAX_KEYS = 1000


class Suspensions:
    def __init__(self) -> None:
        self._ends: dict[str, float] = {}

    def add(self, key: str) -> None:
        self._ends.pop(key, None)
        if len(self._ends) >= MAX_KEYS:
            del self._ends[next(iter(self._ends))]
        self._ends[key] = time.monotonic() + SUSPENSION_SECONDS

    def __contains__(self, key: str) -> bool:
        return key in self._ends and time.monotonic() < self._ends[key]

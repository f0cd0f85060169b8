"""Remembers for a while that a kind of request does not work for a bucket."""

import time

SUSPENSION_SECONDS = 60.0
MAX_BUCKETS = 1000


class Suspensions:
    def __init__(self) -> None:
        self._ends: dict[str, float] = {}

    def add(self, bucket: str) -> None:
        self._ends.pop(bucket, None)
        if len(self._ends) >= MAX_BUCKETS:
            del self._ends[next(iter(self._ends))]
        self._ends[bucket] = time.monotonic() + SUSPENSION_SECONDS

    def __contains__(self, bucket: str) -> bool:
        return bucket in self._ends and time.monotonic() < self._ends[bucket]

"""Keeps the requests of an operation on one stream, although its name can be used again."""

import threading
from collections.abc import Mapping

from ._errors import replaced

INCARNATION = "stream-incarnation"


class Pin:
    """Without an `incarnation`, the first response sets it. Older servers send none."""

    def __init__(self, incarnation: str | None = None) -> None:
        self.incarnation = incarnation
        self._lock = threading.Lock()

    def query(self) -> dict[str, str]:
        return {"incarnation": self.incarnation} if self.incarnation else {}

    def check(self, headers: Mapping[str, str]) -> None:
        if received := headers.get(INCARNATION):
            with self._lock:
                self.incarnation = self.incarnation or received
            if received != self.incarnation:
                raise replaced()

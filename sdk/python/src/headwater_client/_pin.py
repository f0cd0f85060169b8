"""Keeps the requests of an operation on one stream, although its name can be used again."""

from ._errors import replaced

INCARNATION = "Stream-Incarnation"


class Pin:
    """Without an `incarnation`, the first response sets it. Older servers send none."""

    def __init__(self, incarnation: str | None = None) -> None:
        self.incarnation = incarnation

    def query(self) -> dict[str, str]:
        return {"incarnation": self.incarnation} if self.incarnation else {}

    def check(self, received: str | None) -> None:
        if received:
            self.incarnation = self.incarnation or received
            if received != self.incarnation:
                raise replaced()

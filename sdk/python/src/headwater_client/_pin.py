"""Keeps the requests of an operation on one stream, although its name can be used again."""

from collections.abc import Mapping

from ._errors import replaced

INCARNATION = "Stream-Incarnation"


class Pin:
    """Without an `incarnation`, the first response sets it. Other servers may send none."""

    def __init__(self, incarnation: str | None = None) -> None:
        self.incarnation = incarnation

    def query(self) -> dict[str, str]:
        return {"incarnation": self.incarnation} if self.incarnation else {}

    def check_response(self, headers: Mapping[str, str]) -> None:
        """Without an incarnation, an offset beyond the end counts as that of an earlier stream."""
        if not self.incarnation and "Stream-Beyond-Tail" in headers:
            raise replaced("the offset is beyond the end of the stream")
        self.check(headers.get(INCARNATION))

    def check(self, received: str | None) -> None:
        if received:
            self.incarnation = self.incarnation or received
            if received != self.incarnation:
                raise replaced()

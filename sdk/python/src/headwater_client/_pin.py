"""Keeps the requests of an operation on one stream, although its name can be used again."""

from collections.abc import Awaitable, Callable, Mapping
from typing import TypeVar

from ._errors import HeadwaterError, replaced

T = TypeVar("T")

INCARNATION = "Stream-Incarnation"
MAX_INTERRUPTED_READS = 10


def is_same_stream(one: str, other: str) -> bool:
    """A redaction changes only the revision, which follows a dot in the incarnation."""
    return one.partition(".")[0] == other.partition(".")[0]


def revision_of(incarnation: str | None) -> int:
    return int((incarnation or "").partition(".")[2] or "0", 16)


async def repeat_if_redacted(read: Callable[[], Awaitable[T]]) -> T:
    """Begins `read` again if a redaction interrupts it."""
    for _ in range(MAX_INTERRUPTED_READS):
        try:
            return await read()
        except HeadwaterError as error:
            if not error._redacted_incarnation:
                raise
    # Callers take `STREAM_REPLACED` for the end of the stream.
    raise HeadwaterError("redactions keep interrupting a read")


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

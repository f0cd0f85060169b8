"""What the last ack of a pool's turn tells the server about its failure."""

import math
from contextlib import suppress

from .._messages import to_utf8

# These two are the server's limits.
MAX_ERROR_BYTES = 512
MAX_DELAY_SECONDS = 3600


class RetryAfter(Exception):
    """A handler of a pool raises this to say when its batch should come again.

    The server delays a stream for at most an hour. In other subscriptions, it is a failure like any
    other.
    """

    def __init__(self, seconds: float) -> None:
        if not (isinstance(seconds, int | float) and seconds >= 0):
            raise ValueError(f"RetryAfter takes a number of seconds from 0, not {seconds!r}")
        super().__init__(seconds)
        self.seconds = seconds
        """The shortest time until the next attempt."""

    def __str__(self) -> str:
        return f"the handler has asked for a delay of {self.seconds} s"


def members_of(error: Exception) -> dict[str, object]:
    text = type(error).__name__
    # The application's `__str__` can fail too.
    with suppress(Exception):
        text += f": {error}".removesuffix(": ")
    start = to_utf8(text[:MAX_ERROR_BYTES])[:MAX_ERROR_BYTES]
    members: dict[str, object] = {"error": start.decode(errors="ignore")}
    if isinstance(error, RetryAfter):
        members["retry_after_ms"] = math.ceil(1000 * min(error.seconds, MAX_DELAY_SECONDS))
    return members

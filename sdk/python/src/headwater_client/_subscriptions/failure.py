"""What the server and the log are told about the failure of a turn."""

import math
import traceback
from contextlib import suppress

from .._errors import log
from .._messages import to_utf8
from .._session import Session
from .common import Processing

# These two are the server's limits.
MAX_ERROR_BYTES = 512
MAX_DELAY_SECONDS = 3600
# A parser's error can quote all of its input, and is logged again at each attempt.
MAX_LOGGED_LENGTH = 8000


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


async def report(
    session: Session, processing: Processing, name: str, attempt: int | None, error: Exception
) -> None:
    if processing.on_error:
        await session.runtime.call(processing.on_error, name, error)
    else:
        log_failure(name, attempt, error)


def log_failure(name: str, attempt: int | None, error: Exception) -> None:
    place = f"{name!r}, attempt {attempt}" if attempt else repr(name)
    if isinstance(error, RetryAfter):
        log.warning("a delay of %s: %s", place, error)
        return
    parts = traceback.format_exception(error)
    if max(map(len, parts)) <= MAX_LOGGED_LENGTH:
        log.error("an error in the worker of %s", place, exc_info=error)
    else:
        log.error("an error in the worker of %s\n%s", place, "".join(map(_cut, parts)).rstrip())


def _cut(part: str) -> str:
    return part if len(part) <= MAX_LOGGED_LENGTH else f"{part[:MAX_LOGGED_LENGTH]} [...]\n"

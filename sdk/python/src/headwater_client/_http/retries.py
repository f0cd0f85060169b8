"""Which failures are retried, and after which delay."""

import math
import random
import ssl
import time
from collections.abc import Iterator
from typing import NamedTuple

from .._errors import HeadwaterError

FIRST_DELAY_SECONDS = 0.1
MAX_DELAY_SECONDS = 2.0
MAX_RETRY_AFTER_SECONDS = 60
MAX_REFUSED_TOKENS_LIVE = 3


class Retries(NamedTuple):
    """`seconds` count from the first failure. A live operation outlasts more kinds of failure."""

    seconds: float
    is_live: bool = False
    # For a writer, and for a request that is one step of a live operation.
    is_background: bool = False
    # The monotonic time from which `seconds` count instead.
    since: float | None = None

    @property
    def renews_token(self) -> bool:
        """Whether a token function without a cache is called again after it fails, or a 401."""
        return self.is_live or self.is_background


NEVER = Retries(0)
ONCE_IN_BACKGROUND = Retries(0, is_background=True)
LIVE = Retries(math.inf, is_live=True)


def backoff(first: float = FIRST_DELAY_SECONDS, last: float = MAX_DELAY_SECONDS) -> Iterator[float]:
    """Growing delays in seconds, with jitter."""
    delay = first
    while True:
        yield delay * random.uniform(0.5, 1)
        delay = min(2 * delay, last)


def is_temporary(error: HeadwaterError) -> bool:
    if error.status is None or error.status in (408, 421, 425, 429):
        return True
    is_final = error.status in (501, 505, 507) or error.code == "DATA_DAMAGED"
    return error.status >= 500 and not is_final


def _is_untrusted(error: BaseException | None) -> bool:
    """Whether the server's certificate was refused. Later, a captive portal can be the cause."""
    while error and not isinstance(error, ssl.SSLCertVerificationError):
        error = error.__cause__ or error.__context__
    return error is not None


class Failures:
    """The failures of one request so far. Tokens with a number above `old_token` are new."""

    def __init__(self, retries: Retries, old_token: int) -> None:
        self._retries = retries
        self._deadline = (retries.since or time.monotonic()) + retries.seconds
        self._delays = backoff()
        self._old_token = old_token
        self._refused_tokens = 0

    def delay_after(self, error: HeadwaterError, has_answered: bool, token: int) -> float | None:
        """The seconds until the next attempt, or None if there is none."""
        is_live, delay = self._retries.is_live, next(self._delays)
        if error._refused_token is not None:
            self._refused_tokens += error._refused_token > self._old_token
            limit = MAX_REFUSED_TOKENS_LIVE if is_live else 1
            return delay if self._refused_tokens < limit else None
        if error._has_refused_uncached and self._retries.renews_token:
            self._refused_tokens += 1
            return delay if self._refused_tokens < MAX_REFUSED_TOKENS_LIVE else None
        # The token can expire while the server is unavailable.
        self._old_token = token
        if not has_answered and _is_untrusted(error):
            return None
        has_no_route = error.status == 404 and not error.code and has_answered
        if not (is_temporary(error) or (is_live and (has_no_route or error.code == "DISK_FULL"))):
            return None
        if time.monotonic() + error.retry_after + delay > self._deadline:
            return None
        return min(error.retry_after, MAX_RETRY_AFTER_SECONDS) + delay

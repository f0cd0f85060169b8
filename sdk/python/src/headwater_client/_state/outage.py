"""Lets the time that an update waits behind failing ones count against its limit for retries."""

import math
import time
from copy import copy

from .._errors import HeadwaterError
from .._http.retries import Retries

# For so long after its limit, an update still makes one attempt of its own.
LAST_ATTEMPT_SECONDS = 1.0


class Outage:
    """What the waiting updates of one handle know about the failures before them."""

    def __init__(self, retries: Retries) -> None:
        self._retries = retries
        self._began_at = math.inf
        # The error of the previous update.
        self._error: HeadwaterError | None = None

    def retries_for(self, called_at: float) -> Retries:
        """Raises the previous update's error if the limit is long over."""
        waited = max(0, time.monotonic() - max(called_at, self._began_at))
        if self._error and waited > self._retries.seconds + LAST_ATTEMPT_SECONDS:
            raise copy(self._error)
        self._error = None
        return Retries(max(0, self._retries.seconds - waited))

    def note(self, error: HeadwaterError) -> None:
        """An update has used up its retries."""
        self._began_at = min(self._began_at, time.monotonic() - self._retries.seconds)
        self._error = error

    def end(self) -> None:
        self._began_at = math.inf

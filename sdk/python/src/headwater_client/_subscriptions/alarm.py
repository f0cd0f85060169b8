"""The alarm of a pool's stream during one turn."""

from datetime import datetime, timedelta, timezone
from typing import Any

from .._errors import HeadwaterError
from .._leases import OUTSIDE_OF_HANDLER

# In an ack, this time clears the alarm.
NO_ALARM = 0
EPOCH = datetime.fromtimestamp(0, timezone.utc)
MILLISECOND = timedelta(milliseconds=1)


class Alarm:
    """Its times are Unix milliseconds."""

    def __init__(self, wake: dict[str, Any]) -> None:
        # The time of a due alarm, until it has rung, or a finished batch has changed it.
        self.due_at: int | None = wake["alarm_at_ms"] if wake.get("alarm_due") else None
        # The wake says so only with a due alarm.
        self.is_stream_closed: bool = wake.get("closed", False)
        # What the finished batches have set.
        self.finished: int | None = None
        self.is_in_handler = False
        # An older server would accept an ack, and ignore its alarm.
        self._is_supported = "alarm_due" in wake
        self._requested: int | None = None

    def set(self, time: datetime | None) -> None:
        if not self._is_supported:
            detail = "an alarm needs a server of version 0.14.0 or later"
            raise HeadwaterError(detail, 409, "UPGRADE_INCOMPLETE")
        if not self.is_in_handler:
            raise TypeError(OUTSIDE_OF_HANDLER)
        self._requested = NO_ALARM if time is None else _unix_ms(time)

    def ring(self) -> datetime | None:
        """The time of a due alarm. The next batch clears it, unless its handler sets another."""
        if self.due_at is None:
            return None
        time, self.due_at, self._requested = self.due_at, None, NO_ALARM
        return EPOCH + time * MILLISECOND

    def finish_batch(self) -> None:
        if self._requested is not None:
            self.finished, self._requested = self._requested, None
            if self.finished != self.due_at:
                self.due_at = None


def _unix_ms(time: object) -> int:
    """Rounds up, so that an alarm never rings before the handler's own deadline."""
    if not isinstance(time, datetime) or time.utcoffset() is None:
        raise TypeError(f"set_alarm takes a datetime with a time zone, or None, not {time!r}")
    return max(-((EPOCH - time) // MILLISECOND), NO_ALARM + 1)

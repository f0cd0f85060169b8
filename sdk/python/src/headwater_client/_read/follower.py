"""A reader's place on a shared connection."""

from collections.abc import Sequence
from typing import Any

from .._results import Batch
from .._scheduler import Scheduler, Signal

MAX_WAITING_BYTES = 1 << 20


class Follower:
    """`offset` is behind the messages that wait for the reader."""

    def __init__(
        self,
        name: str,
        offset: str,
        incarnation: str | None,
        has_limit: bool,
        record: int | None,
        has_times: bool,
    ) -> None:
        self.name = name
        self.offset = offset
        self.incarnation = incarnation
        # Only the reader's own requests keep a limit on retries.
        self.has_limit = has_limit
        self.has_times = has_times
        self.has_left = False
        self.was_slow = False
        self.error: Exception | None = None
        self._changed = Signal()
        self._messages: list[Any] = []
        self._times: list[int | None] = []
        # The number of the next batch's first record, in a JSON stream.
        self._record = record
        self._bytes = 0
        self._has_batch = False
        self._has_asked = True
        self._is_up_to_date = True
        self._is_closed = False

    @property
    def is_full(self) -> bool:
        return self._bytes >= MAX_WAITING_BYTES

    async def next_batch(self, scheduler: Scheduler) -> Batch | None:
        """None after the follower has left the connection."""
        await scheduler.until(self._changed, lambda: self._has_batch or self.has_left)
        self._has_asked = True
        if not self._has_batch:
            if self.error:
                raise self.error
            return None
        messages, self._messages, self._bytes, self._has_batch = self._messages, [], 0, False
        record = self._record
        self._record = None if record is None else record + len(messages)
        up_to_date, closed = self._is_up_to_date, self._is_closed
        times = None
        if self.has_times:
            times, self._times = self._times, []
        return Batch(
            messages, self.offset, up_to_date, closed, self.incarnation, times=times, record=record
        )

    def deliver(
        self,
        messages: list[Any],
        times: Sequence[int | None],
        offset: str,
        up_to_date: bool,
        closed: bool,
    ) -> None:
        if messages or closed or up_to_date > self._is_up_to_date:
            self._messages += messages
            self._times += times
            self._bytes += int(offset) - int(self.offset)
            self.offset, self._is_up_to_date, self._is_closed = offset, up_to_date, closed
            self._has_batch = True
            self._changed.notify()

    def keep_alive(self, is_connected: bool) -> bool:
        """Gives a waiting reader an empty batch. False if it has not asked since the last call."""
        has_asked, self._has_asked = self._has_asked, False
        if self._changed.waiters and is_connected:
            self._has_batch = True
            self._changed.notify()
        return has_asked or bool(self._changed.waiters)

    def leave(self) -> None:
        self.has_left = True
        self._changed.notify()

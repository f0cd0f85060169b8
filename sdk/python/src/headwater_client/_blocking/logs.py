"""Keeps the application's log handlers off the loop's thread.

A handler may use a client. It holds its lock while it waits for the loop, so the loop would hang if
it waited for that lock.
"""

import logging
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from .._errors import log
from .callers import application_pool, pass_to_caller
from .threads import Threads, is_on_loop, started_threads

# While a handler hangs, the oldest records beyond this number are dropped.
MAX_QUEUED_RECORDS = 10_000
# The loggers that the loop's thread uses.
LOGGERS = log.name, "asyncio", "aiohttp.client", "aiohttp.internal"


class _Backlog:
    """The records without a waiting caller. One job handles them in order, and delays the exit."""

    def __init__(self, owner: Threads) -> None:
        self._owner = owner
        self._handlings: deque[Callable[[], None]] = deque(maxlen=MAX_QUEUED_RECORDS)
        self._has_job = False

    def add(self, handle: Callable[[], None]) -> None:
        """Only the loop's thread can call it."""
        self._handlings.append(handle)
        if not self._has_job:
            self._has_job = True
            self._owner.exit_guard.add(self)
            application_pool().start(self._handle_all)

    def _handle_all(self) -> None:
        try:
            while self._handlings:
                with suppress(Exception):
                    self._handlings.popleft()()
        finally:
            self._owner.loop.call_soon_threadsafe(self._end_job)

    def _end_job(self) -> None:
        if self._handlings:
            application_pool().start(self._handle_all)
        else:
            self._owner.exit_guard.remove(self)
            self._has_job = bool(self._handlings)
            if self._has_job:
                # A finalizer has logged meanwhile.
                self._owner.exit_guard.add(self)
                self._end_job()


_backlogs: dict[Threads, _Backlog] = {}


def _leave_loop(record: logging.LogRecord) -> bool:
    """Passes a record of the loop's thread to the caller of its task, or else to the pool."""
    if not is_on_loop():
        return True
    # While the loop is made, asyncio only logs the name of its selector.
    if owner := started_threads():
        handle = partial(logging.getLogger(record.name).handle, record)
        if not pass_to_caller(handle):
            _backlogs.setdefault(owner, _Backlog(owner)).add(handle)
    return False


def keep_handlers_off_loop() -> None:
    for name in LOGGERS:
        logging.getLogger(name).addFilter(_leave_loop)

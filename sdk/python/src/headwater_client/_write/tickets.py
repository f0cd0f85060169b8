"""An attempt of an append, while it waits for a shared request and for the response."""

import asyncio
from dataclasses import dataclass
from typing import Any

from .._results import Appended
from .._scheduler import Signal
from .append import Append


class Ticket:
    """If it is done without `result`, `appended` or `error`, its append is sent alone."""

    is_queued = False
    is_done = False
    # Its element of the response.
    result: dict[str, Any] | None = None
    # Its part of the result of a joined append.
    appended: Appended | None = None
    error: BaseException | None = None
    # The number of the token with which the result was obtained.
    token_number = 0
    # The request has failed in a way that does not show whether the append is stored.
    is_in_doubt = False
    carrier: "_Carrier | None" = None

    def __init__(self, append: Append) -> None:
        self.append = append
        self.size = append.size + len(append.attrs)
        self.changed = Signal()

    def abandon(self) -> None:
        was_done, self.is_done = self.is_done, True
        if not was_done and (carrier := self.carrier):
            carrier.waiting -= 1
            if not carrier.waiting:
                carrier.task.cancel()


@dataclass(slots=True)
class _Carrier:
    task: asyncio.Task[Any]
    waiting: int


def carry(task: asyncio.Task[Any], tickets: list[Ticket]) -> None:
    """The task works for these tickets, and is cancelled when all of them are abandoned."""
    carrier = _Carrier(task, len(tickets))
    for ticket in tickets:
        ticket.carrier = carrier

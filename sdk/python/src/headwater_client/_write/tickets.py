"""An attempt of one caller, while it waits for a shared request and for the response."""

import asyncio
from dataclasses import dataclass
from typing import Any

from .._scheduler import Signal
from .append import Append


class Ticket:
    """Its appends stay together. Without `results` or `error`, they need another request."""

    is_done = False
    # Its elements of the response.
    results: list[dict[str, Any]] | None = None
    error: BaseException | None = None
    # The number of the token with which the result was obtained.
    token_number = 0
    carrier: "_Carrier | None" = None

    def __init__(self, appends: list[Append]) -> None:
        self.appends = appends
        self.size = sum(append.size + len(append.attrs) for append in appends)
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

"""Connects the writes of `with_lease` to the worker that holds the lease, whatever their client."""

import os
from collections.abc import Callable
from datetime import datetime
from typing import NamedTuple, Protocol

from ._errors import HeadwaterError

LEASE = "Stream-Lease"
OUTSIDE_OF_HANDLER = "set_alarm works only while its handler runs, and only in that process"


class LeasedWriter(Protocol):
    async def flush_from_any_loop(self) -> None: ...


class HeldLease(NamedTuple):
    """Any thread can use its members."""

    on_fenced: Callable[[], None]
    # The writers that have messages, or a failure that no call has raised.
    writers: set[LeasedWriter]
    set_alarm: Callable[[datetime | None], None]


# The leases of this process's workers.
held: dict[str, HeldLease] = {}

if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=held.clear)


def checked_lease(lease: object) -> str:
    """Without this check, a handler of another type of subscription would write unguarded."""
    if not (isinstance(lease, str) and lease):
        raise TypeError(f"with_lease takes the lease of a pool's batch, not {lease!r}")
    return lease


def note_refusal(lease: str, error: HeadwaterError) -> HeadwaterError:
    """Stops the handler of a lease if the error of a write shows that the lease has ended."""
    if error.code == "FENCED" and (found := held.get(lease)):
        found.on_fenced()
    return error


def set_alarm_of(lease: str | None, time: datetime | None) -> None:
    if not lease:
        raise TypeError("only a pool has alarms")
    if not (found := held.get(lease)):
        raise TypeError(OUTSIDE_OF_HANDLER)
    found.set_alarm(time)


def add_writer(lease: str, writer: LeasedWriter) -> None:
    if found := held.get(lease):
        found.writers.add(writer)


def remove_writer(lease: str, writer: LeasedWriter) -> None:
    if found := held.get(lease):
        found.writers.discard(writer)

"""Connects the writes of `with_lease` to the worker that holds the lease, whatever their client."""

from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime
from typing import Protocol

from ._errors import HeadwaterError
from ._process import process_id

LEASE = "Stream-Lease"
OUTSIDE_OF_HANDLER = "set_alarm works only while its handler runs, and only in that process"


class LeasedWriter(Protocol):
    async def flush_from_any_loop(self) -> None: ...


@dataclass(slots=True)
class HeldLease:
    """Any thread can use its members."""

    on_fenced: Callable[[], None]
    # The writers that have messages, or a failure that no call has raised.
    writers: set[LeasedWriter]
    set_alarm: Callable[[datetime | None], None]
    process: int = field(default_factory=process_id)


# The leases of this process's workers, and after a fork those of its parent.
held: dict[str, HeldLease] = {}


def _own(lease: str) -> HeldLease | None:
    found = held.get(lease)
    return found if found and found.process == process_id() else None


def checked_lease(lease: object) -> str:
    """Without this check, a handler of another type of subscription would write unguarded."""
    if not (isinstance(lease, str) and lease):
        raise TypeError(f"with_lease takes the lease of a pool's batch, not {lease!r}")
    return lease


def note_refusal(lease: str, error: HeadwaterError) -> HeadwaterError:
    """Stops the handler of a lease if the error of a write shows that the lease has ended."""
    if error.code == "FENCED" and (found := _own(lease)):
        found.on_fenced()
    return error


def set_alarm_of(lease: str | None, time: datetime | None) -> None:
    if not lease:
        raise TypeError("only a pool has alarms")
    if not (found := _own(lease)):
        raise TypeError(OUTSIDE_OF_HANDLER)
    found.set_alarm(time)


def add_writer(lease: str, writer: LeasedWriter) -> None:
    if found := _own(lease):
        found.writers.add(writer)


def remove_writer(lease: str, writer: LeasedWriter) -> None:
    if found := _own(lease):
        found.writers.discard(writer)

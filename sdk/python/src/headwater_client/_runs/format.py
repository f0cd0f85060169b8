"""The streams of runs, which the TypeScript package shares.

A run is an answer with events in place of tokens, in the stream `run-THREAD.hw-KEY`. The stream
`thread-THREAD` has a claim for each run. A claim names only the key, so whoever may append to one
thread cannot make a backend read or stop the run of another.

The key of a submitted run begins with `q`. Its input waits in the stream `hw-queue-THREAD`, which
no scope for threads or runs covers. Its first message is `queued`, with the `ticket` that the input
has too, since a key can be reused. Each worker then appends `start` or `resumed` before it calls
the agent, and `paused` if it stops before the run's end.
"""

import re
import secrets
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import replace
from typing import Any, Literal, TypedDict, cast, get_args

from .._errors import HeadwaterError
from .._pin import repeat_if_redacted
from .._results import Batch
from .._stream import AsyncStream

THREAD_PREFIX = "thread-"
RUN_PREFIX = "run-"
QUEUE_PREFIX = "hw-queue-"
SUBMITTED_KEY_PREFIX = "q"
KEY_SEPARATOR = ".hw-"

EndReason = Literal["complete", "stopped", "error", "interrupted"]
"""Why a run has ended: its events were exhausted (`complete`) or have raised (`error`), somebody
has `stopped` it, or its worker has died or shut down (`interrupted`)."""


class RunEvent(TypedDict):
    """An item of `AsyncRun.follow`.

    Attributes:
        type: Tells an event from the other items.
        event: The JSON value that the agent has yielded.
    """

    type: Literal["event"]
    event: Any


class RunResumed(TypedDict):
    """An item of `AsyncRun.follow`: the agent of a submitted run was called again.

    The events before it can be incomplete, or come again.

    Attributes:
        type: Tells it from the other items.
    """

    type: Literal["resumed"]


class RunEnd(TypedDict):
    """The last item of `AsyncRun.follow`.

    Attributes:
        type: Tells the end from the other items.
        reason: Why the run has ended.
    """

    type: Literal["end"]
    reason: EndReason


def new_key() -> str:
    """Short, because a stream's name has at most 122 bytes."""
    return secrets.token_hex(8)


def is_key(key: str) -> bool:
    return bool(re.fullmatch("[0-9a-fq][0-9a-f]{15}", key))


def is_bare(run_id: str) -> bool:
    """Whether the application writes this run itself: as bare events, and without heartbeats."""
    _, separator, key = run_id.rpartition(KEY_SEPARATOR)
    return not (separator and is_key(key))


def is_submitted(run_id: str) -> bool:
    """Whether a pool's lease, instead of heartbeats, shows that the worker of this run lives."""
    return not is_bare(run_id) and run_id.rpartition(KEY_SEPARATOR)[2][0] == SUBMITTED_KEY_PREFIX


def end_of(batch: Batch) -> EndReason | None:
    """The reason of the end with which this batch closes its stream."""
    match batch.messages:
        case [*_, {"type": "end", "reason": reason}] if batch.closed:
            return cast(EndReason, reason) if reason in get_args(EndReason) else None
    return None


def reason_of(closing: Batch, run_id: str) -> EndReason:
    """Only the writer of bare events closes its stream without an end."""
    return end_of(closing) or ("complete" if is_bare(run_id) else "stopped")


async def read_tail(stream: AsyncStream, last: int) -> Batch:
    """The `last` messages. Unlike HEAD, it has error codes, which tell the server from a proxy."""

    async def read() -> list[Batch]:
        return [batch async for batch in stream.read(last=last)]

    batches = await repeat_if_redacted(read)
    return replace(batches[-1], messages=[each for batch in batches for each in batch.messages])


async def follow_across_redactions(
    stream: AsyncStream, last: int | None
) -> AsyncGenerator[Batch, None]:
    """Like `stream.follow`, but after a redaction it continues behind the last batch."""
    offset = "-1"
    while True:
        try:
            async with aclosing(stream.follow(offset, last=last)) as batches:
                async for batch in batches:
                    offset, last = batch.offset, None
                    yield batch
            return
        except HeadwaterError as error:
            if not error._redacted_incarnation:
                raise
            stream = stream.with_incarnation(error._redacted_incarnation)

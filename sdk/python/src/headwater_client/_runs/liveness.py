"""Ends the run of a dead worker. Its readers and the next start do that, so no job has to."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from dataclasses import replace

from .._answers.interrupted import interrupt, stays_silent
from .._errors import STREAM_ENDED, Cancelled, HeadwaterError, ignoring
from .._http.retries import NEVER, is_temporary
from .._results import Batch
from .._scheduler import Signal
from .._stream import AsyncStream
from .format import end_of, follow_across_redactions, read_tail

# Short, because a caller waits for its refusal.
START_PROBE_SECONDS = 0.5
# Longer than the pause between two heartbeats, so the readers of a living run send no probe.
READER_PROBE_SECONDS = 2.5
HAS_CHANGED = ("OFFSET_MISMATCH", "STREAM_CLOSED")


async def has_worker(run: AsyncStream) -> bool:
    """If the run is open, waits until its worker shows life or the run is ended for it."""
    with ignoring(*STREAM_ENDED):
        tail = await read_tail(run, 0)
        if tail.closed:
            return False
        if await _stays_at(run, tail.offset, START_PROBE_SECONDS):
            with ignoring(*HAS_CHANGED):
                await interrupt(run, tail.offset, run._session.single)
        tail = await read_tail(run, 1)
        return not tail.closed or end_of(tail) in ("complete", "error")
    return False


async def follow_while_alive(run: AsyncStream, last: int | None) -> AsyncGenerator[Batch, None]:
    """Like `run.follow`, but a dead worker's run also ends, with `interrupted`."""
    async with aclosing(follow_across_redactions(run, last)) as batches:
        yield (batch := await anext(batches))
        while not batch.closed:
            yield (batch := await _next_or_end(run, batches, batch))


async def _next_or_end(run: AsyncStream, batches: AsyncIterator[Batch], previous: Batch) -> Batch:
    scheduler, changed = run._session.scheduler, Signal()
    reading = scheduler.spawn(_skip_keep_alives(batches))
    watching = scheduler.spawn(_end_of_dead_run(run, previous))
    reading.add_done_callback(changed.notify)
    watching.add_done_callback(changed.notify)
    try:
        await scheduler.until(changed, lambda: reading.done() or watching.done())
        return (reading if reading.done() else watching).result()
    finally:
        watching.cancel()
        # A generator cannot be closed while a task runs it.
        if reading.cancel():
            await asyncio.wait([reading])


async def _skip_keep_alives(batches: AsyncIterator[Batch]) -> Batch:
    while True:
        batch = await anext(batches)
        if batch.closed or batch.messages:
            return batch


async def _end_of_dead_run(run: AsyncStream, previous: Batch) -> Batch:
    """Returns the closing batch once the run has fallen silent after `previous`."""
    while True:
        try:
            is_silent = await _stays_at(run, previous.offset, READER_PROBE_SECONDS)
            if is_silent and await _try_interrupt(run, previous.offset):
                end = {"type": "end", "reason": "interrupted"}
                return replace(previous, messages=[end], closed=True)
        except Cancelled:
            raise
        except Exception:
            # The reader's own request retries or reports a failure, also that of a token function.
            continue


async def _try_interrupt(run: AsyncStream, offset: str) -> bool:
    """Returns false if the worker may live. A reader that may not close ends only its own view."""
    try:
        await interrupt(run, offset, NEVER)
    except HeadwaterError as error:
        return not (error.code in HAS_CHANGED or is_temporary(error))
    return True


async def _stays_at(run: AsyncStream, offset: str, probe_every: float) -> bool:
    async def has_changed() -> bool:
        tail = await read_tail(run, 0)
        return tail.closed or tail.offset != offset

    return await stays_silent(run._session.scheduler, has_changed, probe_every=probe_every)

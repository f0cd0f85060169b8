"""Finds and ends the answers whose writer has died."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import aclosing

from .._bucket import AsyncBucket
from .._errors import STREAM_ENDED, HeadwaterError, ignoring
from .._http.retries import Retries
from .._results import StreamEntry
from .._scheduler import Scheduler
from .._stream import AsyncStream
from .._write.shared_appends import store
from .heartbeat import SUFFIX

SILENCE_SECONDS = 10.0
# The time between two probes of the server. A probe that takes longer counts as an outage.
PROBE_SECONDS = 1.0
MAX_OUTAGES = 10
MAX_CONCURRENT_ENDS = 256
# Marks a thread, its queue and its submitted runs, which stay open without any heartbeat.
THREAD_ATTR = "hw-thread"

Identity = tuple[str, str | None]


async def finish_interrupted(bucket: AsyncBucket, prefix: str, silence: float) -> None:
    if not isinstance(prefix, str):
        raise TypeError("finish_interrupted needs a prefix")
    if not silence >= 0:
        raise ValueError("silence must be 0 or more seconds")
    if spared := await _check(bucket, prefix, silence):
        bucket._session.scheduler.spawn(_check_until_ended(bucket, prefix, silence, spared))


async def _check_until_ended(
    bucket: AsyncBucket, prefix: str, silence: float, left: set[Identity]
) -> None:
    """In a rolling deploy, the old instance is killed after the new one has started."""
    while left:
        await bucket._session.scheduler.sleep(max(silence, PROBE_SECONDS))
        left = await _check(bucket, prefix, silence, only=left)


def _identity(entry: StreamEntry) -> Identity:
    return entry.stream_id, entry.incarnation


async def _check(
    bucket: AsyncBucket, prefix: str, silence: float, only: set[Identity] | None = None
) -> set[Identity]:
    """Ends the silent answers, and returns the other open ones."""
    answers, before = await _survey(bucket, prefix)
    silent = [entry for entry in answers if only is None or _identity(entry) in only]
    spared = set(map(_identity, silent))
    await _watch(bucket, silent, silence)
    if not silent:
        return spared
    _, after = await _survey(bucket, prefix)
    dead = [e for e in silent if after.get(e.stream_id) in (None, before.get(e.stream_id))]

    async def finish(entry: StreamEntry) -> None:
        answer = bucket.stream(entry.stream_id).with_incarnation(entry.incarnation)
        with ignoring("OFFSET_MISMATCH", "STREAM_CLOSED", *STREAM_ENDED):
            await interrupt(answer, entry.offset, bucket._session.single)
            spared.remove(_identity(entry))

    for first in range(0, len(dead), MAX_CONCURRENT_ENDS):
        ends = map(finish, dead[first : first + MAX_CONCURRENT_ENDS])
        for error in await asyncio.gather(*ends, return_exceptions=True):
            if error:
                raise error
    return spared


async def _survey(bucket: AsyncBucket, prefix: str) -> tuple[list[StreamEntry], dict[str, object]]:
    """The started, open answers, and the last heartbeats by the id of their answer."""
    answers, heartbeats = [], {}
    async for entry in bucket.list(prefix=prefix, attrs=True):
        if entry.attrs and entry.attrs.get(THREAD_ATTR) is True:
            continue
        if not entry.closed and int(entry.offset):
            answers.append(entry)
        elif entry.stream_id.endswith(SUFFIX) and entry.attrs:
            heartbeats[entry.stream_id.removesuffix(SUFFIX)] = entry.attrs.get("heartbeat")
    return answers, heartbeats


async def _watch(bucket: AsyncBucket, silent: list[StreamEntry], silence: float) -> None:
    """Waits for `silence` seconds. Removes the answers in which a probe finds a change."""

    async def have_all_changed() -> bool:
        if await _has_changed(bucket, silent[-1]):
            silent.pop()
        return not silent

    if silent:
        await stays_silent(bucket._session.scheduler, have_all_changed, silence)


async def stays_silent(
    scheduler: Scheduler,
    shows_life: Callable[[], Awaitable[bool]],
    silence: float = SILENCE_SECONDS,
    probe_every: float = PROBE_SECONDS,
) -> bool:
    """Returns false as soon as the probe `shows_life` returns true.

    Returns true once the server has been available for `silence` seconds in a row, since no writer
    can show life during an outage.
    """
    left, outages = silence, 0
    while left > 0:
        await scheduler.sleep(min(left, probe_every))
        started_at = time.monotonic()
        if await shows_life():
            return False
        if time.monotonic() - started_at < max(probe_every, PROBE_SECONDS):
            left -= probe_every
        elif (outages := outages + 1) <= MAX_OUTAGES:
            left = silence
        else:
            raise HeadwaterError("the server fails too often to tell which writers live")
    return True


async def _has_changed(bucket: AsyncBucket, entry: StreamEntry) -> bool:
    async with aclosing(bucket.list(prefix=entry.stream_id)) as entries:
        now = await anext(entries, None)
    return not now or (_identity(now), now.offset) != (_identity(entry), entry.offset)


async def interrupt(answer: AsyncStream, offset: str, retries: Retries) -> None:
    end = answer._new_append([{"type": "end", "reason": "interrupted"}])
    # The condition spares each answer that has got a token since it was at `offset`.
    end.closes, end.expect_offset = True, offset
    await store(answer._session, end, retries)

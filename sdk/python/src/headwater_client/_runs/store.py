"""Starts, finds and deletes the runs of threads."""

import asyncio
from collections.abc import AsyncIterable, Callable, Iterable, Mapping
from contextlib import suppress
from typing import NamedTuple

from .._answers.interrupted import THREAD_ATTR
from .._bucket import AsyncBucket
from .._errors import STREAM_ENDED, Conflict, ignoring, log
from .._scheduler import GRACE_SECONDS
from .._stream import AsyncStream
from .format import KEY_SEPARATOR, RUN_PREFIX, THREAD_PREFIX, end_of, is_key, new_key, read_tail
from .liveness import has_worker
from .run import AsyncRun
from .worker import note_end, start_writing

DAY_SECONDS = 86_400
# With less, an open run could expire between two heartbeats.
MIN_TTL_SECONDS = 10
# A thread has to outlive its open run, whose writes do not renew the thread's TTL.
MAX_RUN_SECONDS = 30 * DAY_SECONDS
MAX_CONCURRENT_DELETES = 32


class _Thread(NamedTuple):
    """`offset` is None if the thread does not exist."""

    stream: AsyncStream
    offset: str | None = None
    run_id: str | None = None
    closed: bool = False


class AsyncRunStore:
    """The runs of agents in a bucket. A thread is a conversation, and has at most one open run.

    The store keeps nothing in memory, so any process can read and stop any run.

    ```python
    from headwater_client import AsyncRunStore

    async def events():
        yield {"text": "It is shipped."}

    run = await AsyncRunStore(bucket).start("support-7", events())
    async for item in run.follow():
        if item["type"] == "event":
            print(item["event"]["text"])  # It is shipped.
        else:
            print(item["reason"])  # complete
    ```

    Args:
        bucket: Holds the streams of the threads and their runs.
        ttl_seconds: A run expires when nobody has written or read it for this long. At least 10.
        on_error: Gets the error that has ended a run, and the run's id. That is `ClientClosed` if
            the client or its event loop has ended first. Without this function, the store logs the
            error. Readers do not see it.
    """

    def __init__(
        self,
        bucket: AsyncBucket,
        *,
        ttl_seconds: int = DAY_SECONDS,
        on_error: Callable[[Exception, str], object] | None = None,
    ) -> None:
        if not isinstance(bucket, AsyncBucket):
            raise TypeError("an AsyncRunStore needs a bucket of an AsyncHeadwater")
        if not (isinstance(ttl_seconds, int) and ttl_seconds >= MIN_TTL_SECONDS):
            raise ValueError(f"ttl_seconds must be a whole number of at least {MIN_TTL_SECONDS}")
        self._bucket = bucket
        self._ttl_seconds = ttl_seconds
        self._on_error = on_error or _log_error

    async def start(
        self, thread_id: str, events: AsyncIterable[object] | Iterable[object]
    ) -> AsyncRun:
        """Starts a run, and stores its events in the background.

        If the thread has an open run, the call waits for a sign of that run's worker. After ten
        seconds without one, it ends that run with `interrupted` and starts the new one.

        Args:
            thread_id: Names the conversation.
            events: Values that `append` takes, usually from an asynchronous generator that calls
                the agent. The generator begins only if the thread is free, and a stop cancels it.
                A synchronous one runs on the event loop, and a stop ends it between two events.

        Raises:
            Conflict: With the code `THREAD_BUSY`, if the worker of an open run lives.
        """
        is_one_value = isinstance(events, str | bytes | Mapping)
        if is_one_value or not isinstance(events, AsyncIterable | Iterable):
            kind = type(events).__name__
            raise TypeError(f"a run takes an iterable of events, such as a generator, not a {kind}")
        try:
            run_id, stream = await self._claim(thread_id)
        except BaseException:
            with suppress(Exception):
                await self._bucket._session.runtime.end(events)
            raise
        writing = await start_writing(stream, events, lambda error: self._on_error(error, run_id))
        # The handle has no incarnation, because a redaction would change that.
        return AsyncRun(run_id, self._stream_of(run_id), writing)

    async def newest(self, thread_id: str) -> AsyncRun | None:
        """Finds the thread's newest run. Returns None if it has none, or if that has expired."""
        if run_id := (await self._read_thread(thread_id)).run_id:
            with ignoring(*STREAM_ENDED):
                await read_tail(self._stream_of(run_id), 0)
                return self.get(run_id)
        return None

    def get(self, run_id: str) -> AsyncRun:
        """A handle of the run in the stream `run-ID`, even if that holds bare events.

        Sends no request.
        """
        return AsyncRun(run_id, self._stream_of(run_id))

    async def stop(self, thread_id: str) -> None:
        """Stops the thread's open run, if it has one: see `AsyncRun.stop`."""
        if run_id := (await self._read_thread(thread_id)).run_id:
            await self.get(run_id).stop()

    async def delete(self, thread_id: str) -> None:
        """Deletes the thread and its runs, which cancels an open one. Repeat it after a failure."""
        thread = await self._read_thread(thread_id)
        if thread.run_id:
            newest = self._stream_of(thread.run_id)
            await newest.delete()
            note_end(newest)
        # A concurrent start now fails to claim the thread, or its run is in the listing.
        with ignoring("STREAM_REPLACED"):
            await thread.stream.delete()
        prefix = RUN_PREFIX + thread_id + KEY_SEPARATOR
        names = [entry.stream_id async for entry in self._bucket.list(prefix=prefix)]
        runs = [self._bucket.stream(name) for name in names if is_key(name.removeprefix(prefix))]
        for first in range(0, len(runs), MAX_CONCURRENT_DELETES):
            group = runs[first : first + MAX_CONCURRENT_DELETES]
            await asyncio.gather(*(run.delete() for run in group))

    async def _claim(self, thread_id: str) -> tuple[str, AsyncStream]:
        """Creates a run, and makes it the thread's newest."""
        thread = await self._read_thread(thread_id)
        if thread.run_id and await has_worker(self._stream_of(thread.run_id)):
            raise _busy()
        if thread.closed:
            with ignoring("STREAM_REPLACED"):
                await thread.stream.delete()
            return await self._claim(thread_id)
        key = new_key()
        run_id = thread_id + KEY_SEPARATOR + key
        stream = self._stream_of(run_id).with_incarnation()
        await _create(stream, self._ttl_seconds)
        try:
            # The start precedes the claim, because nothing would end an empty run.
            await stream._unordered.append({"type": "start"})
            if not thread.offset:
                ttl_seconds = self._ttl_seconds + MAX_RUN_SECONDS
                await _create(thread.stream, ttl_seconds, {THREAD_ATTR: True})
            await thread.stream._unordered.append({"run": key}, expect_offset=thread.offset or "-1")
        except BaseException as error:
            # This frees the thread if the claim was stored after all. If it fails, the run expires.
            scheduler = self._bucket._session.scheduler
            deleting = scheduler.spawn(stream.delete())
            if not isinstance(error, Conflict):
                raise
            await scheduler.join(deleting, GRACE_SECONDS)
            raise _busy() from None
        return run_id, stream

    async def _read_thread(self, thread_id: str) -> _Thread:
        name = THREAD_PREFIX + _checked_id(thread_id)
        stream = self._bucket.stream(name).with_incarnation()
        with ignoring(*STREAM_ENDED):
            tail = await read_tail(stream, 2)
            if not tail.messages:
                return _Thread(stream, tail.offset)
            # A stored thread can have the end of an answer, from `finish_interrupted` of 0.7.0.
            match tail.messages[:-1] if end_of(tail) else tail.messages:
                case [*_, {"run": str(key)}] if is_key(key):
                    return _Thread(
                        stream, tail.offset, thread_id + KEY_SEPARATOR + key, tail.closed
                    )
            raise ValueError(f"the stream {name} has messages that are not of an AsyncRunStore")
        return _Thread(stream)

    def _stream_of(self, run_id: str) -> AsyncStream:
        return self._bucket.stream(RUN_PREFIX + _checked_id(run_id))


async def _create(
    stream: AsyncStream, ttl_seconds: int, attrs: Mapping[str, object] | None = None
) -> None:
    # A bucket's retention rule could discard a claim, or the first events of a run.
    await stream.create(attrs=attrs, ttl_seconds=ttl_seconds, inherit_rule=False, if_missing=True)


def _checked_id(name: str) -> str:
    if isinstance(name, str) and name and "/" not in name:
        return name
    raise ValueError("the id of a thread or a run is a str that is not empty and has no slash")


def _busy() -> Conflict:
    return Conflict("the thread has an open run", 409, "THREAD_BUSY")


def _log_error(error: Exception, run_id: str) -> None:
    log.error("the run %s has failed", run_id, exc_info=error)

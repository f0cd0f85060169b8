"""Submits, starts, finds and deletes the runs of threads."""

import asyncio
from collections.abc import AsyncIterable, Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple, NoReturn

from .._answers.interrupted import THREAD_ATTR
from .._bucket import AsyncBucket
from .._errors import STREAM_ENDED, Conflict, HeadwaterError, ignoring, log
from .._messages import JSON, encode
from .._results import StreamEntry
from .._scheduler import GRACE_SECONDS
from .._stream import AsyncStream
from .format import (
    KEY_SEPARATOR,
    QUEUE_PREFIX,
    RUN_PREFIX,
    THREAD_PREFIX,
    end_of,
    is_key,
    is_submitted,
    new_key,
    read_tail,
)
from .liveness import has_worker
from .queue_worker import QueueWorker
from .run import AsyncRun
from .submission import Submission, submitted_key
from .worker import checked_events, note_end, start_writing

DAY_SECONDS = 86_400
# With less, an open run could expire between two heartbeats.
MIN_TTL_SECONDS = 10
# A thread has to outlive its open run, whose writes do not renew the thread's TTL.
MAX_RUN_SECONDS = 30 * DAY_SECONDS
MAX_CONCURRENT_REQUESTS = 32
# A submission is repeated if its thread was created or deleted meanwhile.
MAX_SUBMIT_ATTEMPTS = 10


class _Thread(NamedTuple):
    """`offset` is None if the thread does not exist."""

    stream: AsyncStream
    offset: str | None = None
    run_id: str | None = None
    closed: bool = False


class AsyncRunStore:
    """The runs of agents in a bucket. A thread is a conversation, whose runs execute one at a time.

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
        self._thread_ttl_seconds = ttl_seconds + MAX_RUN_SECONDS
        self._on_error = on_error or _log_error

    async def submit(self, thread_id: str, input: object, *, key: str | None = None) -> AsyncRun:
        """Queues a run for `work`, and returns when its input is stored.

        ```python
        from headwater_client import AsyncRunStore

        run = await AsyncRunStore(bucket).submit("support-8", "Where is it?", key="message-1")
        print(await run.status())  # queued
        ```

        Args:
            thread_id: Names the conversation.
            input: A value that `append` takes. The agent gets it as plain JSON values.
            key: An idempotency key, such as the id of the user's message. A further call with the
                same thread and key returns the same run, until that has expired.

        Raises:
            Conflict: With the code `STREAM_EXISTS`, if the thread has runs of `start`.
        """
        return await self._submit(thread_id, encode([input], JSON)[0], key)

    async def work(
        self,
        agent: Callable[[str, str, Any], AsyncIterable[object] | Iterable[object]],
        *,
        concurrency: int = 1,
    ) -> NoReturn:
        """Executes the submitted runs of the bucket, until the call is cancelled.

        Any number of processes can call it, all with the same agent. If a worker stops or dies,
        another one calls the agent again with the same run.

        Args:
            agent: Gets the thread's id, the run's id and the input, and yields the events. It is
                cancelled if its run is stopped, or if this worker stops or loses the run.
            concurrency: How many threads this worker serves side by side.
        """
        worker = QueueWorker(self._bucket, agent, self._on_error)
        await worker.work(worker.handle, concurrency)

    async def start(
        self, thread_id: str, events: AsyncIterable[object] | Iterable[object]
    ) -> AsyncRun:
        """Starts a run in this process, and stores its events in the background.

        If the thread has an open run, the call waits for a sign of that run's worker. After ten
        seconds without one, it ends that run with `interrupted` and starts the new one.

        Args:
            thread_id: Names the conversation.
            events: Values that `append` takes, usually from an asynchronous generator that calls
                the agent. The generator begins only if the thread is free, and a stop cancels it.
                A synchronous one runs on the event loop, and a stop ends it between two events.

        Raises:
            Conflict: With the code `THREAD_BUSY`, if the worker of an open run lives, and with
                `STREAM_EXISTS` if the thread has runs of `submit`.
        """
        checked_events(events)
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
        run_id = (await self._read_thread(thread_id)).run_id
        return self.get(run_id) if run_id and await self._exists(run_id) else None

    def get(self, run_id: str) -> AsyncRun:
        """A handle of the run in the stream `run-ID`, even if that holds bare events.

        Sends no request.
        """
        return AsyncRun(run_id, self._stream_of(run_id))

    async def stop(self, thread_id: str) -> None:
        """Stops the thread's open run, and all its queued ones: see `AsyncRun.stop`."""
        if not (run_id := (await self._read_thread(thread_id)).run_id):
            return
        if not is_submitted(run_id):
            return await self.get(run_id).stop()
        unfinished = [entry for entry in await self._list_runs(thread_id) if not entry.closed]
        # The run that has begun is the longest. It is stopped last, or the next one would begin.
        unfinished.sort(key=lambda entry: int(entry.offset))
        for entries in unfinished[:-1], unfinished[-1:]:
            await _in_groups(entries, lambda name: self.get(name.removeprefix(RUN_PREFIX)).stop())

    async def delete(self, thread_id: str) -> None:
        """Deletes the thread, its queue and its runs, which cancels them. Repeat a failed call."""
        thread = await self._read_thread(thread_id)
        queue = self._bucket.stream(QUEUE_PREFIX + thread_id)
        is_started = thread.run_id and not is_submitted(thread.run_id)
        if thread.run_id:
            first = self._stream_of(thread.run_id) if is_started else queue
            await first.delete()
            note_end(first)
        # A concurrent start now fails to claim the thread, or its run is in the listing.
        with ignoring("STREAM_REPLACED"):
            await thread.stream.delete()
        if not is_started:
            # A queue can be new, or outlast its thread. A key for `start` has no scope for it.
            with ignoring("FORBIDDEN"):
                await queue.delete()
        runs = await self._list_runs(thread_id)
        await _in_groups(runs, lambda name: self._bucket.stream(name).delete())

    async def _submit(self, thread_id: str, input: bytes, idempotency_key: str | None) -> AsyncRun:
        key = submitted_key(idempotency_key)
        run = self.get(_checked_id(thread_id) + KEY_SEPARATOR + key)
        queue = self._bucket.stream(QUEUE_PREFIX + thread_id)
        submission = Submission(
            key, input, run._stream, queue, self._ttl_seconds, self._thread_ttl_seconds
        )
        attempts = 0
        while True:
            thread = await self._read_thread(thread_id)
            if thread.run_id and not is_submitted(thread.run_id):
                raise _used_by("start")
            try:
                await submission.store(thread.stream, is_first=not thread.run_id)
                return run
            except HeadwaterError as error:
                if error.code not in ("OFFSET_MISMATCH", "STREAM_CLOSED", *STREAM_ENDED):
                    raise
                # An earlier call, or an attempt whose response was lost, may have stored the run.
                if await self._exists(run.id):
                    return run
                if (attempts := attempts + 1) == MAX_SUBMIT_ATTEMPTS:
                    raise

    async def _list_runs(self, thread_id: str) -> list[StreamEntry]:
        prefix = RUN_PREFIX + thread_id + KEY_SEPARATOR
        entries = self._bucket.list(prefix=prefix)
        return [entry async for entry in entries if is_key(entry.stream_id.removeprefix(prefix))]

    async def _exists(self, run_id: str) -> bool:
        with ignoring(*STREAM_ENDED):
            await read_tail(self._stream_of(run_id), 0)
            return True
        return False

    async def _claim(self, thread_id: str) -> tuple[str, AsyncStream]:
        """Creates a run, and makes it the thread's newest."""
        thread = await self._read_thread(thread_id)
        if thread.run_id and is_submitted(thread.run_id):
            raise _used_by("submit")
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
                await _create(thread.stream, self._thread_ttl_seconds, {THREAD_ATTR: True})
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


async def _in_groups(entries: list[StreamEntry], request: Callable[[str], Awaitable[None]]) -> None:
    for first in range(0, len(entries), MAX_CONCURRENT_REQUESTS):
        group = entries[first : first + MAX_CONCURRENT_REQUESTS]
        await asyncio.gather(*(request(entry.stream_id) for entry in group))


def _checked_id(name: str) -> str:
    if isinstance(name, str) and name and "/" not in name:
        return name
    raise ValueError("the id of a thread or a run is a str that is not empty and has no slash")


def _used_by(method: str) -> Conflict:
    detail = f"the thread has runs of {method}: use that method, or delete the thread first"
    return Conflict(detail, 409, "STREAM_EXISTS")


def _busy() -> Conflict:
    return Conflict("the thread has an open run", 409, "THREAD_BUSY")


def _log_error(error: Exception, run_id: str) -> None:
    log.error("the run %s has failed", run_id, exc_info=error)

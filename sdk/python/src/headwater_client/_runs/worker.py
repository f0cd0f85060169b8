"""Writes the events of a run that has claimed its thread."""

import asyncio
from collections.abc import AsyncIterable, Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any

from .._answers.answer import Answer, make_drainable
from .._answers.heartbeat import RUN_HEARTBEAT, RunHeartbeat
from .._errors import STREAM_ENDED, ClientClosed, HeadwaterError, log
from .._messages import JSON, encode, to_json
from .._session import Session
from .._stream import AsyncStream

# Leaves a second of the two in which a stop has to reach a silent tool.
STOP_CHECK_SECONDS = 0.5
UNFINISHED = (
    "the client or its event loop has ended before the run:"
    " await run.wait() or drain_answers(bucket) first"
)


def checked_events(events: object) -> AsyncIterable[Any] | Iterable[Any]:
    is_one_value = isinstance(events, str | bytes | Mapping)
    if is_one_value or not isinstance(events, AsyncIterable | Iterable):
        kind = type(events).__name__
        raise TypeError(f"a run takes an iterable of events, such as a generator, not a {kind}")
    return events


async def report(
    session: Session, on_error: Callable[[Exception], object], error: Exception
) -> None:
    try:
        await session.runtime.call(on_error, error)
    except Exception:
        log.exception("the on_error of a run has failed")


async def start_writing(
    run: AsyncStream,
    events: AsyncIterable[Any] | Iterable[Any],
    on_error: Callable[[Exception], object],
) -> asyncio.Task[None]:
    worker = _Worker(run, events)
    task = run._session.scheduler.spawn(worker.work(on_error))
    workers = run._session.part(_Workers).by_path
    workers[run._address.path] = worker
    task.add_done_callback(lambda _: workers.pop(run._address.path))
    make_drainable(run, lambda: worker.stop("interrupted"), task)
    # A task that is cancelled before its first step could not report that.
    await asyncio.sleep(0)
    return task


def note_end(run: AsyncStream) -> None:
    """The client has ended the run, or read its end. A worker notices that only a little later."""
    with suppress(ClientClosed):
        if worker := run._session.part(_Workers).by_path.get(run._address.path):
            worker._is_ending = True


class _Workers:
    """The workers of the runs that a client is writing."""

    def __init__(self, _: Session) -> None:
        self.by_path: dict[str, _Worker] = {}


class EventWriter(Answer):
    """Writes an answer whose tokens are any JSON values."""

    def _encode(self, event: object) -> bytes:
        self._token_count += 1
        (value,) = encode([event], JSON)
        return b'{"type":"event","event":%b}' % value


class _Worker(EventWriter):
    _heartbeat_type = RunHeartbeat

    async def work(self, on_error: Callable[[Exception], object]) -> None:
        """Reports what has ended the run before its time, unless that was a stop or a deletion."""
        failure: Exception | None = None
        try:
            await self.write()
        except (ClientClosed, asyncio.CancelledError):
            failure = self._failure_at_shutdown()
            raise
        except Exception as error:
            failure = error
            if not await self._end_with_error():
                failure = None
        finally:
            if failure:
                await report(self._session, on_error, failure)

    def _failure_at_shutdown(self) -> Exception | None:
        if isinstance(self._model_error, Exception):
            return self._model_error
        # A reader can get the end, and close the client, before the worker has its response.
        return None if self._is_ending else ClientClosed(UNFINISHED)

    async def _end_with_error(self) -> bool:
        """The run is still open if the server has refused an event. Returns whether it exists."""
        try:
            await self._stream._close_with([{"type": "end", "reason": "error"}], self._retries)
        except HeadwaterError as error:
            return error.code not in STREAM_ENDED
        return True

    async def _begin(self) -> None:
        # The tools of an asynchronous agent can block the event loop too.
        self._heartbeat.start(may_block=True)

    async def _watch(self) -> None:
        """Queues heartbeats like events, so runs share requests. Raises if one is refused."""
        while True:
            count = self._token_count
            await self._scheduler.sleep(STOP_CHECK_SECONDS)
            if count == self._token_count:
                await self._outbox.put(to_json(RUN_HEARTBEAT))
            await self._outbox.flush()

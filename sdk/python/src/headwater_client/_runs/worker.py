"""Writes the events of a run that has claimed its thread."""

import asyncio
from collections.abc import AsyncIterable, Callable, Iterable
from typing import Any

from .._answers.answer import Answer, make_drainable
from .._answers.heartbeat import RUN_HEARTBEAT, RunHeartbeat
from .._errors import STREAM_ENDED, ClientClosed, HeadwaterError, log
from .._messages import to_json
from .._stream import AsyncStream

# Leaves a second of the two in which a stop has to reach a silent tool.
STOP_CHECK_SECONDS = 0.5


def start_writing(
    run: AsyncStream,
    events: AsyncIterable[Any] | Iterable[Any],
    on_error: Callable[[Exception], object],
) -> asyncio.Task[None]:
    worker = _Worker(run, events)
    task = run._session.scheduler.spawn(worker.work(on_error))
    make_drainable(run, lambda: worker.stop("interrupted"), task)
    return task


class _Worker(Answer):
    _heartbeat_type = RunHeartbeat

    async def work(self, on_error: Callable[[Exception], object]) -> None:
        """Reports the error of the agent or of the stream, unless the run was deleted."""
        try:
            await self.write()
        except ClientClosed:
            pass
        except Exception as error:
            if await self._end_with_error():
                try:
                    await self._session.runtime.call(on_error, error)
                except Exception:
                    log.exception("the on_error of a run has failed")

    async def _end_with_error(self) -> bool:
        """The run is still open if the server has refused an event. Returns whether it exists."""
        try:
            await self._stream.close({"type": "end", "reason": "error"})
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

    def _encode(self, event: object) -> bytes:
        self._token_count += 1
        return b'{"type":"event","event":%b}' % to_json(event)

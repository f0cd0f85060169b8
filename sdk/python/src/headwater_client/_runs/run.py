"""Reads and stops one run."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any, Literal

from .._answers.answer import stop
from .._errors import STREAM_ENDED, HeadwaterError, ignoring
from .._results import Batch, Link
from .._stream import AsyncStream
from .format import (
    EndReason,
    RunEnd,
    RunEvent,
    end_of,
    follow_across_redactions,
    is_bare,
    read_tail,
    reason_of,
)
from .liveness import follow_while_alive
from .worker import note_end


class AsyncRun:
    """One turn of an agent, from an `AsyncRunStore`.

    Reading a run that has expired or was deleted raises `STREAM_NOT_FOUND`.

    Attributes:
        id: Identifies the run in its bucket: see `AsyncRunStore.get`.
    """

    def __init__(
        self, run_id: str, stream: AsyncStream, writing: asyncio.Task[None] | None = None
    ) -> None:
        self.id = run_id
        self._stream = stream
        self._writing = writing

    async def follow(self) -> AsyncGenerator[RunEvent | RunEnd, None]:
        """Yields all events from the first one on, waits for new ones, and then yields the end.

        If the worker has died, that end is `interrupted`. Leaving the loop does not stop the run.
        """
        async with aclosing(self._batches()) as batches:
            async for batch in batches:
                messages = batch.messages[:-1] if end_of(batch) else batch.messages
                for event in self._events_of(messages):
                    yield RunEvent(type="event", event=event)
                if batch.closed:
                    note_end(self._stream)
                    yield RunEnd(type="end", reason=reason_of(batch, self.id))

    async def wait(self) -> EndReason:
        """Waits until the run has ended, and returns why. A cancellation does not stop the run.

        For a result of `AsyncRunStore.start`, it also waits up to two seconds for the `finally` of
        a stopped agent.
        """
        if self._writing:
            await self._stream._session.scheduler.join(self._writing)
        (closing,) = [batch async for batch in self._batches(last=1) if batch.closed]
        note_end(self._stream)
        return reason_of(closing, self.id)

    async def status(self) -> EndReason | Literal["open"]:
        """Returns why the run has ended, or `open`. It does not check whether the worker lives."""
        tail = await read_tail(self._stream, 1)
        return reason_of(tail, self.id) if tail.closed else "open"

    async def stop(self) -> None:
        """Ends the run if it is open. Its worker cancels the agent within two seconds."""
        with ignoring(*STREAM_ENDED):
            try:
                await stop(self._stream)
            except HeadwaterError as error:
                if error.code != "BUCKET_BYTES_LIMIT" or is_bare(self.id):
                    raise
                # A run that is closed without an end counts as stopped.
                await self._stream._unordered.close()
        note_end(self._stream)

    async def link(self, expires_in_seconds: int = 900) -> Link:
        """Has the server sign a link. A client with the link's `token` can read only this run."""
        return await self._stream.link(expires_in_seconds)

    def _batches(self, last: int | None = None) -> AsyncGenerator[Batch, None]:
        if is_bare(self.id):
            return follow_across_redactions(self._stream, last)
        return follow_while_alive(self._stream, last)

    def _events_of(self, messages: list[Any]) -> list[Any]:
        if is_bare(self.id):
            return messages
        objects = (each for each in messages if isinstance(each, dict))
        return [each.get("event") for each in objects if each.get("type") == "event"]

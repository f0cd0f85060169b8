"""Reads and stops one run."""

import asyncio
from collections.abc import AsyncGenerator, Iterator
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
    RunResumed,
    end_of,
    follow_across_redactions,
    is_bare,
    is_submitted,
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

    async def follow(self) -> AsyncGenerator[RunEvent | RunResumed | RunEnd, None]:
        """Yields all events from the first one on, waits for new ones, and then yields the end.

        If the worker dies, a submitted run goes on after the item `resumed`, and a started one ends
        as `interrupted`. Leaving the loop does not stop the run.
        """
        async with aclosing(self._batches()) as batches:
            async for batch in batches:
                messages = batch.messages[:-1] if end_of(batch) else batch.messages
                for item in self._items_of(messages):
                    yield item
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

    async def status(self) -> EndReason | Literal["queued", "open"]:
        """Returns why the run has ended, `queued` if no worker has begun it, or else `open`.

        It does not check whether the worker lives.
        """
        tail = await read_tail(self._stream, 1)
        if tail.closed:
            return reason_of(tail, self.id)
        match tail.messages:
            case [*_, {"type": "queued"}] if is_submitted(self.id):
                return "queued"
        return "open"

    async def stop(self) -> None:
        """Ends the run if it is queued or open. Its worker cancels the agent within two seconds."""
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
        if is_bare(self.id) or is_submitted(self.id):
            return follow_across_redactions(self._stream, last)
        return follow_while_alive(self._stream, last)

    def _items_of(self, messages: list[Any]) -> Iterator[RunEvent | RunResumed]:
        if is_bare(self.id):
            yield from (RunEvent(type="event", event=each) for each in messages)
            return
        for message in messages:
            kind = isinstance(message, dict) and message.get("type")
            if kind == "event":
                yield RunEvent(type="event", event=message.get("event"))
            elif kind == "resumed":
                yield RunResumed(type="resumed")

"""The snapshot of an answer that has ended, in the format of `ai/answer-snapshot.ts`."""

import asyncio
import json
import logging
from contextlib import aclosing
from typing import NamedTuple

from .._errors import STREAM_ENDED, HeadwaterError, ignoring
from .._messages import to_json
from .._stream import AsyncStream
from .changes import Json
from .chunks import part_key

# A snapshot has to save this much, and a third of the stream.
MIN_SAVED_BYTES = 16 << 10
PUBLISH_SECONDS = 30.0
# Tells this snapshot from one of the application.
PREFIX = b'{"chatEvents":'
DELTAS = {"text-delta": "delta", "reasoning-delta": "delta", "tool-input-delta": "inputTextDelta"}


class Events(NamedTuple):
    events: list[Json]
    incarnation: str | None = None


async def load_events(answer: AsyncStream, bootstrap: bool = True) -> Events:
    """The events of an answer, from its snapshot if it has one."""
    events: list[Json] = []
    async with aclosing(answer.read(bootstrap=bootstrap)) as batches:
        async for batch in batches:
            if batch.snapshot is not None:
                if not batch.snapshot.startswith(PREFIX):
                    return await load_events(answer, bootstrap=False)
                events = json.loads(batch.snapshot)["chatEvents"]
            events += batch.messages
    return Events(events, batch.incarnation)


async def publish_snapshot(answer: AsyncStream) -> None:
    """A failure is only a warning, because the answer loads even without a snapshot."""
    try:
        with ignoring("SNAPSHOT_CONFLICT", *STREAM_ENDED):
            await asyncio.wait_for(_publish(answer), PUBLISH_SECONDS)
    except (HeadwaterError, asyncio.TimeoutError) as error:
        message = "an answer got no snapshot, so its chat opens slowly: %r"
        logging.getLogger("headwater_client.ai").warning(message, error)


async def _publish(answer: AsyncStream) -> None:
    compacted = _CompactedEvents()
    async for batch in answer.read():
        for event in batch.messages:
            compacted.add(event)
        if batch.closed:
            snapshot = to_json({"chatEvents": compacted.finish()})
            size = int(batch.offset)
            if size - len(snapshot) >= max(MIN_SAVED_BYTES, size / 3):
                # A redaction since the read makes the server refuse the snapshot.
                pinned = answer.with_incarnation(batch.incarnation)
                await pinned.publish_snapshot(batch.offset, snapshot)


class _CompactedEvents:
    """The events of an answer, without the chunks that its message does not need."""

    def __init__(self) -> None:
        self._events: list[Json] = []
        # Both have indexes of `_events`.
        self._last_of_part: dict[str | None, int] = {}
        self._deltas: dict[int, list[str]] = {}

    def add(self, event: Json) -> None:
        if event["type"] == "chunk":
            self._add_chunk(event["chunk"])
        elif event["type"] != "heartbeat":
            self._events.append(event)

    def finish(self) -> list[Json]:
        for index, deltas in self._deltas.items():
            chunk = self._events[index]["chunk"]
            chunk[DELTAS[chunk["type"]]] = "".join(deltas)
        return self._events

    def _add_chunk(self, chunk: Json) -> None:
        kind = chunk["type"]
        if chunk.get("transient"):
            return
        if kind == "reset-step":
            self._last_of_part.clear()
        index = self._place_of(chunk)
        if kind in DELTAS:
            self._deltas.setdefault(index, []).append(chunk.get(DELTAS[kind], ""))
            self._events[index]["chunk"] |= chunk
        else:
            self._events[index]["chunk"] = chunk

    def _place_of(self, chunk: Json) -> int:
        """The index of the event that the chunk replaces or continues, or of a new one."""
        kind = chunk["type"]
        key = part_key(chunk)
        index = self._last_of_part.get(key)
        merges = kind in DELTAS or kind == "tool-output-available" or kind.startswith("data-")
        if key and merges and index is not None and self._events[index]["chunk"]["type"] == kind:
            return index
        self._last_of_part[key] = len(self._events)
        self._events.append({"type": "chunk", "chunk": chunk})
        return self._last_of_part[key]

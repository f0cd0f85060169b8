"""The server half of `HeadwaterChatTransport`, for pages that use the AI SDK's `useChat`."""

import asyncio
import json
import logging
import random
import re
import secrets
from collections.abc import AsyncIterable, AsyncIterator, Coroutine, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import Any

from ._ai.changes import Json, is_change, without
from ._ai.events import (
    StoredChat,
    continued_message,
    request_key,
    to_stored_chat,
    with_last_state,
)
from ._ai.log import Announced, ChatLog, changes_after, now_ms
from ._ai.masks import with_masks
from ._ai.repair import repair_messages
from ._ai.snapshot import MIN_SAVED_BYTES, Events, load_events, publish_snapshot
from ._ai.turn import Turn, to_turn, versions_of
from ._ai.writer import THROTTLE_SECONDS, ChunkWriter
from ._answers.answer import make_drainable
from ._bucket import AsyncBucket
from ._errors import STREAM_ENDED, Conflict, HeadwaterError, ignoring
from ._http.retries import LIVE, NEVER
from ._pin import repeat_if_redacted
from ._results import Batch
from ._runtime import begin_closing, stop_copying
from ._stream import AsyncStream
from ._write.shared_appends import store

__all__ = ["AsyncChatStore", "repair_messages"]

CHAT_ID = r"[A-Za-z0-9_-]{1,64}"
ANSWER_ID = r"[0-9a-f]{24}"
REQUEST_KEY = r"(?s).{1,300}"
ENDED = ("STREAM_CLOSED", *STREAM_ENDED)
FULL = ("BUCKET_BYTES_LIMIT", "BUCKET_STREAM_LIMIT", "MEMORY_FULL", "STREAM_LIMIT")
HEARTBEAT_SECONDS = 1.0
# Pages mark the state only of answers with a version.
VERSION = 2
# How often a request reads the chat again after another request has written to it.
MAX_ATTEMPTS = 8
# Each load of a chat gets all changes since its last answer.
MAX_CHANGES = 10_000
# Serverless platforms limit a response. A page reads a longer beginning from Headwater.
MAX_START_LENGTH = 2_000_000


class AsyncChatStore:
    """Chats in a bucket. The client needs an API key that may read, create, append and delete.

    With the action `publish`, it also makes snapshots of answers.
    Check that the user may use a chat before each call. A malformed id raises `ValueError`.

    ```python
    from headwater_client.ai import AsyncChatStore


    async def model():
        yield {"type": "text-start", "id": "0"}
        yield {"type": "text-delta", "id": "0", "delta": "Hello"}
        yield {"type": "text-end", "id": "0"}


    chats = AsyncChatStore(bucket)
    question = {"id": "1", "role": "user", "parts": [{"type": "text", "text": "Hi"}]}
    response_body = await chats.respond("support-7", [question], model())
    ```

    Args:
        bucket: It has to exist before the first question.
        ttl_seconds: Deletes a chat that is not used for so long.
        throttle_seconds: Stores one preliminary output of a tool call in this time. 0 stores each.
        throttle_data: Does the same to data parts with an `id`, so that `onData` misses some.
    """

    def __init__(
        self,
        bucket: AsyncBucket,
        *,
        ttl_seconds: int | None = None,
        throttle_seconds: float = THROTTLE_SECONDS,
        throttle_data: bool = False,
    ) -> None:
        if not throttle_seconds >= 0:
            raise ValueError("throttle_seconds must be 0 or more")
        self._bucket = bucket
        self._throttle_seconds = throttle_seconds
        self._throttle_data = throttle_data
        self._ttl_seconds = ttl_seconds
        self._tasks: set[asyncio.Task[None]] = set()

    async def respond(
        self, chat_id: str, messages: Sequence[Json], chunks: AsyncIterable[Json]
    ) -> Json:
        """The response to the transport's POST. It stops an earlier answer of the chat.

        `chunks` are those of the AI SDK's UI message stream. They are written in the background.
        They are not read if another tab has sent the results of the same tool calls.
        Raises `Conflict` if `messages` would drop a turn that their page has not seen.
        If the conversation is larger than the server's `--max-append-size`, it closes `chunks`,
        and raises `HeadwaterError` with the status 413.
        """
        request = request_key(messages)
        continued = continued_message(messages)
        last_id = messages[-1].get("id") if messages else None
        was_new: bool | None = None
        async for log in self._attempts(chat_id):
            stored = await self._load(chat_id, log)
            if was_new is None:
                was_new = all(message.get("id") != last_id for message in stored.messages)
            announced = log.announcement_of(request)
            # Each tab runs the tools of the page and sends their results. The first one counts.
            shared = log.answer_to(request) if continued else None
            if shared and not (shared == log.answer and _may_continue_again(stored, announced)):
                link = await _address(self._answer(chat_id, shared), "-1")
                return {"answer": {**link, "id": shared, "closed": False, "isShared": True}}
            turn = _turn_of(messages, log, stored, announced, was_new)
            if turn and log.answer and stored.has_answer and not stored.state:
                await _stop(self._answer(chat_id, log.answer))
                stored = await self._load(chat_id, log)
                turn = _turn_of(messages, log, stored, announced, was_new)
            if not turn:
                raise Conflict("The chat has changed on another device.", 409, "OFFSET_MISMATCH")
            entries = _with_indexes(turn.messages, stored.asked)
            try:
                added = await self._add_turn(chat_id, log, turn, request)
            except HeadwaterError as error:
                if error.status == 413:
                    await _close(chunks)
                    error.args = (f"The chat is too large. {error}",)
                raise
            if added:
                address = added
                break
        answer = self._answer(chat_id, address["id"]).with_incarnation()
        continued_id = continued.get("id") if continued else None
        events = answer.writer(retry_for=float("inf"))
        writer = ChunkWriter(events, self._throttle_seconds, self._throttle_data)
        model = asyncio.create_task(_copy(chunks, writer, address["id"], continued_id))
        make_drainable(answer, model.cancel, self._spawn(_write(answer, writer, model)))
        self._spawn(self._delete_obsolete(chat_id, log))
        previous = {"previous": log.answer, "previousIncarnation": stored.incarnation}
        return {"answer": {**address, "start": {**previous, "messages": entries}}}

    async def locate(self, chat_id: str, query: Mapping[str, str]) -> Json:
        """The response to the transport's GET. `chat_id` is its query parameter `id`."""
        # The POST cannot say which state it builds on: the application passes on only its messages.
        announced = "answer" not in query and query.get("announce")
        known = _checked(ANSWER_ID, query["known"]) if "known" in query else None
        if pending := query.get("pending"):
            await self._announce_pending(chat_id, _checked(REQUEST_KEY, pending))
        async for log in self._attempts(chat_id):
            answer_id = query.get("answer") or log.answer
            answer = await self._find(chat_id, answer_id) if answer_id else None
            if not (answer or query.get("answer")) and await self._is_replaced(chat_id, log.answer):
                continue
            if not announced or log.offset == "-1":
                break
            record: Json = {"answer": answer_id, "announced": _checked(REQUEST_KEY, announced)}
            record["atMs"] = now_ms()
            if answer and not answer["closed"]:
                record["running"] = True
            if redactions := log.count_redactions(answer["incarnation"] if answer else None):
                record["redactions"] = redactions
            if first := query.get("first"):
                record["first"] = _checked(REQUEST_KEY, first)
            if await log.append(record):
                break
        if answer and known and known != answer["id"] and not answer.get("hasSnapshot"):
            answer["start"] = await self._start_after(chat_id, known, answer["id"])
        chat = await _address(self._chat(chat_id), log.offset)
        return {
            "chat": {**chat, "incarnation": log.incarnation},
            "answer": answer,
            "hasChanges": bool(log.changes),
        }

    async def save(self, chat_id: str, changes: object) -> None:
        """Handles the transport's PATCH, whose JSON body has what a page has changed."""
        if not (isinstance(changes, list) and all(map(is_change, changes))):
            raise ValueError("the body is not a list of changes")
        async for log in self._attempts(chat_id):
            if len(log.changes) + len(changes) > MAX_CHANGES:
                raise ValueError(f"a chat takes {MAX_CHANGES} changes between two answers")
            if log.answer:
                while_running = _without_continued_parts(changes, log.turns[-1].get("request", ""))
                if await _add_changes(self._answer(chat_id, log.answer), while_running):
                    return
            await self._create_chat(log)
            if await log.append({"answer": log.answer, "changes": changes}):
                return

    async def load(self, chat_id: str) -> list[Json]:
        """The conversation so far. It is empty for an unknown chat."""
        async for log in self._attempts(chat_id):
            stored = await self._load(chat_id, log)
            if stored.has_answer or not await self._is_replaced(chat_id, log.answer):
                break
        return stored.messages

    async def history(self, chat_id: str) -> list[list[Json]]:
        """The versions of the conversation that are still stored, oldest first.

        They have each message that an edit, a regeneration or a removal has taken out of `load`.
        """
        chat = self._chat(chat_id)
        async for _log in self._attempts(chat_id):
            log = ChatLog(chat, (await _read_all(chat)).events)
            versions = []
            for answer_id in dict.fromkeys([None, *(turn["answer"] for turn in log.turns)]):
                events, _ = await self._events(chat_id, answer_id)
                is_obsolete = answer_id and not events and answer_id != log.answer
                if not is_obsolete:
                    stored = to_stored_chat(events, changes_after(answer_id, log.records))
                    versions += versions_of(stored.original, stored.changes)
            if stored.has_answer or not await self._is_replaced(chat_id, log.answer):
                break
        return versions

    async def stop(self, chat_id: str, query: Mapping[str, str] | None = None) -> None:
        """Handles the transport's DELETE. Without its `query`, it stops the running answer."""
        query = query or {}
        answer_id = query.get("answer")
        if answer_id is None:
            answer_id = (await ChatLog.read(self._chat(chat_id))).answer
        if answer_id is None:
            return
        answer = self._answer(chat_id, answer_id)
        if "silentAt" in query:
            await _interrupt(answer, _checked(r"[0-9]{20}", query["silentAt"]))
        else:
            await _stop(answer)

    async def delete(self, chat_id: str) -> None:
        """Deletes a chat with its history."""
        await self._chat(chat_id).delete()
        async for entry in self._bucket.list(prefix=f"answer-{chat_id}."):
            await self._bucket.stream(entry.stream_id).delete()

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        async def logged() -> None:
            try:
                await work
            except Exception:
                logging.getLogger(__name__).exception("an answer has failed")

        task = asyncio.create_task(logged())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _attempts(self, chat_id: str) -> AsyncIterator[ChatLog]:
        """Yields the newest records until the caller leaves its loop."""
        for attempt in range(MAX_ATTEMPTS):
            await asyncio.sleep(attempt * random.uniform(0.02, 0.05))
            yield await ChatLog.read(self._chat(chat_id))
        raise HeadwaterError(f"the chat {chat_id} has too many writers at once")

    async def _load(self, chat_id: str, log: ChatLog) -> StoredChat:
        events, incarnation = await self._events(chat_id, log.answer)
        stored = to_stored_chat(events, log.changes)
        stored.incarnation = incarnation
        return stored

    async def _events(self, chat_id: str, answer_id: str | None) -> Events:
        return await _read_all(self._answer(chat_id, answer_id)) if answer_id else Events([])

    async def _start_after(self, chat_id: str, previous: str, answer_id: str) -> Json | None:
        """Spares a page that has the answer `previous` the download of the earlier turns."""
        earlier = await _first_batch(self._answer(chat_id, previous))
        batch = await _first_batch(self._answer(chat_id, answer_id)) if earlier else None
        if not (earlier and batch and batch.messages[0].get("version") == VERSION):
            return None
        first, *events = batch.messages
        known = with_last_state(earlier.messages[0].get("messages", []), "complete")
        entries = _with_indexes(first["messages"], known)
        start = {
            "previous": previous,
            "previousIncarnation": earlier.incarnation,
            "messages": entries,
            "events": events,
            "offset": batch.offset,
        }
        return start if len(json.dumps(start)) <= MAX_START_LENGTH else None

    async def _is_replaced(self, chat_id: str, missing: str | None) -> bool:
        """Tells an answer that later turns have deleted from one that has expired."""
        return missing is not None and (await ChatLog.read(self._chat(chat_id))).answer != missing

    async def _add_turn(self, chat_id: str, log: ChatLog, turn: Turn, request: str) -> Json | None:
        """Returns None if the chat has a newer record.

        The answer of a refused turn is deleted, because it could keep the bucket full. After other
        failures, the chat may have the turn.
        """
        answer_id = secrets.token_hex(12)
        try:
            address = await self._begin(chat_id, answer_id, turn)
            # A new chat comes last, so that a refusal leaves no stream.
            await self._create_chat(log)
            if await log.append({"answer": answer_id, "request": request, "hides": turn.hides}):
                return address
        except HeadwaterError as error:
            if error.code in FULL or error.status == 413:
                with suppress(HeadwaterError):
                    await self._answer(chat_id, answer_id).delete()
            raise
        await self._answer(chat_id, answer_id).delete()
        return None

    async def _begin(self, chat_id: str, answer_id: str, turn: Turn) -> Json:
        answer = self._answer(chat_id, answer_id)
        await self._create(answer)
        start = await answer._unordered.append(
            {"type": "start", "messages": turn.messages, "version": VERSION}
        )
        if turn.changes:
            await answer._unordered.append({"type": "changes", "changes": turn.changes})
        address = await _address(answer, start.offset)
        return {**address, "id": answer_id, "incarnation": start.incarnation, "closed": False}

    async def _announce_pending(self, chat_id: str, announced: str) -> None:
        """Records the first POST of a new chat, which the page's next one may overtake.

        The GET before that POST has created no stream, so that a refused question leaves nothing.
        """
        log = await ChatLog.read(self._chat(chat_id))
        if log.offset == "-1":
            await self._create_chat(log)
            await log.append({"answer": None, "announced": announced, "atMs": now_ms()})

    async def _create_chat(self, log: ChatLog) -> None:
        if log.offset == "-1":
            await self._create(log.stream)

    async def _create(self, stream: AsyncStream) -> None:
        with ignoring("STREAM_EXISTS"):
            await stream.create(ttl_seconds=self._ttl_seconds, inherit_rule=False)

    async def _delete_obsolete(self, chat_id: str, before: ChatLog) -> None:
        """Deletes an answer whose text the next one has. The previous one stays for its readers."""
        if len(before.turns) >= 2 and before.turns[-1].get("hides") is False:
            await self._answer(chat_id, before.turns[-2]["answer"]).delete()

    async def _find(self, chat_id: str, answer_id: str) -> Json | None:
        answer = self._answer(chat_id, answer_id)
        try:
            head = await answer.head()
        except HeadwaterError as error:
            if error.status != 404:
                raise
            return None
        address = {**await _address(answer, "-1"), "id": answer_id, "closed": head.closed}
        address["incarnation"] = head.incarnation
        if head.closed and head.snapshot_offset == head.offset:
            address["hasSnapshot"] = True
        return address

    def _chat(self, chat_id: str) -> AsyncStream:
        return self._bucket.stream(f"chat-{_checked(CHAT_ID, chat_id)}")

    def _answer(self, chat_id: str, answer_id: str) -> AsyncStream:
        name = f"{_checked(CHAT_ID, chat_id)}.{_checked(ANSWER_ID, answer_id)}"
        return self._bucket.stream(f"answer-{name}")


async def _write(answer: AsyncStream, writer: ChunkWriter, model: asyncio.Task[None]) -> None:
    """A cancellation of `model` ends the answer as `interrupted`."""
    releasing = asyncio.create_task(writer.release_periodically())
    try:
        with ignoring(*ENDED):
            # A heartbeat shows readers that the writer lives, and the writer that it was stopped.
            while not (await asyncio.wait([model], timeout=HEARTBEAT_SECONDS))[0]:
                await writer.heartbeat()
            await writer.flush()
            error = not model.cancelled() and model.exception()
            reason = "interrupted" if model.cancelled() else "error" if error else "complete"
            await answer._close_with([{"type": "end", "reason": reason}], LIVE)
            if error:
                raise error
    finally:
        releasing.cancel()
        stop_copying(model)
        with suppress(Exception, asyncio.CancelledError):
            await model
        if writer.savable_bytes >= MIN_SAVED_BYTES:
            await publish_snapshot(answer)


async def _copy(
    chunks: AsyncIterable[Json], writer: ChunkWriter, answer_id: str, continued_id: str | None
) -> None:
    # Without an id from the server, each tab would give the message another one.
    is_first = True
    try:
        async for chunk in chunks:
            if is_first:
                is_first = False
                start = chunk if chunk["type"] == "start" else {"type": "start"}
                message_id = continued_id or start.get("messageId") or answer_id
                await writer.append({**start, "messageId": message_id})
                if start is chunk:
                    continue
            await writer.append(chunk)
    finally:
        begin_closing()
        await _close(chunks)


async def _close(chunks: AsyncIterable[Json]) -> None:
    if close := getattr(chunks, "aclose", None):
        await close()


async def _add_changes(answer: AsyncStream, changes: list[Json]) -> bool:
    """A running answer takes the changes, so that the pages which follow it get them."""
    with ignoring(*ENDED):
        await answer._unordered.append({"type": "changes", "changes": changes})
        return True
    # The answer has the messages, so its TTL has to be renewed with that of the chat.
    with ignoring(*STREAM_ENDED):
        async for _ in answer.read("now"):
            pass
    return False


async def _stop(answer: AsyncStream) -> None:
    with ignoring(*ENDED):
        await answer._unordered.close({"type": "end", "reason": "stopped"})


async def _interrupt(answer: AsyncStream, offset: str) -> None:
    """Not retried: after an outage, a living writer must get the first chance."""
    append = answer._new_append([{"type": "end", "reason": "interrupted"}])
    append.closes, append.expect_offset = True, offset
    try:
        with ignoring("OFFSET_MISMATCH", *ENDED):
            await store(answer._session, append, NEVER)
            await publish_snapshot(answer)
    except HeadwaterError as error:
        if error.status:
            raise


async def _address(stream: AsyncStream, offset: str) -> Json:
    link = await stream.link()
    return {"url": link.url.partition("?")[0], "token": link.token, "offset": offset}


async def _read_all(stream: AsyncStream) -> Events:
    """A stream that has expired or is deleted has no messages."""
    with ignoring(*STREAM_ENDED):
        return await repeat_if_redacted(lambda: load_events(stream))
    return Events([])


async def _first_batch(stream: AsyncStream) -> Batch | None:
    """Returns nothing if the stream has no messages, has expired or is deleted."""
    with ignoring(*STREAM_ENDED):
        async with aclosing(stream.read()) as batches:
            batch = await anext(batches)
        return batch if batch.messages else None
    return None


def _turn_of(
    messages: Sequence[Json],
    log: ChatLog,
    stored: StoredChat,
    announced: Announced | None,
    was_new: bool,
) -> Turn | None:
    """A request that its page has built before a redaction can have the removed text."""
    redactions = log.count_redactions(stored.incarnation)
    if announced and announced.redactions < redactions:
        return None
    # A backend announces nothing, and may have loaded its messages before the redaction.
    sent = with_masks(messages, stored.messages) if redactions else messages
    return to_turn(sent, stored, announced, was_new)


def _may_continue_again(stored: StoredChat, announced: Announced | None) -> bool:
    """After a failure or a stop, or if the page has seen that the model added nothing."""
    if stored.state == "complete":
        return announced is not None and not announced.running
    return stored.state is not None or not stored.has_answer


def _with_indexes(messages: list[Json], known: list[Json]) -> list[Json | int]:
    """Replaces each message that `known` has by its index there."""
    indexes = {message.get("id"): index for index, message in enumerate(known)}

    def entry(message: Json) -> Json | int:
        index = indexes.get(message.get("id"))
        return index if index is not None and known[index] == message else message

    return list(map(entry, messages))


def _without_continued_parts(changes: list[Json], request: str) -> list[Json]:
    """New parts for the message that a running answer continues would replace what it adds."""
    message_id, _, part_count = request.rpartition("/")
    return [
        change | {"members": without(change["members"], "parts")}
        if part_count and change["type"] == "update" and change["id"] == message_id
        else change
        for change in changes
    ]


def _checked(pattern: str, value: object) -> str:
    if not (isinstance(value, str) and re.fullmatch(pattern, value)):
        raise ValueError(f"{value!r} does not match {pattern}")
    return value

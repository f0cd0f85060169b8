"""The server half of `HeadwaterChatTransport`, for pages that use the AI SDK's `useChat`."""

import asyncio
import hashlib
import logging
import re
import secrets
from collections.abc import AsyncIterable, Coroutine, Mapping, Sequence
from contextlib import suppress
from typing import Any

from ._bucket import AsyncBucket
from ._errors import STREAM_ENDED, HeadwaterError, ignoring
from ._retries import NEVER
from ._shared_appends import store
from ._stream import AsyncStream
from ._writer import AsyncWriter

__all__ = ["AsyncChatStore"]

Json = dict[str, Any]

CHAT_ID = r"[A-Za-z0-9_-]{1,64}"
ANSWER_ID = r"[0-9a-f]{24}"
ENDED = ("STREAM_CLOSED", *STREAM_ENDED)
HEARTBEAT_SECONDS = 1.0
# Enough to find the own turn among those of concurrent requests.
RECENT_TURNS = 16


class AsyncChatStore:
    """Chats in a bucket. The client needs an API key that may read, create, append and delete.

    Check that the user may use a chat before each call. A malformed id raises `ValueError`.
    `ttl_seconds` deletes a chat that is not used for so long.
    """

    def __init__(self, bucket: AsyncBucket, *, ttl_seconds: int | None = None) -> None:
        self._bucket = bucket
        self._ttl_seconds = ttl_seconds
        self._tasks: set[asyncio.Task[None]] = set()

    async def respond(
        self, chat_id: str, messages: Sequence[Json], chunks: AsyncIterable[Json]
    ) -> Json:
        """The response to the transport's POST. It stops an earlier answer of the chat.

        `chunks` are those of the AI SDK's UI message stream. They are written in the background.
        They are not read if another tab has sent the results of the same tool calls.
        """
        continued = messages[-1] if messages and messages[-1].get("role") == "assistant" else None
        if continued:
            address = await self._begin_once(chat_id, _continuation_id(continued), messages)
        else:
            address = await self._begin(chat_id, secrets.token_hex(12), messages)
        if not address.get("isShared"):
            answer = self._answer(chat_id, address["id"]).with_incarnation()
            self._spawn(_write(answer, chunks, (continued or address)["id"]))
            self._spawn(self._end_earlier(chat_id, address["id"]))
        return {"answer": address}

    async def locate(self, chat_id: str, query: Mapping[str, str]) -> Json:
        """The response to the transport's GET. `chat_id` is its query parameter `id`."""
        answers, offset = await self._turns(chat_id, 1)
        answer_id = query.get("answer") or next(iter(answers), None)
        answer = await self._find(chat_id, answer_id) if answer_id else None
        return {"chat": await _address(self._chat(chat_id), offset), "answer": answer}

    async def stop(self, chat_id: str, query: Mapping[str, str] | None = None) -> None:
        """Handles the transport's DELETE. Without its `query`, it stops the running answer."""
        query = query or {}
        answers = [query["answer"]] if "answer" in query else (await self._turns(chat_id, 1))[0]
        for answer in (self._answer(chat_id, answer_id) for answer_id in answers):
            if "silentAt" in query:
                await _interrupt(answer, _checked(r"[0-9]{20}", query["silentAt"]))
            else:
                await _end(answer, "stopped")

    async def delete(self, chat_id: str) -> None:
        """Deletes a chat with its answers."""
        await self._chat(chat_id).delete()
        async for entry in self._bucket.list(prefix=f"answer-{chat_id}."):
            await self._bucket.stream(entry.stream_id).delete()

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        async def logged() -> None:
            try:
                await work
            except Exception:
                logging.getLogger(__name__).exception("an answer has failed")

        task = asyncio.create_task(logged())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _begin(self, chat_id: str, answer_id: str, messages: Sequence[Json]) -> Json:
        """Raises `Conflict` if the answer has begun already."""
        chat, answer = self._chat(chat_id), self._answer(chat_id, answer_id)
        await asyncio.gather(self._create(chat), self._create(answer))
        event = {"type": "start", "messages": list(messages)}
        start = await answer.append(event, expect_offset="-1")
        await chat.append({"answer": answer_id})
        return {**await _address(answer, start.offset), "id": answer_id, "closed": False}

    async def _begin_once(self, chat_id: str, answer_id: str, messages: Sequence[Json]) -> Json:
        """Each tab runs the tools of the page and sends their results. The first one counts."""
        answer = self._answer(chat_id, answer_id)
        answers, _ = await self._turns(chat_id, RECENT_TURNS)
        if answer_id not in answers[:-1]:
            with ignoring("OFFSET_MISMATCH", "STREAM_CLOSED"):
                return await self._begin(chat_id, answer_id, messages)
            last = [event async for batch in answer.read(last=1) for event in batch.messages]
            if any(event.get("reason", "complete") != "complete" for event in last):
                return await self._begin(chat_id, secrets.token_hex(12), messages)
        return {**await _address(answer, "-1"), "id": answer_id, "closed": False, "isShared": True}

    async def _create(self, stream: AsyncStream) -> None:
        with ignoring("STREAM_EXISTS"):
            await stream.create(ttl_seconds=self._ttl_seconds, inherit_rule=False)

    async def _end_earlier(self, chat_id: str, answer_id: str) -> None:
        """The previous answer stays, since a page may still read it."""
        answers, _ = await self._turns(chat_id, RECENT_TURNS)
        earlier = answers[: answers.index(answer_id)] if answer_id in answers else []
        for previous in earlier[-1:]:
            await _end(self._answer(chat_id, previous), "stopped")
        for obsolete in earlier[-2:-1]:
            await self._answer(chat_id, obsolete).delete()

    async def _find(self, chat_id: str, answer_id: str) -> Json | None:
        answer = self._answer(chat_id, answer_id)
        try:
            closed = (await answer.head()).closed
        except HeadwaterError as error:
            if error.status != 404:
                raise
            return None
        return {**await _address(answer, "-1"), "id": answer_id, "closed": closed}

    async def _turns(self, chat_id: str, last: int) -> tuple[list[str], str]:
        answers, offset = [], "-1"
        with ignoring("STREAM_NOT_FOUND"):
            async for batch in self._chat(chat_id).read(last=last):
                answers += [turn["answer"] for turn in batch.messages]
                offset = batch.offset
        return answers[-last:], offset

    def _chat(self, chat_id: str) -> AsyncStream:
        return self._bucket.stream(f"chat-{_checked(CHAT_ID, chat_id)}")

    def _answer(self, chat_id: str, answer_id: str) -> AsyncStream:
        name = f"{_checked(CHAT_ID, chat_id)}.{_checked(ANSWER_ID, answer_id)}"
        return self._bucket.stream(f"answer-{name}")


async def _write(answer: AsyncStream, chunks: AsyncIterable[Json], message_id: str) -> None:
    writer = answer.writer(retry_for=float("inf"))
    model = asyncio.create_task(_copy(chunks, writer, message_id))
    try:
        with ignoring(*ENDED):
            # A heartbeat shows readers that the writer lives, and the writer that it was stopped.
            while not (await asyncio.wait([model], timeout=HEARTBEAT_SECONDS))[0]:
                await writer.append({"type": "heartbeat"})
            await writer.flush()
            await _end(answer, "error" if model.exception() else "complete")
            model.result()
    finally:
        model.cancel()
        with suppress(Exception, asyncio.CancelledError):
            await model


async def _copy(chunks: AsyncIterable[Json], writer: AsyncWriter, message_id: str) -> None:
    # Without an id from the server, each tab would give the message another one.
    start: Json | None = {"type": "start", "messageId": message_id}
    try:
        async for chunk in chunks:
            if start and chunk["type"] == "start":
                chunk = {**start, **chunk}
            elif start:
                await writer.append({"type": "chunk", "chunk": start})
            start = None
            await writer.append({"type": "chunk", "chunk": chunk})
    finally:
        if close := getattr(chunks, "aclose", None):
            await close()


async def _end(answer: AsyncStream, reason: str) -> None:
    with ignoring(*ENDED):
        await answer.close({"type": "end", "reason": reason})


async def _interrupt(answer: AsyncStream, offset: str) -> None:
    """Not retried: after an outage, a living writer must get the first chance."""
    append = answer._new_append([{"type": "end", "reason": "interrupted"}])
    append.closes, append.expect_offset = True, offset
    with suppress(HeadwaterError):
        await store(answer._session, append, NEVER)


async def _address(stream: AsyncStream, offset: str) -> Json:
    link = await stream.link()
    return {"url": link.url.partition("?")[0], "token": link.token, "offset": offset}


def _continuation_id(message: Json) -> str:
    """The same in each tab, also if their tools have returned different results."""
    shape = [part.get("toolCallId", part.get("type")) for part in message.get("parts", [])]
    return hashlib.sha256(repr([message["id"], shape]).encode()).hexdigest()[:24]


def _checked(pattern: str, value: object) -> str:
    if not (isinstance(value, str) and re.fullmatch(pattern, value)):
        raise ValueError(f"{value!r} does not match {pattern}")
    return value

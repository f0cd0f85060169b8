"""The answer of a language model as one JSON stream: a start, tokens, and an end."""

import asyncio
import math
from collections.abc import AsyncIterable, Callable, Collection, Iterable
from contextlib import suppress
from typing import Any, Literal

from .._bucket import AsyncBucket
from .._errors import Cancelled, HeadwaterError, has_ended, ignoring
from .._http import Request
from .._http.retries import LIVE, ONCE_IN_BACKGROUND
from .._messages import to_json
from .._runtime import stop_copying
from .._scheduler import GRACE_SECONDS, Signal
from .._session import Session
from .._stream import AsyncStream
from .._write.shared_appends import store
from .heartbeat import Heartbeat

Tokens = AsyncIterable[str] | Iterable[str]
Outcome = Literal["complete", "stopped"]

SILENCE_SECONDS = 1.0
# With the time for the ends, it is below the 30 s after which Kubernetes kills a process.
DRAIN_SECONDS = 25.0


async def write(stream: AsyncStream, tokens: Tokens) -> Outcome:
    # The work is a task of its own, which outlives a caller that is cancelled again and again.
    scheduler, answer = stream._session.scheduler, Answer(stream, tokens)
    task = scheduler.spawn(answer.write())
    make_drainable(stream, lambda: answer.stop("interrupted"), task)
    try:
        await scheduler.join(task)
    except asyncio.CancelledError:
        answer.stop("stopped")
        scheduler.finish_before_close(task)
        # The caller waits less long than the end is retried.
        limit = max(stream._session.single.seconds, GRACE_SECONDS)
        if limit < math.inf:
            timer = scheduler.loop.call_later(limit, task.cancel)
            task.add_done_callback(lambda _: timer.cancel())
        with suppress(Cancelled):
            await scheduler.join(task, GRACE_SECONDS)
        raise
    return task.result()


async def stop(stream: AsyncStream) -> None:
    with ignoring("STREAM_CLOSED"):
        await stream._unordered.close({"type": "end", "reason": "stopped"})


async def drain(bucket: AsyncBucket, timeout: float) -> None:
    scheduler, running = bucket._session.scheduler, bucket._session.part(_Running)

    def left() -> list[Callable[[], object]]:
        return [interrupt for id, interrupt in running.answers.values() if id == bucket._id]

    if not await scheduler.until(running.changed, lambda: not left(), timeout):
        for interrupt in left():
            interrupt()
        await scheduler.until(running.changed, lambda: not left(), GRACE_SECONDS)


def make_drainable(
    stream: AsyncStream, interrupt: Callable[[], object], task: asyncio.Task[Any]
) -> None:
    """Has `drain` wait for the task that writes the answer, and call `interrupt` at its timeout."""
    running = stream._session.part(_Running)
    running.answers[task] = stream._address.bucket, interrupt
    task.add_done_callback(running.answers.pop)
    task.add_done_callback(running.changed.notify)


class _Running:
    """The answers that a client is writing: for each task, the bucket's id and the interruption."""

    def __init__(self, _: Session) -> None:
        self.answers: dict[asyncio.Task[Any], tuple[str, Callable[[], object]]] = {}
        self.changed = Signal()


class Answer:
    """Copies the output of a model into a stream, and ends the stream with the reason."""

    _heartbeat_type = Heartbeat

    def __init__(self, stream: AsyncStream, tokens: Tokens) -> None:
        self._stream = stream.with_incarnation()
        self._session = stream._session
        self._scheduler = stream._session.scheduler
        self._tokens = tokens
        self._outbox = self._stream._outbox(LIVE)
        # For a request outside the outbox. It has a limit, but outlasts a failing token function.
        self._retries = self._session.single._replace(is_background=True)
        self._changed = Signal()
        self._heartbeat = self._heartbeat_type(self._stream, lambda: self._outbox._stored)
        self._stop_reason: str | None = None
        self._token_count = 0
        self._half_emoji = ""
        self._model: asyncio.Task[None] | None = None
        self._model_error: BaseException | None = None
        # All tokens are stored, or somebody else has ended the stream.
        self._is_ending = False

    def stop(self, reason: Literal["stopped", "interrupted"]) -> None:
        self._stop_reason = self._stop_reason or reason
        self._changed.notify()

    async def write(self) -> Outcome:
        outcome: Outcome = "stopped"
        try:
            with ignoring("STREAM_CLOSED"):
                await self._begin()
                is_complete, self._model_error = await self._copy_tokens()
                stop_reason = "error" if self._model_error else self._stop_reason or "stopped"
                reason = "complete" if is_complete else stop_reason
                await self._outbox.flush()
                self._is_ending = True
                await self._end(reason)
                outcome = "complete" if is_complete else "stopped"
            self._is_ending = True
        except Exception:
            if not self._model_error:
                raise
        finally:
            self._outbox.discard()
            await self._heartbeat.stop()
            await self._end_model()
        if self._model_error:
            raise self._model_error
        return outcome

    async def _begin(self) -> None:
        start = self._stream._new_append([{"type": "start"}])
        start.expect_offset = "-1"
        await store(self._session, start, self._retries)
        self._heartbeat.start(not isinstance(self._tokens, AsyncIterable | Collection))

    async def _end(self, reason: str) -> None:
        rest = [{"type": "token", "text": half} for half in self._half_emoji]
        await self._stream._close_with([*rest, {"type": "end", "reason": reason}], LIVE)

    async def _run_model(self) -> None:
        await self._session.runtime.copy(self._tokens, self._encode, self._outbox)

    async def _copy_tokens(self) -> tuple[bool, BaseException | None]:
        """Whether the model has finished, and its error. Raises the errors of the stream."""
        if self._stop_reason:
            return False, None
        model = self._model = self._scheduler.spawn(self._run_model())
        watch = self._scheduler.spawn(self._watch())
        model.add_done_callback(self._changed.notify)
        watch.add_done_callback(self._changed.notify)
        try:
            await self._scheduler.until(
                self._changed, lambda: self._stop_reason or model.done() or watch.done()
            )
        finally:
            stop_copying(model)
            watch.cancel()
        if watch.done():
            watch.result()
        if not model.done() or model.cancelled():
            return False, None
        error = model.exception()
        if self._outbox.error and error is self._outbox.error:
            raise self._outbox.error
        if type(error) is Cancelled:
            return False, None
        return error is None, error

    def _encode(self, text: str | None) -> bytes:
        """Some models end with a chunk whose content is None."""
        if not isinstance(text, str | None):
            raise TypeError(f"a token is a str, not {type(text).__name__}")
        self._token_count += 1
        # Readers in Python and Rust cannot use half an emoji, so it goes with the next token.
        text = self._half_emoji + (text or "")
        self._half_emoji = text[-1] if "\ud800" <= text[-1:] <= "\udbff" else ""
        return b'{"type":"token","text":%b}' % to_json(text.removesuffix(self._half_emoji))

    async def _watch(self) -> None:
        """Raises when the stream takes no more tokens. Without tokens, no append would show it."""
        can_read = True
        while True:
            count = self._token_count
            await self._scheduler.sleep(SILENCE_SECONDS)
            if self._outbox.error:
                raise self._outbox.error
            if can_read and count == self._token_count:
                can_read = await self._check_open()

    async def _check_open(self, method: str = "HEAD") -> bool:
        """Returns false if the credential may not ask."""
        request = Request(method, self._stream._address.path, {"offset": "now"})
        try:
            response = await self._session.request(request, ONCE_IN_BACKGROUND, self._stream._pin)
        except HeadwaterError as error:
            if has_ended(error):
                raise
            if method == "HEAD" and error.status in (404, 410):
                # Only a body shows whether this is the answer of the server or of a proxy.
                return await self._check_open("GET")
            return error.status != 403
        if "Stream-Closed" in response.headers:
            raise HeadwaterError("the stream is closed", 409, "STREAM_CLOSED")
        return True

    async def _end_model(self) -> None:
        with suppress(Cancelled):
            if not self._model:
                self._model = self._scheduler.spawn(self._session.runtime.end(self._tokens))
            await self._scheduler.join(self._model, GRACE_SECONDS)

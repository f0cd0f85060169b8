"""The functions for answers. With an asynchronous handle, their result is awaited."""

from collections.abc import Coroutine, Iterable
from typing import Any, overload

from .._blocking.bucket import Bucket
from .._blocking.calls import run
from .._blocking.stream import Stream
from .._bucket import AsyncBucket
from .._stream import AsyncStream
from . import answer, interrupted
from .answer import Outcome, Tokens


@overload
def write_answer(stream: Stream, tokens: Iterable[str]) -> Outcome: ...
@overload
def write_answer(stream: AsyncStream, tokens: Tokens) -> Coroutine[Any, Any, Outcome]: ...
def write_answer(
    stream: Stream | AsyncStream, tokens: Tokens
) -> Outcome | Coroutine[Any, Any, Outcome]:
    """Writes an answer to an empty JSON stream, and closes it. Returns `complete` or `stopped`.

    Raises `Conflict` if another writer has started. If `tokens` raises, the answer ends with
    `error`, and the exception is raised again. A cancellation ends it with `stopped`.
    With a blocking stream, `tokens` is iterated in another thread, so a stopped generator ends only
    when it yields its next token. If `tokens` blocks an event loop, a thread sends the answer's
    heartbeats; for an asynchronous iterator, only after the loop has been blocked for 4 seconds.

    ```python
    from headwater_client import write_answer

    answer = bucket.stream("answer-1")
    answer.create()
    write_answer(answer, ["It is ", "shipped."])
    ```
    """
    if isinstance(stream, AsyncStream):
        return answer.write(stream, tokens)
    return run(answer.write(stream._stream, tokens))


@overload
def stop_answer(stream: Stream) -> None: ...
@overload
def stop_answer(stream: AsyncStream) -> Coroutine[Any, Any, None]: ...
def stop_answer(stream: Stream | AsyncStream) -> Coroutine[Any, Any, None] | None:
    """Ends an answer from any process. Its writer notices that within about two seconds.

    `write_answer` then waits up to two seconds for the `finally` of its generator.
    """
    if isinstance(stream, AsyncStream):
        return answer.stop(stream)
    return run(answer.stop(stream._stream))


@overload
def finish_interrupted(bucket: Bucket, prefix: str, *, silence: float = ...) -> None: ...
@overload
def finish_interrupted(
    bucket: AsyncBucket, prefix: str, *, silence: float = ...
) -> Coroutine[Any, Any, None]: ...
def finish_interrupted(
    bucket: Bucket | AsyncBucket, prefix: str, *, silence: float = interrupted.SILENCE_SECONDS
) -> Coroutine[Any, Any, None] | None:
    """Ends the started, open answers whose ids begin with `prefix`, if their writer has died.

    That is a writer without a sign of life for `silence` seconds. The call takes that time once,
    for any number of answers. Below 6 seconds, a living writer may have no heartbeat in it.
    The client then goes on checking the other ones, until they have ended or a request fails.
    """
    if isinstance(bucket, AsyncBucket):
        return interrupted.finish_interrupted(bucket, prefix, silence)
    return run(interrupted.finish_interrupted(bucket._bucket, prefix, silence))


@overload
def drain_answers(bucket: Bucket, *, timeout: float = ...) -> None: ...
@overload
def drain_answers(bucket: AsyncBucket, *, timeout: float = ...) -> Coroutine[Any, Any, None]: ...
def drain_answers(
    bucket: Bucket | AsyncBucket, *, timeout: float = answer.DRAIN_SECONDS
) -> Coroutine[Any, Any, None] | None:
    """Waits for the answers and runs that this client writes to the bucket, for a graceful stop.

    After `timeout` seconds, it ends the rest with `interrupted`, and waits at most two seconds
    for that. Their `write_answer` returns `stopped`.
    """
    if isinstance(bucket, AsyncBucket):
        return answer.drain(bucket, timeout)
    return run(answer.drain(bucket._bucket, timeout))

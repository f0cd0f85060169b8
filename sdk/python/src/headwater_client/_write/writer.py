"""Appends in the background, in batches."""

from typing import Any

from .._messages import decode, encoder_of, is_json_type
from .outbox import Outbox


class WriterPosition:
    """Where a blocking or an asynchronous writer is in its stream."""

    def __init__(self, outbox: Outbox) -> None:
        """@private"""
        self._outbox = outbox
        self._encode = encoder_of(outbox.content_type)

    @property
    def offset(self) -> str | None:
        """After `flush`, the offset after this writer's last message.

        Messages of other writers can be before it, and a snapshot at it has to include them.
        It is None before the first message, and if the end of a retried append cannot be found.
        """
        return self._outbox.offset

    @property
    def incarnation(self) -> str | None:
        """Identifies the stream of `offset`: see `Stream.with_incarnation`."""
        return self._outbox.incarnation

    def unsent(self) -> list[Any]:
        """The messages that the server has not acknowledged, in order.

        After a failure, a new writer can send them. The server may have stored the first ones, if
        their response was lost.
        """
        return decode(self._outbox.unsent(), is_json_type(self._outbox.content_type))


class AsyncWriter(WriterPosition):
    """Stores messages in order and once, from `AsyncStream.writer`.

    Leaving an `async with` block flushes, unless the task is cancelled: the messages are then
    sent in the background. After a failed request, each call raises the error, and `unsent` has
    the remaining messages. When the client is closed or `asyncio.run` ends, a writer keeps sending
    for up to 2 seconds.
    """

    async def append(self, message: object) -> None:
        """Queues a message. Waits while 4,096 messages or 1 MiB are queued."""
        if not self._outbox.offer(data := self._encode(message)):
            await self._outbox.put(data)

    async def flush(self) -> None:
        """Waits until all queued messages are on the server's disk."""
        await self._outbox.flush()

    async def __aenter__(self) -> "AsyncWriter":
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None or issubclass(kind, Exception):
            await self.flush()

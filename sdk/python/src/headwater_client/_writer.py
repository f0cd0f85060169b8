"""Appends in the background, in batches."""

from ._messages import encode
from ._outbox import Outbox


class AsyncWriter:
    """Stores messages in order and once, from `AsyncStream.writer`.

    Leaving an `async with` block flushes, unless the task is cancelled: the messages are then
    sent in the background. After a failed request, queued messages are dropped and each call
    raises the error.
    """

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox

    async def append(self, message: object) -> None:
        """Queues a message. Waits while the queue is full."""
        await self._outbox.put(encode([message], self._outbox.content_type)[0])

    async def flush(self) -> None:
        """Waits until all queued messages are on the server's disk."""
        await self._outbox.flush()

    async def __aenter__(self) -> "AsyncWriter":
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None or issubclass(kind, Exception):
            await self.flush()

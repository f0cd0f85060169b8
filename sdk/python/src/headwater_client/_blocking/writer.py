"""Appends in the background, in batches."""

from .._errors import Cancelled
from .._write.writer import WriterPosition
from .calls import run


class Writer(WriterPosition):
    """Stores messages in order and once, from `Stream.writer`. Threads can share it.

    Leaving a `with` block flushes, except by Ctrl-C or `Cancelled`: the messages are then sent in
    the background. At its exit, the program waits up to 60 seconds for queued messages.
    After a failed request, each call raises the error, and `unsent` has the remaining messages.
    """

    def append(self, message: object) -> None:
        """Queues a message. Waits while 4,096 messages or 1 MiB are queued."""
        if not self._outbox.offer(data := self._encode(message)):
            run(self._outbox.put(data))

    def flush(self) -> None:
        """Waits until all queued messages are on the server's disk."""
        run(self._outbox.flush())

    def __enter__(self) -> "Writer":
        return self

    def __exit__(self, kind: type[BaseException] | None = None, *_: object) -> None:
        if kind is None or not issubclass(kind, KeyboardInterrupt | Cancelled):
            self.flush()

"""Appends in the background, in batches."""

from .._errors import Cancelled
from .._write.writer import WriterPosition
from .calls import refuse, run
from .queued import cannot_wait


class Writer(WriterPosition):
    """Stores messages in order and once, from `Stream.writer`. Threads can share it.

    Leaving a `with` block flushes, except by Ctrl-C or `Cancelled`, or in a finalizer that cannot
    wait: the messages are then sent in the background. At its exit, the program waits up to 60
    seconds for queued messages.
    After a failed request, each call raises the error, and `unsent` has the remaining messages.
    """

    def append(self, message: object) -> None:
        """Queues a message. Waits while 4,096 messages or 1 MiB are queued."""
        if self._outbox.offer(data := self._encode(message)):
            return
        if not cannot_wait(self._outbox.session):
            run(self._outbox.put(data))
        elif not self._outbox.offer(data, can_wait=False):
            refuse("the queue of the writer is full")

    def flush(self) -> None:
        """Waits until all queued messages are on the server's disk."""
        run(self._outbox.flush())

    def __enter__(self) -> "Writer":
        return self

    def __exit__(self, kind: type[BaseException] | None = None, *_: object) -> None:
        is_interrupted = kind and issubclass(kind, KeyboardInterrupt | Cancelled)
        if not (is_interrupted or cannot_wait(self._outbox.session)):
            self.flush()

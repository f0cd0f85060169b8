"""Reads and edits a Yjs document with pycrdt, beside editors that use `syncYDoc`."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from headwater_client import Batch, Stream
from pycrdt import Doc, Text, get_update, merge_updates

EMPTY_UPDATE = b"\0\0"


class SharedDocument:
    """The document in an existing binary stream without a retention rule. Use it in one thread.

    It publishes no snapshots, because pycrdt does not always write back what Yjs has written.
    Reading a malformed update raises an error.
    """

    def __init__(self, stream: Stream) -> None:
        self.doc: Doc[Any] = Doc()
        self._stream = stream.with_incarnation()
        self._offset = "-1"
        self._waiting = EMPTY_UPDATE
        self._unsent: list[bytes] = []

    def load(self) -> None:
        """Applies all that the stream has now."""
        for batch in self._stream.read(self._offset, bootstrap=True):
            self._apply(batch)

    def follow(self) -> Iterator[None]:
        """Applies updates until the stream is closed, and yields whenever it has caught up."""
        for batch in self._stream.follow(self._offset, bootstrap=True):
            self._apply(batch)
            if batch.up_to_date:
                yield

    @contextmanager
    def edit(self) -> Iterator[None]:
        """Stores the block's changes as one update. Make every change in such a block."""
        subscription = self.doc.observe(lambda event: self._unsent.append(event.update))
        try:
            with self.doc.transaction():
                yield
        finally:
            self.doc.unobserve(subscription)
        self.flush()

    def flush(self) -> None:
        """Stores the changes that remain after `edit` has raised an error."""
        if self._unsent:
            self._stream.append(merge_updates(*self._unsent))
            self._unsent.clear()

    def _apply(self, batch: Batch) -> None:
        updates = [batch.snapshot, *batch.messages] if batch.snapshot else batch.messages
        if updates:
            self._waiting = merge_updates(self._waiting, *updates)
            # pycrdt does not reliably apply a waiting update when its dependency arrives.
            while True:
                before = self.doc.get_state()
                self.doc.apply_update(self._waiting)
                after = self.doc.get_state()
                self._waiting = get_update(self._waiting, after)
                if after == before:
                    break
        self._offset = batch.offset


def byte_index(text: Text, words: str) -> int:
    """Where `words` begin in a text without embeds. pycrdt's positions count bytes of UTF-8."""
    return str(text).encode().index(words.encode())

"""Appends in the background, in batches."""

import threading
from collections.abc import Callable

from ._errors import HeadwaterError
from ._messages import encode, frame
from ._pin import Pin
from ._producers import Producer
from ._session import Session

MAX_QUEUED_MESSAGES = 4096
MAX_QUEUED_BYTES = 1 << 20


class Writer:
    """Stores messages in order and once, from `Stream.writer`. Leaving a `with` block flushes.

    After a failed request, queued messages are dropped and each call raises the error.
    """

    def __init__(
        self,
        session: Session,
        path: str,
        content_type: str,
        producer: Producer | None,
        pin: Pin | None = None,
        head: Callable[[], object] | None = None,
    ) -> None:
        self._pin = pin or Pin()
        self._head = head
        self._session = session
        self._path = path
        self._content_type = content_type
        self._producer = producer
        self._changed = threading.Condition()
        self._queue: list[bytes] = []
        self._queued_bytes = 0
        self._is_sending = False
        self._error: Exception | None = None

    def append(self, message: object) -> None:
        """Queues a message. Blocks while the queue is full."""
        data = frame(encode([message], self._content_type))
        with self._changed:
            self._changed.wait_for(lambda: self._error or self._has_room(len(data)))
            if self._error:
                raise self._error
            if not self._is_sending:
                threading.Thread(target=self._drain, name="headwater-writer").start()
                self._is_sending = True
            self._queue.append(data)
            self._queued_bytes += len(data)

    def flush(self) -> None:
        """Waits until all queued messages are on the server's disk."""
        with self._changed:
            self._changed.wait_for(lambda: self._error or not self._is_sending)
            if self._error:
                raise self._error

    def __enter__(self) -> "Writer":
        return self

    def __exit__(self, *_: object) -> None:
        self.flush()

    def _has_room(self, size: int) -> bool:
        fits = self._queued_bytes + size <= MAX_QUEUED_BYTES
        return not self._queue or (fits and len(self._queue) < MAX_QUEUED_MESSAGES)

    def _drain(self) -> None:
        try:
            self._fetch_incarnation()
            while frames := self._take():
                self._send(frames)
        except Exception as error:
            with self._changed:
                self._error = error
                self._changed.notify_all()

    def _fetch_incarnation(self) -> None:
        """Pins the retries of the first append too, if the credential can read."""
        head, self._head = self._head, None
        try:
            if head and not self._pin.incarnation:
                head()
        except HeadwaterError as error:
            if error.status not in (401, 403, 404, 405, 410):
                raise

    def _take(self) -> list[bytes]:
        with self._changed:
            frames, self._queue, self._queued_bytes = self._queue, [], 0
            self._is_sending = bool(frames)
            self._changed.notify_all()
            return frames

    def _send(self, frames: list[bytes]) -> None:
        body = b"".join(frames)
        with self._session.producers.borrow() as pooled:
            headers = {"Content-Type": self._content_type, **(self._producer or pooled).headers()}
            response = self._session.pinned_request(
                self._pin, "POST", self._path, content=body, headers=headers
            )
        for result in response.json():
            if "code" in result:
                raise HeadwaterError(result["error"], result["status"], result["code"])
        if self._producer:
            self._producer = self._producer._replace(seq=self._producer.seq + len(frames))

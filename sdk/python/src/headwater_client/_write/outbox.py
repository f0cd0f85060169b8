"""The queue of a writer, and the task that sends it."""

import asyncio
import math
from _thread import RLock
from collections.abc import Callable
from contextlib import suppress

from .._address import Address
from .._errors import Cancelled, ClientClosed, HeadwaterError, log, naming_stream
from .._http import Request, number_in
from .._http.retries import Retries
from .._leases import add_writer, remove_writer
from .._messages import LENGTH_BYTES
from .._pin import Pin
from .._process import process_id
from .._scheduler import GRACE_SECONDS, Signal
from .._session import Session
from .append import Append
from .duplicates import end_of_duplicate, repeats_earlier_writer
from .losses import Loss
from .producers import Producer
from .shared_appends import store

MAX_QUEUED_MESSAGES = 4096
MAX_QUEUED_BYTES = 1 << 20
# The limit for finalizers, which cannot wait for room.
MAX_MESSAGES_WITHOUT_WAIT = 100_000
# The task looks again after so long if another thread is inside `offer`.
OFFER_SECONDS = 0.001
EPOCH_IN_USE = (
    "an earlier writer has used this producer id and epoch, so the server has dropped messages as "
    "duplicates, and may have stored later ones: use a higher epoch"
)


class Outbox:
    """Stores messages in order and once. Only `offer` and `unsent` work outside the event loop.

    After a failure, nothing more is sent and each call raises the error.
    The task never waits for the lock: a signal handler inside `offer` may wait for the loop.
    """

    def __init__(
        self,
        session: Session,
        address: Address,
        content_type: str,
        pin: Pin,
        producer: Producer | None,
        retries: Retries,
    ) -> None:
        self.content_type = content_type
        self.error: Exception | None = None
        # Behind the last stored message, if that is known.
        self.offset: str | None = None
        self.session = session
        self._address = address
        self._pin = pin
        self._producer = producer
        self._retries = retries
        self._needs_head = True
        # Where the stream ended before the next append.
        self._known_end: str | None = None
        # How many records it had before the first one.
        self._known_records: int | None = None
        self._is_sending = False
        # Where the last task that sends was to start.
        self._loop: asyncio.AbstractEventLoop | None = None
        self._loss: Loss | None = None
        self._empty()

    @property
    def incarnation(self) -> str | None:
        return self._pin.incarnation

    def unsent(self) -> list[bytes]:
        return self._unsent.copy() if self._process == process_id() else []

    def offer(self, data: bytes, can_wait: bool = True) -> bool:
        """Queues a message unless the queue is full."""
        self._check()
        size = LENGTH_BYTES + len(data)
        with self._lock:
            if self.error:
                raise self.error
            if not (self._has_room(data) if can_wait else self._is_below_limit_without_wait()):
                return False
            # Ctrl-C can only follow a call, so it cannot come between these three lines.
            self._accepted_bytes += size
            self._accepted += 1
            self._unsent.append(data)
            if not self._is_sending:
                self._begin_sending()
            return True

    async def put(self, data: bytes) -> None:
        while not self.offer(data):
            await self._wait(lambda: self._has_room(data))

    async def flush(self, seconds: float = math.inf) -> None:
        """Waits for the messages that were queued before the call, but at most `seconds`."""
        if self._process != process_id() or self.error:
            self._check()
        accepted = self._accepted
        if self._stored < accepted:
            await self._wait(lambda: self._stored >= accepted, seconds)

    async def flush_from_any_loop(self) -> None:
        if not self._loop or self._loop is asyncio.get_running_loop() or self._loop.is_closed():
            return await self.flush()
        await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(self.flush(), self._loop))

    def discard(self) -> None:
        """Stops sending, for an owner that reports failures itself."""
        remove_writer(self._address.lease, self)
        self.error = self.error or Cancelled("the writer has ended")
        if self._loss:
            self._loss.dismiss()
        if self._task:
            self._task.cancel()

    def _empty(self) -> None:
        self._process = process_id()
        # Unlike that of `threading`, it works between threads under gevent and eventlet.
        self._lock = RLock()
        self._changed = Signal()
        # It begins with the messages of the current request. Only the task removes any.
        self._unsent: list[bytes] = []
        # Each of these totals is changed either by `offer` or by the task.
        self._accepted = self._taken = self._stored = 0
        self._accepted_bytes = self._taken_bytes = 0
        self._is_sending = False
        self._append: Append | None = None
        self._task: asyncio.Task[None] | None = None

    def _check(self) -> None:
        if self._process != process_id():
            # The parent process sends what was queued before the fork.
            self._empty()
        if type(self._lock) is not RLock:
            # A late patch of eventlet has replaced it by one that only works within a thread.
            self._lock = RLock()
        if self.error:
            if self._loss:
                self._loss.dismiss()
            remove_writer(self._address.lease, self)
            raise self.error
        if self.session.is_closed:
            raise ClientClosed

    def _has_room(self, data: bytes) -> bool:
        queued = self._accepted - self._taken
        queued_bytes = self._accepted_bytes - self._taken_bytes
        fits = queued_bytes + LENGTH_BYTES + len(data) <= MAX_QUEUED_BYTES
        return not queued or (fits and queued < MAX_QUEUED_MESSAGES)

    def _is_below_limit_without_wait(self) -> bool:
        return len(self._unsent) < MAX_MESSAGES_WITHOUT_WAIT

    def _begin_sending(self) -> None:
        runtime = self.session.runtime
        runtime.start_writing(self, self._start)
        self._is_sending = True
        if self.error:
            # The task may have failed before the runtime has noted the writer.
            runtime.end_writing(self)
        if self._address.lease:
            self._loop = runtime.loop()
            add_writer(self._address.lease, self)

    def _end_sending(self) -> bool:
        """Returns false if the task has to look for messages again."""
        if not self._lock.acquire(blocking=False):
            return False
        try:
            if self._unsent and not self.error:
                return False
            if not self.error:
                remove_writer(self._address.lease, self)
            self.session.runtime.end_writing(self)
            self._is_sending, self._task = False, None
            if self._unsent and not self.error:
                # A finalizer has just queued a message.
                self._begin_sending()
        finally:
            self._lock.release()
        return True

    async def _wait(self, condition: Callable[[], bool], seconds: float = math.inf) -> None:
        scheduler = self.session.scheduler
        if not self._task:
            # Ctrl-C can interrupt `offer` before it has had the task started.
            scheduler.loop.call_soon(self._start)
        await scheduler.until(self._changed, lambda: self.error or condition(), seconds)
        self._check()

    def _start(self) -> None:
        if self._task:
            return
        try:
            scheduler = self.session.scheduler
            self._task = scheduler.spawn(self._drain())
        except RuntimeError as error:
            self._fail(error)
        else:
            self._task.add_done_callback(self._end)
            scheduler.finish_before_close(self._task)

    async def _drain(self) -> None:
        scheduler = self.session.scheduler
        try:
            await self._send_all()
        except asyncio.CancelledError:
            if self.error or scheduler.is_closed:
                raise
            # At its end, `asyncio.run` cancels all tasks, and then waits for them.
            with suppress(asyncio.TimeoutError):
                return await asyncio.wait_for(self._send_all(), GRACE_SECONDS)
            raise

    async def _send_all(self) -> None:
        await self._fetch_head()
        while True:
            # An append that was cancelled keeps its producer, so that the server stores it once.
            if append := self._append or self._next_append():
                await self._send(append)
            elif self._end_sending():
                return
            else:
                await asyncio.sleep(OFFER_SECONDS)

    async def _send(self, append: Append) -> None:
        self._append = append
        await self._store(append)
        self._append, count = None, len(append.messages)
        if self._producer:
            self._producer = self._producer._replace(seq=self._producer.seq + count)
        del self._unsent[:count]
        self._stored += count

    async def _store(self, append: Append) -> None:
        appended = await store(self.session, append, self._retries)
        end: str | None = appended.offset
        known = self._known_end, self._known_records
        if self._producer and repeats_earlier_writer(append, appended.offset, *known):
            error = HeadwaterError(EPOCH_IN_USE, 403, "PRODUCER_FENCED")
            raise naming_stream(error, self._address.full_name)
        if appended.duplicate:
            end = await end_of_duplicate(self.session, append, self._known_end)
        self.offset = end
        self._known_end = end

    def _next_append(self) -> Append | None:
        if not (messages := self._take()):
            return None
        append = Append(self._address, self.content_type, messages, self._pin, self._producer)
        append.numbers_each = self._producer is not None
        return append

    async def _fetch_head(self) -> None:
        """If the credential can read, the first append is pinned, and its duplicate is checked."""
        needs_head, self._needs_head = self._needs_head, False
        if needs_head and (self._producer or not self._pin.incarnation):
            try:
                head = Request("HEAD", self._address.path)
                retries = Retries(self._retries.seconds, is_background=True)
                response = await self.session.request(head, retries, self._pin)
                self._known_end = response.headers.get("Stream-Next-Offset")
                self._known_records = number_in(response, "Stream-Record-Next")
            except HeadwaterError as error:
                if error.status not in (401, 403, 404, 405, 410):
                    raise

    def _take(self) -> list[bytes]:
        messages = [] if self.error else self._unsent.copy()
        self._taken += len(messages)
        self._taken_bytes += LENGTH_BYTES * len(messages) + sum(map(len, messages))
        self._changed.notify()
        return messages

    def _end(self, task: asyncio.Task[None]) -> None:
        if task.cancelled():
            self._fail(ClientClosed("the client or its event loop has ended"))
        elif isinstance(error := task.exception(), Exception):
            self._fail(error)

    def _fail(self, error: Exception) -> None:
        if not self.error and (lost := len(self._unsent)):
            text = f"{lost} queued messages may be missing in {self._address.path}: {error}"
            if isinstance(error, ClientClosed) or self.session.runtime.is_exiting():
                log.error("%s", text)
            else:
                self._loss = Loss(self, text)
        self.error, self._append = self.error or error, None
        self.session.runtime.end_writing(self)
        self._changed.notify()

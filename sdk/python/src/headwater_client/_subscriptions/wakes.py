"""Processes one wake of a subscription: reads, calls the handler, and acknowledges."""

import asyncio
import inspect
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from .._address import segment
from .._errors import STREAM_ENDED, Cancelled, HeadwaterError, log
from .._http import Request, json_request
from .._http.retries import LIVE, NEVER, Retries, backoff
from .._messages import JSON, media_type
from .._results import Batch, Cursor, Gap, Wake
from .._scheduler import GRACE_SECONDS
from .._session import Session
from .._stream import AsyncStream

Handler = Callable[[str, Batch], object]
ErrorHandler = Callable[[str, Exception], object]

MIN_LEASE_MS = 1000
EXTENSIONS_PER_LEASE = 3
FIRST_REPEAT_SECONDS = 1.0
MAX_REPEAT_SECONDS = 60.0
MAX_DELAYED_STREAMS = 10_000


def subscriptions_path(bucket: str | None) -> str:
    return f"/-/subscriptions/{segment(bucket)}" if bucket else "/v1/stream/__ds/subscriptions"


def linked_stream(session: Session, bucket: str | None, name: str) -> AsyncStream:
    return AsyncStream(session, f"{bucket or 'v1/stream'}/{name}", JSON)


def parse_cursor(element: dict[str, Any]) -> Cursor:
    discarded = element.get("discarded")
    return Cursor(
        stream_id=element["path"],
        acked_offset=element["acked_offset"],
        tail_offset=element["tail_offset"],
        pending=element["has_pending"],
        incarnation=element.get("incarnation"),
        gap=Gap(discarded["from_offset"], discarded["to_offset"]) if discarded else None,
    )


@dataclass(frozen=True)
class Processing:
    """What the application wants done with the streams of a wake."""

    handler: Handler
    on_error: ErrorHandler | None
    concurrency: int

    def __post_init__(self) -> None:
        if type(self.concurrency) is not int or self.concurrency < 1:
            raise ValueError("concurrency is a number of streams from 1")


class Delays:
    """The streams whose processing has failed, and when each is due again."""

    def __init__(self) -> None:
        self._streams: dict[str, tuple[float, Iterator[float]]] = {}

    def fail(self, stream: str) -> None:
        _, delays = self._streams.pop(
            stream, (0, backoff(FIRST_REPEAT_SECONDS, MAX_REPEAT_SECONDS))
        )
        if len(self._streams) >= MAX_DELAYED_STREAMS:
            del self._streams[next(iter(self._streams))]
        self._streams[stream] = time.monotonic() + next(delays), delays

    def succeed(self, stream: str) -> None:
        self._streams.pop(stream, None)

    def seconds_left(self, stream: str) -> float:
        return max(self._streams[stream][0] - time.monotonic(), 0) if stream in self._streams else 0


class _LeaseLost(Exception):
    """The wake has ended, and another worker may have its streams."""


class _Stopped(Exception):
    """A handler has seen that its worker stops, so it may have skipped the rest of its batch."""


class WakeRun:
    """`lease_ms` is None for the wake of a webhook, which does not name it."""

    def __init__(
        self,
        session: Session,
        wake: Wake,
        lease_ms: int | None,
        processing: Processing,
        delays: Delays,
    ) -> None:
        self.has_progressed = False
        # The streams that have failed, or that wait after an earlier failure.
        self.postponed: list[str] = []
        self._session = session
        self._wake = wake
        self._lease_ms = lease_ms
        self._handler = processing.handler
        self._on_error = processing.on_error
        self._concurrency = processing.concurrency
        self._remaining = deque(cursor for cursor in wake.streams if cursor.pending)
        self._delays = delays
        self._path = f"{subscriptions_path(wake.bucket_id)}/{segment(wake.subscription_id)}"
        self._is_webhook = lease_ms is None
        self._is_lost = False
        self._is_stopping = False
        # For each stream, the batch whose handler has returned, until it is acknowledged.
        self._handled: dict[str, dict[str, str]] = {}

    async def run(self) -> None:
        scheduler = self._session.scheduler
        extending = scheduler.spawn(self._extend_lease())
        try:
            await self._run_lanes()
            if self._is_lost:
                return
            if self._is_webhook and self.postponed:
                # The server would repeat the wake at once.
                await scheduler.sleep(FIRST_REPEAT_SECONDS)
            extending.cancel()
            await self._acknowledge([], done=True)
        except _LeaseLost:
            pass
        except BaseException:
            # Another worker need not wait for the end of the lease.
            with suppress(Cancelled):
                release = self._acknowledge([*self._handled.values()], done=True, retries=NEVER)
                task = scheduler.spawn(release)
                scheduler.finish_before_close(task)
                scheduler.loop.call_later(GRACE_SECONDS, task.cancel)
            raise
        finally:
            extending.cancel()

    async def _run_lanes(self) -> None:
        """Returns or raises only after each lane has ended.

        Even one lane is a task, so that a handler cannot swallow the worker's cancellation.
        """
        count = min(self._concurrency, len(self._remaining))
        lanes = [asyncio.create_task(self._process_remaining()) for _ in range(count)]
        if not lanes:
            return
        try:
            ended, _ = await asyncio.wait(lanes, return_when=asyncio.FIRST_EXCEPTION)
            for lane in ended:
                lane.result()
        finally:
            self._is_stopping = True
            self._remaining.clear()
            for lane in lanes:
                lane.cancel()
            await asyncio.gather(*lanes, return_exceptions=True)

    async def _process_remaining(self) -> None:
        with suppress(_LeaseLost, _Stopped):
            while self._remaining:
                await self._process(self._remaining.popleft())

    async def _process(self, cursor: Cursor) -> None:
        name = cursor.stream_id
        if self._delays.seconds_left(name):
            self.postponed.append(name)
            return
        try:
            await self._deliver(cursor)
        except (_LeaseLost, _Stopped):
            raise
        except Exception as error:
            if self._session.scheduler.is_closed:
                raise
            self._delays.fail(name)
            self.postponed.append(name)
            if self._on_error:
                await self._session.runtime.call(self._on_error, name, error)
            else:
                log.error("processing %r has failed, and will be repeated", name, exc_info=error)

    async def _deliver(self, cursor: Cursor) -> None:
        """Stops at the tail of the wake, so that a busy stream does not delay the others."""
        name, gap = cursor.stream_id, cursor.gap
        stream = linked_stream(self._session, self._wake.bucket_id, name)
        start = {"offset": cursor.acked_offset}
        reader = stream.with_incarnation(cursor.incarnation)._reader(start, LIVE, skip_gaps=True)
        runtime = self._session.runtime
        call = runtime.call if self._concurrency == 1 else runtime.call_concurrently
        while not self._is_lost:
            try:
                batch = await reader.next_batch()
            except HeadwaterError as error:
                if error.code in STREAM_ENDED:
                    return
                raise
            if gap:
                end = batch.gap.to_offset if batch.gap else gap.to_offset
                batch, gap = replace(batch, gap=Gap(gap.from_offset, end)), None
            ack = {"stream": name, "offset": batch.offset}
            if (batch.messages or batch.gap) and not self._is_lost:
                await call(self._handle, name, batch, ack)
                if self._is_stopping:
                    # An asynchronous handler has caught its cancellation.
                    raise _Stopped
            self._handled[name] = ack
            answer = await self._acknowledge([ack])
            del self._handled[name]
            self._delays.succeed(name)
            self.has_progressed = True
            if answer.get("skipped") or batch.up_to_date or batch.offset >= cursor.tail_offset:
                return
        raise _LeaseLost

    def _handle(self, name: str, batch: Batch, ack: dict[str, str]) -> object:
        """A blocking handler also runs to its end if the worker is cancelled meanwhile."""
        with self._session.runtime.watch_stop() as has_seen_stop:
            try:
                result = self._handler(name, batch)
            except Cancelled:
                if not has_seen_stop():
                    raise
        if has_seen_stop():
            raise _Stopped
        if not inspect.isawaitable(result):
            self._handled[name] = ack
        return result

    async def _acknowledge(
        self, acks: list[dict[str, str]], done: bool = False, retries: Retries = LIVE
    ) -> dict[str, Any]:
        """Without `done`, it also extends the lease."""
        if self._is_lost:
            raise _LeaseLost
        wake, path = self._wake, f"{self._path}/{'callback' if self._is_webhook else 'ack'}"
        body = {"wake_id": wake.wake_id, "generation": wake.generation, "acks": acks, "done": done}
        try:
            request = json_request("POST", path, body, bearer=wake.token)
            return await self._session.retry(lambda: self._send_ack(request), retries)
        except HeadwaterError as error:
            if error.code in ("FENCED", "TOKEN_INVALID", "TOKEN_EXPIRED", "SUBSCRIPTION_NOT_FOUND"):
                self._is_lost = True
                raise _LeaseLost from None
            raise

    async def _send_ack(self, request: Request) -> dict[str, Any]:
        """A success need not have the server's JSON."""
        response = await self._session.send(request)
        has_json = response.body and media_type(response.headers.get("Content-Type", "")) == JSON
        return dict(response.json()) if has_json else {}

    async def _extend_lease(self) -> None:
        """Each extension is its own task, so that one without a response delays no other."""
        scheduler, lease_ms = self._session.scheduler, self._lease_ms
        tasks: list[asyncio.Task[Any]] = []
        lookup = None
        try:
            while not self._is_lost:
                await scheduler.sleep((lease_ms or MIN_LEASE_MS) / 1000 / EXTENSIONS_PER_LEASE)
                if len(tasks) >= EXTENSIONS_PER_LEASE:
                    tasks.pop(0).cancel()
                tasks.append(scheduler.spawn(self._acknowledge([])))
                if not lease_ms and not lookup:
                    request = Request("GET", self._path, {"limit": "1"})
                    lookup = scheduler.spawn(self._session.json(request, NEVER))
                elif lookup and lookup.done() and not lookup.exception():
                    lease_ms = lookup.result()["lease_ttl_ms"]
        finally:
            for task in [*tasks, lookup] if lookup else tasks:
                task.cancel()

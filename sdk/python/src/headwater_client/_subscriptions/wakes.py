"""Processes a wake that has all pending streams, from a webhook or a wake stream."""

import asyncio
import math
import time
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from .._errors import Cancelled, HeadwaterError
from .._http import Request, json_request
from .._http.retries import LIVE, NEVER, Retries, backoff
from .._messages import JSON, media_type
from .._results import Cursor, Wake
from .._scheduler import GRACE_SECONDS
from .._session import Session
from .common import Processing, subscription_path
from .delivery import Ack, Delivery, Interrupted
from .heartbeats import Heartbeats

FIRST_REPEAT_SECONDS = 1.0
MAX_REPEAT_SECONDS = 60.0
MAX_DELAYED_STREAMS = 10_000
WAKE_ENDED = ("FENCED", "TOKEN_INVALID", "TOKEN_EXPIRED", "SUBSCRIPTION_NOT_FOUND")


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


class WakeRun(Delivery):
    """`lease_ms` is None for the wake of a webhook, which does not name it."""

    def __init__(
        self,
        session: Session,
        wake: Wake,
        lease_ms: int | None,
        processing: Processing,
        delays: Delays,
    ) -> None:
        seconds = math.inf if lease_ms is None else lease_ms / 1000
        self._heartbeats = Heartbeats[WakeRun](session, lambda _: self._heartbeat())
        super().__init__(session, wake.bucket_id, processing, self._heartbeats.pauses, seconds)
        self.has_progressed = False
        # The streams that have failed, or that wait after an earlier failure.
        self.postponed: list[str] = []
        self._wake = wake
        self._remaining = deque(cursor for cursor in wake.streams if cursor.pending)
        self._unfinished = len(self._remaining)
        self._delays = delays
        self._path = subscription_path(wake.bucket_id, wake.subscription_id)
        self._is_webhook = lease_ms is None
        self._lookup: asyncio.Task[None] | None = None

    async def run(self) -> None:
        self._heartbeats.add(self)
        try:
            await self._run_lanes()
            await self._report_loss()
            if self._must_pause():
                await self._scheduler.sleep(FIRST_REPEAT_SECONDS)
            if not (self.is_lost or self.has_ended):
                with suppress(Interrupted):
                    await self._send_retried(self._unsaved(), done=True)
        finally:
            self._end_watch()
            self._heartbeats.close()
            if self._lookup:
                self._lookup.cancel()
            if not self.has_ended:
                self._give_back()

    def _must_pause(self) -> bool:
        """The server would repeat the wake of a webhook at once."""
        return self._is_webhook and bool(self.postponed) and not self.is_lost

    def _give_back(self) -> None:
        """Another worker need not wait for the end of the lease."""
        acks = [] if self.is_lost else self._unsaved()
        with suppress(Cancelled):
            task = self._scheduler.spawn(self._send_retried(acks, done=True, retries=NEVER))
            self._scheduler.finish_before_close(task)
            self._scheduler.loop.call_later(GRACE_SECONDS, task.cancel)

    async def _run_lanes(self) -> None:
        """Returns or raises only after each lane has ended."""
        count = min(self._processing.concurrency, len(self._remaining))
        lanes = [asyncio.create_task(self._process_remaining()) for _ in range(count)]
        if not lanes:
            return
        try:
            ended, _ = await asyncio.wait(lanes, return_when=asyncio.FIRST_EXCEPTION)
            for lane in ended:
                lane.result()
        except BaseException:
            self.interrupt()
            await asyncio.gather(*lanes, return_exceptions=True)
            raise

    async def _process_remaining(self) -> None:
        """Each stream has a task of its own.

        So its handler can neither swallow the worker's cancellation, nor pass its context variables
        on to another stream.
        """
        continues = True
        while continues and self._remaining:
            continues = await asyncio.create_task(self._take_turn(self._remaining.popleft()))

    async def _take_turn(self, cursor: Cursor) -> bool:
        """Returns false if the wake is interrupted."""
        with self._until_interrupted():
            self._check_interruption()
            await self._process(cursor)
            self._unfinished -= 1
            return True
        return False

    async def _process(self, cursor: Cursor) -> None:
        name = cursor.stream_id
        if self._delays.seconds_left(name):
            self.postponed.append(name)
        elif error := await self._failure_of(cursor):
            if name in self._finished:
                self._note_progress(name)
            self._delays.fail(name)
            self.postponed.append(name)
            await self._report(name, error)

    async def _acknowledge(self, ack: Ack, is_last: bool) -> bool:
        done = is_last and self._unfinished == 1 and not self._must_pause()
        result = await self._send_retried(self._unsaved() if done else [ack], done)
        self._note_progress(ack["stream"])
        return not result.get("skipped")

    def _note_progress(self, name: str) -> None:
        self._delays.succeed(name)
        self.has_progressed = True

    async def _send_retried(
        self, acks: list[Ack], done: bool, retries: Retries = LIVE
    ) -> dict[str, Any]:
        return await self._session.retry(lambda: self._send(acks, done), retries)

    async def _send(self, acks: list[Ack], done: bool) -> dict[str, Any]:
        """Without `done`, it also extends the lease. A success need not have the server's JSON."""
        wake, path = self._wake, f"{self._path}/{'callback' if self._is_webhook else 'ack'}"
        body = {"wake_id": wake.wake_id, "generation": wake.generation, "acks": acks, "done": done}
        sent_at = self._scheduler.loop.time()
        self.ending_attempts += done
        try:
            response = await self._session.send(json_request("POST", path, body, wake.token))
        except HeadwaterError as error:
            if error.code not in WAKE_ENDED:
                raise
            self.note_refusal(of_ending=done)
            raise Interrupted from None
        self.confirm(sent_at)
        self.has_ended |= done
        has_json = response.body and media_type(response.headers.get("Content-Type", "")) == JSON
        return dict(response.json()) if has_json else {}

    async def _heartbeat(self) -> None:
        if self._is_webhook and not self._lookup:
            self._lookup = self._scheduler.spawn(self._look_up_lease())
        await self._send([], done=False)

    async def _look_up_lease(self) -> None:
        info = await self._session.json(Request("GET", self._path, {"limit": "1"}), NEVER)
        self.lease_seconds = info["lease_ttl_ms"] / 1000
        self.watch_lease()

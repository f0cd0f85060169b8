"""Shows that the writer of an answer lives while it stores no token.

A heartbeat sets the attributes of an empty stream beside the answer, because programs count the
answer's events, and its own attributes cannot be changed without a race with the application.
A writer that cannot create that stream appends an empty token, which all readers accept.
"""

import asyncio
import json
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Literal

from .._errors import ignoring
from .._http import Prepared, Request, json_request
from .._http.credentials import Credentials
from .._http.network import Network
from .._http.with_aiohttp import AiohttpTransport
from .._messages import JSON
from .._pin import Pin
from .._runtime import Runtime
from .._session import Session
from .._stream import AsyncStream

SUFFIX = ".hw-alive"
RUN_HEARTBEAT = {"type": "heartbeat"}
# The time between two heartbeats, and the timeout of each.
INTERVAL_SECONDS = 2.0
# An event loop that is late by this time counts as blocked.
LATE_SECONDS = 0.5
# Longer than an outage through which `finish_interrupted` retries.
TTL_SECONDS = 120
# Overload holds up the writers of all runs, and a request for each of them would prolong it.
MAX_OPEN_RUN_HEARTBEATS = 8
# With `--conceal`, a missing scope is a 404.
CANNOT_CREATE = (
    "FORBIDDEN",
    "STREAM_NOT_FOUND",
    "INVALID_STREAM_ID",
    "STREAM_LIMIT",
    "BUCKET_STREAM_LIMIT",
)


class Heartbeat:
    """`count_stored` returns the number of acknowledged tokens."""

    def __init__(self, answer: AsyncStream, count_stored: Callable[[], int]) -> None:
        self.checked_at = time.monotonic()
        # The server's URL and the headers with the last token, for the watchdog.
        self.template: Prepared | None = None
        self._answer = answer
        self._session = answer._session
        self._path = answer._address.path + SUFFIX
        self._count_stored = count_stored
        self._form: Literal["stream", "token"] | None = None
        self._task: asyncio.Task[None] | None = None

    def start(self, may_block: bool) -> None:
        """`may_block` says that the model is not asynchronous."""
        # `finish_interrupted` looks only into buckets.
        if self._answer._address.bucket:
            self._task = self._session.scheduler.spawn(self._run(may_block))

    async def stop(self) -> None:
        if self._task:
            self._task.cancel()
        if self._form == "stream":
            with suppress(Exception):
                await self._send(self._session, Request("DELETE", self._path))

    async def beat(self, session: Session) -> None:
        """Raises no error: the next heartbeat is the retry."""
        self._form = self._form or "stream"
        with suppress(Exception):
            if self._form == "stream":
                with ignoring(*CANNOT_CREATE):
                    return await self._set_attrs(session)
                self._form = "token"
            await self._append(session, {"type": "token", "text": ""})

    async def _append(self, session: Session, message: object) -> None:
        request = json_request("POST", self._answer._address.path, message)
        await self._send(session, request, self._answer._pin)

    async def _send(self, session: Session, request: Request, pin: Pin | None = None) -> None:
        request.headers = self._answer._address.write_headers(request.headers)
        await session.scheduler.run(session.send(request, pin), INTERVAL_SECONDS)

    async def _run(self, may_block: bool) -> None:
        # The model of a blocking client does not run on the event loop.
        watchdog = self._session.part(_Watchdog) if type(self._session.runtime) is Runtime else None
        try:
            while True:
                stored, self.checked_at = self._count_stored(), time.monotonic()
                if watchdog and (may_block or watchdog.has_seen_block):
                    await self._register(watchdog)
                slept_at = time.monotonic()
                try:
                    await self._session.scheduler.sleep(INTERVAL_SECONDS)
                finally:
                    was_blocked = time.monotonic() - slept_at > 2 * INTERVAL_SECONDS
                    if watchdog and was_blocked:
                        watchdog.has_seen_block = True
                if watchdog and was_blocked:
                    # The next block can begin before the heartbeat below has its response.
                    self.checked_at = time.monotonic()
                    await self._register(watchdog)
                if self._count_stored() == stored:
                    await self.beat(self._session)
        finally:
            if watchdog:
                watchdog.remove(self)

    async def _register(self, watchdog: "_Watchdog") -> None:
        watchdog.add(self)
        with suppress(Exception):
            self.template, _ = await self._session._prepare(Request("GET", ""), None)

    async def _set_attrs(self, session: Session) -> None:
        # Others only compare the value with an earlier one.
        attrs = {"heartbeat": time.time_ns() // 1_000_000}
        with ignoring("STREAM_NOT_FOUND"):
            return await self._send(session, json_request("PUT", f"{self._path}/attrs", attrs))
        headers = {
            "Content-Type": JSON,
            "Stream-Attrs": json.dumps(attrs),
            "Stream-Closed": "true",
            "Stream-TTL": str(TTL_SECONDS),
        }
        await self._send(session, Request("PUT", self._path, headers=headers))


class RunHeartbeat(Heartbeat):
    """Shows life while the writer of a run is held up, as by a long upload or a blocked loop.

    A run has its heartbeats in its own stream, where a reader with a signed link sees them.
    """

    async def beat(self, session: Session) -> None:
        # The watchdog would take a slow response for a blocked loop.
        self.checked_at = time.monotonic()
        with suppress(Exception):
            slots = session.part(_RunHeartbeatSlots)
            if not slots.locked():
                async with slots:
                    await self._append(session, RUN_HEARTBEAT)


class _RunHeartbeatSlots(asyncio.Semaphore):
    def __init__(self, _: Session) -> None:
        super().__init__(MAX_OPEN_RUN_HEARTBEATS)


class _Watchdog:
    """A thread that sends the heartbeats while a model blocks the application's event loop.

    The asynchronous client otherwise needs no thread. So this one serves only models that are not
    asynchronous, until the loop has been blocked once.
    """

    def __init__(self, session: Session) -> None:
        self._new_transport = session._new_transport
        if session.state.transport.may_add_credentials:
            # An HTTP client of the application works only on the blocked loop.
            self._new_transport = lambda: AiohttpTransport(Network(session._url, None))
        self.has_seen_block = False
        self._loop = session.scheduler.loop
        self._lock = threading.Lock()
        self._heartbeats: set[Heartbeat] = set()
        self._is_running = False

    def add(self, heartbeat: Heartbeat) -> None:
        with self._lock:
            self._heartbeats.add(heartbeat)
            if not self._is_running:
                # Python starts no thread while it exits.
                with suppress(RuntimeError):
                    threading.Thread(
                        target=self._watch, name="headwater-alive", daemon=True
                    ).start()
                    self._is_running = True

    def remove(self, heartbeat: Heartbeat) -> None:
        with self._lock:
            self._heartbeats.discard(heartbeat)

    def _watch(self) -> None:
        while True:
            time.sleep(LATE_SECONDS)
            with self._lock:
                if not self._heartbeats or self._loop.is_closed():
                    self._is_running = False
                    return
                due_at = time.monotonic() - INTERVAL_SECONDS - LATE_SECONDS
                late = [each for each in self._heartbeats if each.checked_at < due_at]
            if late and self._loop.is_running():
                asyncio.run(self._beat_all(late))

    async def _beat_all(self, late: list[Heartbeat]) -> None:
        await asyncio.gather(*map(self._beat, late), return_exceptions=True)

    async def _beat(self, heartbeat: Heartbeat) -> None:
        heartbeat.checked_at = time.monotonic()
        if not (template := heartbeat.template):
            return
        runtime = Runtime()
        session = Session(
            template.url,
            Credentials(None, True, runtime),
            runtime,
            self._new_transport,
            retry_for=0,
            follow_for=0,
            timeout=INTERVAL_SECONDS,
            headers=template.headers,
            multiplex=False,
        )
        try:
            await heartbeat.beat(session)
        finally:
            await session.close()

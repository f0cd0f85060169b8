"""The loop that claims streams of a pool for the free slots of a worker."""

import asyncio
from contextlib import suppress
from typing import Any, NoReturn

from .._errors import ClientClosed, foreign
from .._http import json_request
from .._http.retries import FIRST_DELAY_SECONDS, LIVE
from .._projection.group import GroupReads, groups
from .._scheduler import Signal
from .._session import Session
from .common import Processing
from .heartbeats import Heartbeats
from .pool_requests import Element, SharedRequests, send_wakes
from .pool_turn import Pool, Turn

# The server's limit.
MAX_CLAIM_WAKES = 500
# A turn that waits for its last ack has no slot, but still a lease.
MAX_TURNS_PER_SLOT = 2
# A younger claim may have its wakes on their way. A shutdown waits for them, to release them.
YOUNG_CLAIM_SECONDS = 0.5


class PoolWorker:
    def __init__(
        self, session: Session, bucket: str | None, path: str, name: str, processing: Processing
    ) -> None:
        self._session = session
        self._scheduler = session.scheduler
        self._path = path
        self._name = name
        # The slots in use. They are fewer than the concurrency after leases have run out.
        self._slots = processing.concurrency
        self._heartbeats = Heartbeats[Turn](session, self._send_heartbeat)
        acks, releases = (SharedRequests(session, f"{path}/{it}") for it in ("ack", "release"))
        pauses = self._heartbeats.pauses
        self._pool = Pool(
            session, bucket, processing, pauses, acks, releases, self._free_slot, self._fail
        )
        self._reads = GroupReads(session, bucket or "")
        self._turns: dict[Turn, asyncio.Task[None]] = {}
        # The turns that have a slot, each with the number of slots at its start.
        self._busy: dict[Turn, int] = {}
        self._shared_reads: set[asyncio.Task[bool]] = set()
        self._has_room = Signal()
        self._has_failed = Signal()
        self._error: BaseException | None = None
        self._is_stopping = False
        # When the open claim began.
        self._claimed_at: float | None = None

    async def run(self) -> NoReturn:
        claiming = self._scheduler.spawn(self._claim_until_stopped())
        claiming.add_done_callback(self._has_failed.notify)
        try:
            await self._scheduler.until(self._has_failed, lambda: self._error or claiming.done())
            raise self._error or claiming.exception() or asyncio.CancelledError
        finally:
            await self._shut_down(claiming)

    async def _shut_down(self, claiming: asyncio.Task[None]) -> None:
        """The heartbeats go on until the last handler has returned."""
        self._stop()
        try:
            if self._claimed_at is not None:
                seconds = self._claimed_at + YOUNG_CLAIM_SECONDS - self._scheduler.loop.time()
                with suppress(ClientClosed):
                    await self._scheduler.join(claiming, seconds)
            claiming.cancel()
            while self._turns:
                await asyncio.wait(self._turns.values())
        finally:
            for task in [claiming, *self._shared_reads, *self._turns.values()]:
                task.cancel()
            self._heartbeats.close()
            self._pool.acks.close()
            self._pool.releases.close()

    def _stop(self) -> None:
        self._is_stopping = True
        self._has_room.notify()
        for turn in self._turns:
            turn.stop()

    def _fail(self, error: BaseException) -> None:
        self._error = self._error or error
        self._is_stopping = True
        self._has_failed.notify()

    def _free_slot(self, turn: Turn) -> None:
        if (slots := self._busy.pop(turn, None)) and turn.has_expired:
            # Too many handlers may have blocked the event loop one after another.
            self._slots = min(self._slots, (slots + 1) // 2)
        self._has_room.notify()

    def _room(self) -> int:
        free = self._slots - len(self._busy)
        leases = MAX_TURNS_PER_SLOT * self._slots - len(self._turns)
        return max(min(free, leases, MAX_CLAIM_WAKES), 0)

    async def _claim_until_stopped(self) -> None:
        scheduler = self._scheduler
        while True:
            await scheduler.until(self._has_room, lambda: self._room() or self._is_stopping)
            if self._is_stopping:
                return
            began_at = scheduler.loop.time()
            if wakes := await self._session.retry(self._claim, LIVE):
                self._begin([Turn(self._pool, wake) for wake in wakes])
            else:
                # A server that drains responds at once.
                await scheduler.sleep(began_at + FIRST_DELAY_SECONDS - scheduler.loop.time())

    async def _claim(self) -> list[dict[str, Any]]:
        """One attempt."""
        if self._is_stopping or not self._room():
            return []
        body = {"worker": self._name, "limit": self._room()}
        request = json_request("POST", f"{self._path}/claim", body)
        request.headers |= self._session.prefer_wait
        request.is_claim = True
        self._claimed_at = self._scheduler.loop.time()
        try:
            response = await self._session.send(request)
        finally:
            self._claimed_at = None
        if not isinstance(wakes := response.json().get("wakes"), list):
            raise foreign("no wakes of a pool", response.status)
        return wakes

    def _begin(self, turns: list[Turn]) -> None:
        """The streams of a claim share reads. A lone one is read by its own request."""
        unstarted = iter(turns)
        for group in groups(turn.unread for turn in turns):
            shared_read = None
            if len(group) > 1 and not self._is_stopping:
                shared_read = self._scheduler.spawn(self._reads.read(group))
                self._shared_reads.add(shared_read)
                shared_read.add_done_callback(self._shared_reads.discard)
            for _ in group:
                self._start(next(unstarted), shared_read)

    def _start(self, turn: Turn, shared_read: asyncio.Task[bool] | None) -> None:
        def end(_: object) -> None:
            del self._turns[turn]
            self._heartbeats.remove(turn)
            if not (turn.is_lost or turn.failure):
                self._slots = min(self._slots + 1, self._pool.processing.concurrency)
            self._free_slot(turn)

        self._busy[turn] = self._slots
        self._heartbeats.add(turn)
        if self._is_stopping:
            turn.stop()
        # Not the scheduler's task, since a handler must be cancelled only once.
        self._turns[turn] = asyncio.create_task(turn.run(shared_read))
        self._turns[turn].add_done_callback(end)

    async def _send_heartbeat(self, turns: list[Turn]) -> None:
        """No rate limit or full disk refuses it, as long as it has no acks."""
        elements = [Element(turn, {"lease": turn.lease}) for turn in turns]
        await send_wakes(self._session, f"{self._path}/ack", elements)

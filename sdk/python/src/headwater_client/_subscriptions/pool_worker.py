"""The loop that claims streams of pools for the free slots of a worker."""

import asyncio
from abc import ABC, abstractmethod
from collections import defaultdict
from contextlib import suppress
from contextvars import copy_context
from typing import Any, NoReturn

from .._errors import ClientClosed, foreign
from .._http import json_request
from .._http.retries import FIRST_DELAY_SECONDS, LIVE
from .._projection.feed import Entry
from .._projection.group import GroupReads, Unread, groups
from .._scheduler import GRACE_SECONDS, Signal
from .._session import Session
from .common import Processing
from .heartbeats import Heartbeats
from .pool_requests import Element, Refill, SharedRequests, parse_answer, send_wakes
from .pool_turn import Pool, Turn

# The server's limit.
MAX_CLAIM_WAKES = 500
# A younger claim may have its wakes on their way. A shutdown waits for them, to release them.
YOUNG_CLAIM_SECONDS = 0.5


class SlotWorker(ABC):
    """Gives each wake a slot. `path` is what its claims go to."""

    def __init__(self, session: Session, path: str, name: str, processing: Processing) -> None:
        self._session = session
        self._scheduler = session.scheduler
        self._path = path
        self._name = name
        self._processing = processing
        # The slots in use. They are fewer than the concurrency after leases have run out.
        self._slots = processing.concurrency
        # The slots that are kept for the wakes of open claims.
        self._reserved = 0
        self._heartbeats = Heartbeats[Turn](session, self._send_heartbeat)
        # Handlers need the caller's context, which the task of an ack lacks.
        self._context = copy_context()
        # Each turn has a slot until its lease has ended. The number is `_slots` at its start.
        self._turns: dict[Turn, tuple[asyncio.Task[None], int]] = {}
        self._shared_reads: set[asyncio.Task[bool]] = set()
        self._has_room = Signal()
        self._has_failed = Signal()
        self._error: BaseException | None = None
        self._is_stopping = False
        # When the open claims began that can bring wakes.
        self._claimed_at: list[float] = []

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
        acks_until = self._scheduler.loop.time() + GRACE_SECONDS
        try:
            if self._claimed_at:
                seconds = self._claimed_at[-1] + YOUNG_CLAIM_SECONDS - self._scheduler.loop.time()
                with suppress(ClientClosed):
                    await self._scheduler.join(claiming, seconds)
            claiming.cancel()
            await self._await_turns()
            await self._await_last_wakes(acks_until - self._scheduler.loop.time())
        finally:
            for task in [claiming, *self._shared_reads, *self._running()]:
                task.cancel()
            self._heartbeats.close()

    async def _await_last_wakes(self, seconds: float) -> None:
        """Waits for wakes that can still arrive without a claim."""
        return

    def _running(self) -> list[asyncio.Task[None]]:
        return [task for task, _ in self._turns.values() if not task.done()]

    async def _await_turns(self) -> None:
        while tasks := self._running():
            await asyncio.wait(tasks)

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
        _, slots = self._turns.pop(turn)
        self._heartbeats.remove(turn)
        if turn.has_expired:
            # Too many handlers may have blocked the event loop one after another.
            self._slots = min(self._slots, (slots + 1) // 2)
        elif self._slots < self._processing.concurrency and not (turn.is_lost or turn.failure):
            self._slots += 1
        if len(self._turns) < self._slots:
            self._has_room.notify()

    def _room(self) -> int:
        return max(min(self._slots - len(self._turns) - self._reserved, MAX_CLAIM_WAKES), 0)

    @abstractmethod
    async def _claim_until_stopped(self) -> None: ...

    def _new_pool(self, bucket: str | None, path: str, refill: Refill | None) -> Pool:
        session, concurrency = self._session, self._processing.concurrency
        return Pool(
            session,
            bucket,
            path,
            self._processing,
            self._heartbeats.pauses,
            SharedRequests(session, f"{path}/ack", refill, concurrency),
            SharedRequests(session, f"{path}/release", refill, concurrency),
            GroupReads(session, bucket or ""),
            self._free_slot,
            self._fail,
        )

    async def _send_claim(self, limit: int, query: dict[str, str], waits: bool) -> dict[str, Any]:
        """One attempt."""
        body = {"worker": self._name, "limit": limit}
        request = json_request("POST", f"{self._path}/claim", body)
        request.query = query
        request.headers |= self._session.prefer_wait if waits else {"Prefer": "wait=0"}
        request.is_claim = waits
        began_at = self._scheduler.loop.time()
        if limit:
            self._claimed_at.append(began_at)
        try:
            response = await self._session.send(request)
        finally:
            if limit:
                self._claimed_at.remove(began_at)
        if not isinstance((answer := parse_answer(response)).get("wakes"), list):
            raise foreign("no wakes of a pool", response.status)
        return answer

    def _receive(
        self, pool: Pool, wakes: list[dict[str, Any]], entries: list[Entry], slots: int
    ) -> None:
        """The wakes and the entries are all of `pool`."""
        by_name = {entry["stream"]: entry for entry in entries}
        turns = [Turn(pool, it, by_name.get(it["streams"][0]["path"])) for it in wakes]
        # A turn that is stopped only releases its wake.
        for turn in turns if self._is_stopping else turns[slots:]:
            turn.stop()
        self._context.run(self._begin, pool, turns)

    def _begin(self, pool: Pool, turns: list[Turn]) -> None:
        reads = {} if self._is_stopping else self._start_reads(pool, turns)
        for turn in turns:
            self._heartbeats.add(turn)
            # Not the scheduler's task, since a handler must be cancelled only once.
            task = self._scheduler.loop.create_task(turn.run(reads.get(turn)))
            self._turns[turn] = task, self._slots

    def _start_reads(self, pool: Pool, turns: list[Turn]) -> dict[Turn, asyncio.Task[bool]]:
        """The streams of a claim share reads. A lone one is read by its own request."""
        unread = {turn: turn.first for turn in turns if isinstance(turn.first, Unread)}
        remaining, reads = iter(unread), {}
        for group in groups(unread.values()):
            members = [next(remaining) for _ in group]
            if len(group) > 1:
                self._shared_reads.add(read := self._scheduler.spawn(pool.reads.read(group)))
                read.add_done_callback(self._shared_reads.discard)
                reads.update(dict.fromkeys(members, read))
        return reads

    async def _send_heartbeat(self, turns: list[Turn]) -> None:
        """No rate limit or full disk refuses it, as long as it has no acks."""
        by_pool = defaultdict(list)
        for turn in turns:
            by_pool[turn.pool.path].append(Element(turn, {"lease": turn.lease}))
        sends = [send_wakes(self._session, f"{path}/ack", it) for path, it in by_pool.items()]
        for result in await asyncio.gather(*sends, return_exceptions=True):
            if isinstance(result, BaseException):
                raise result


class PoolWorker(SlotWorker):
    """The worker of one pool. The last ack of a turn claims the next stream for its slot."""

    def __init__(
        self, session: Session, bucket: str | None, path: str, name: str, processing: Processing
    ) -> None:
        super().__init__(session, path, name, processing)
        self._pool = self._new_pool(bucket, path, self)

    async def _shut_down(self, claiming: asyncio.Task[None]) -> None:
        try:
            await super()._shut_down(claiming)
        finally:
            self._pool.acks.close()
            self._pool.releases.close()

    async def _await_last_wakes(self, seconds: float) -> None:
        """An ack from before the stop can bring wakes, whose turns release them."""
        if acks := self._pool.acks.requests:
            await asyncio.wait(acks, timeout=seconds)
            await self._await_turns()

    async def _claim_until_stopped(self) -> None:
        scheduler = self._scheduler
        while True:
            await scheduler.until(self._has_room, lambda: self._room() or self._is_stopping)
            if self._is_stopping:
                return
            began_at = scheduler.loop.time()
            if wakes := await self._session.retry(self._claim, LIVE):
                self.receive(wakes, [], len(wakes))
            else:
                # A server that drains responds at once.
                await scheduler.sleep(began_at + FIRST_DELAY_SECONDS - scheduler.loop.time())

    async def _claim(self) -> list[dict[str, Any]]:
        """One attempt."""
        if self._is_stopping or not self._room():
            return []
        wakes: list[dict[str, Any]] = (await self._send_claim(self._room(), {}, True))["wakes"]
        return wakes

    def claim_for(self, ending: int) -> dict[str, object] | None:
        limit = 0 if self._is_stopping else ending - max(len(self._turns) - self._slots, 0)
        return {"worker": self._name, "limit": limit} if limit > 0 else None

    def receive(self, wakes: list[dict[str, Any]], entries: list[Entry], slots: int) -> None:
        self._receive(self._pool, wakes, entries, slots)

"""Sends appends. Those that wait for other requests of their bucket share one request."""

import asyncio
from collections import deque
from dataclasses import dataclass, field
from typing import Any

from .._address import shared_path
from .._errors import HeadwaterError, incomplete
from .._http import Request
from .._http.retries import Retries, is_temporary
from .._http.suspensions import Suspensions
from .._messages import FRAMES, join_frames, to_json
from .._results import Appended
from .._scheduler import Signal
from .._session import Session
from .append import Append
from .spacing import STALLED_REQUESTS, spacing_seconds

MAX_SHARED_APPEND_BYTES = 256 << 10
MAX_REQUEST_APPENDS = 1000
MAX_REQUEST_BYTES = 2 << 20


async def store(session: Session, append: Append, retries: Retries | None = None) -> Appended:
    """Stores an append once. Without a producer, it gets a temporary one."""
    appends, producers = session.part(SharedAppends), session.state.producers
    if append.producer:
        return await session.retry(lambda: appends.attempt(append), retries)
    append.producer = producers.take(append.address)
    try:
        return await session.retry(lambda: appends.attempt(append), retries)
    finally:
        producers.give_back(append.address, append.producer)


@dataclass(slots=True, eq=False)
class _Ticket:
    """An attempt in a queue. If it is done without a result or an error, it is sent alone."""

    append: Append
    changed: Signal = field(default_factory=Signal)
    is_done: bool = False
    result: dict[str, Any] | None = None
    error: BaseException | None = None
    # The number of the token with which the result was obtained.
    token_number: int = 0
    request: "_SharedRequest | None" = None

    def finish(self) -> None:
        self.is_done = True
        self.changed.notify()


@dataclass(slots=True)
class _SharedRequest:
    task: asyncio.Task[None]
    waiting: int


@dataclass(slots=True)
class _Queue:
    bucket: str
    in_flight: int = 0
    appends_in_flight: int = 0
    # When the newest request began.
    sent_at: float = 0
    tickets: deque[_Ticket] = field(default_factory=deque)
    timer: asyncio.TimerHandle | None = None


class SharedAppends:
    def __init__(self, session: Session) -> None:
        self._session = session
        self._scheduler = session.scheduler
        # Only for buckets with a request in flight.
        self._queues: dict[str, _Queue] = {}
        self._refused = Suspensions()

    async def attempt(self, append: Append) -> Appended:
        bucket = append.address.bucket
        if not append.must_share and not self._can_share(append):
            return await append.send_alone(self._session)
        queue = self._queue(bucket)
        if append.must_share or queue.tickets or self._rest_of_pause(queue):
            rechecks = self._session.credentials.rechecks
            ticket = await self._wait(queue, _Ticket(append))
            if ticket.error:
                raise ticket.error
            if ticket.result and not await self._can_use_other_token(ticket, rechecks):
                return append.shared_result(ticket.result)
            queue = self._queue(bucket)
        self._begin_request(queue, 1)
        try:
            return await append.send_alone(self._session)
        finally:
            self._end_request(queue, 1)

    async def _can_use_other_token(self, ticket: _Ticket, rechecks: int) -> bool:
        if ticket.result is None or ticket.result["status"] != 403:
            return False
        return await self._session.has_other_token_than(ticket.token_number, rechecks)

    def _can_share(self, append: Append) -> bool:
        if not self._session.shares_appends or append.address.bucket in self._refused:
            return False
        if append.must_go_alone or (append.numbers_each and append.is_batch):
            return False
        return bool(append.messages) and append.size <= MAX_SHARED_APPEND_BYTES

    def _queue(self, bucket: str) -> _Queue:
        return self._queues.get(bucket) or self._queues.setdefault(bucket, _Queue(bucket))

    async def _wait(self, queue: _Queue, ticket: _Ticket) -> _Ticket:
        queue.tickets.append(ticket)
        if not queue.timer:
            self._schedule(queue)
        try:
            await self._scheduler.until(ticket.changed, lambda: ticket.is_done)
        except BaseException:
            ticket.is_done = True
            if request := ticket.request:
                request.waiting -= 1
                if not request.waiting:
                    request.task.cancel()
            raise
        return ticket

    def _rest_of_pause(self, queue: _Queue) -> float:
        ends_at = queue.sent_at + spacing_seconds(queue.in_flight, queue.appends_in_flight)
        return max(0, ends_at - self._scheduler.loop.time())

    def _schedule(self, queue: _Queue) -> None:
        if queue.timer:
            queue.timer.cancel()
        seconds = self._rest_of_pause(queue)
        queue.timer = self._scheduler.loop.call_later(seconds, self._flush, queue)

    def _begin_request(self, queue: _Queue, appends: int) -> None:
        queue.in_flight += 1
        queue.appends_in_flight += appends
        queue.sent_at = self._scheduler.loop.time()

    def _end_request(self, queue: _Queue, appends: int) -> None:
        queue.in_flight -= 1
        queue.appends_in_flight -= appends
        if queue.tickets and self._rest_of_pause(queue):
            self._schedule(queue)
        else:
            self._flush(queue)

    def _flush(self, queue: _Queue) -> None:
        if queue.timer:
            queue.timer.cancel()
            queue.timer = None
        while not self._scheduler.is_closed and (tickets := _take(queue.tickets)):
            # A single append begins its request only when its task runs again.
            queue.sent_at = self._scheduler.loop.time()
            if len(tickets) == 1 and not tickets[0].append.must_share:
                tickets[0].finish()
            else:
                self._start(queue, tickets)
            if queue.tickets and queue.in_flight >= STALLED_REQUESTS:
                self._schedule(queue)
                break
        if not queue.in_flight and self._queues.get(queue.bucket) is queue:
            del self._queues[queue.bucket]

    def _start(self, queue: _Queue, tickets: list[_Ticket]) -> None:
        task = self._scheduler.spawn(self._send(queue.bucket, tickets))
        request = _SharedRequest(task, len(tickets))
        for ticket in tickets:
            ticket.request = request
        self._begin_request(queue, len(tickets))

        def end(_: object) -> None:
            for ticket in tickets:
                ticket.request = None
                if not ticket.is_done:
                    is_cut = task.cancelled()
                    ticket.error = incomplete("it was cancelled") if is_cut else task.exception()
                    ticket.finish()
            self._end_request(queue, len(tickets))

        task.add_done_callback(end)

    async def _send(self, bucket: str, tickets: list[_Ticket]) -> None:
        session = self._session
        await session.credentials.get(self._scheduler, session.timeout)
        token_number = session.credentials.number
        # An append that is cancelled by now has given back its producer.
        if not (tickets := [ticket for ticket in tickets if not ticket.is_done]):
            return
        try:
            frames = [to_json({"appends": [ticket.append.shared_entry() for ticket in tickets]})]
        except (TypeError, ValueError):
            # Each append goes alone, so that a wrong argument fails only its own call.
            return
        for ticket in tickets:
            frames += ticket.append.messages
        path, headers = shared_path("append", bucket), {"Content-Type": FRAMES}
        request = Request("POST", path, {}, headers, join_frames(frames), is_shared=True)
        try:
            results = (await session.send(request)).json()["results"]
        except HeadwaterError as error:
            if is_temporary(error):
                raise
            if error.status not in (400, 413) and error._refused_token is None:
                self._refused.add(bucket)
        except Exception:
            # A hook of the application's HTTP client can need the context of a caller.
            self._refused.add(bucket)
        else:
            for ticket, result in zip(tickets, results, strict=True):
                ticket.result = result
                ticket.token_number = token_number
                ticket.finish()


def _take(waiting: deque[_Ticket]) -> list[_Ticket]:
    """The tickets of the next request, without the cancelled ones."""
    tickets: list[_Ticket] = []
    size = 0
    while waiting and len(tickets) < MAX_REQUEST_APPENDS and size < MAX_REQUEST_BYTES:
        if not (ticket := waiting.popleft()).is_done:
            tickets.append(ticket)
            size += ticket.append.size
    return tickets

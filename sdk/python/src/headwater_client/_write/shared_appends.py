"""Sends appends. Those that wait for other requests of their bucket share one request.

A lease covers a whole request, so the appends of each lease have their own queue.
"""

import asyncio
from collections import deque
from copy import copy
from dataclasses import dataclass, field
from typing import Any

from .._address import Address, shared_path
from .._errors import HeadwaterError, incomplete
from .._http import Request
from .._http.retries import Retries, is_temporary
from .._http.suspensions import Suspensions
from .._messages import FRAMES, join_frames, to_json
from .._results import Appended
from .._session import Session
from .append import Append
from .joined import JoinedAppend, JoinedFailure, groups_of, is_refusal
from .spacing import MAX_SECONDS, STALLED_REQUESTS, spacing_seconds
from .tickets import Ticket, carry

MAX_SHARED_APPEND_BYTES = 256 << 10
MAX_REQUEST_APPENDS = 1000
MAX_REQUEST_BYTES = 2 << 20


async def store(session: Session, append: Append, retries: Retries | None = None) -> Appended:
    """Stores an append once. Without a producer, it gets a temporary one when it is sent."""
    appends, own_producer = session.part(SharedAppends), append.producer
    try:
        return await session.retry(lambda: appends.attempt(Ticket(append)), retries)
    except JoinedFailure as failure:
        error = failure.error
    finally:
        if not own_producer:
            appends.give_back_producer(append)
    raise (copy(error) if isinstance(error, HeadwaterError) else error) from error.__cause__


@dataclass(slots=True)
class _Queue:
    # The bucket and the lease.
    key: tuple[str, str]
    in_flight: int = 0
    appends_in_flight: int = 0
    # When the newest request began.
    sent_at: float = 0
    tickets: deque[Ticket] = field(default_factory=deque)
    timer: asyncio.TimerHandle | None = None


class SharedAppends:
    def __init__(self, session: Session) -> None:
        self._session = session
        self._scheduler = session.scheduler
        # Only those with a request in flight.
        self._queues: dict[tuple[str, str], _Queue] = {}
        self._refused = Suspensions()
        self._producers = session.state.producers
        # The tickets that are done, and whose callers have not run since.
        self._resuming: set[Ticket] = set()
        self._finished_at = 0.0

    async def attempt(self, ticket: Ticket) -> Appended:
        append = ticket.append
        if not ticket.is_queued:
            if not append.must_share and not self._can_share(ticket):
                return await self._numbered(append).send_alone(self._session)
            queue = self._queue(append.address)
            if append.must_share or queue.tickets or self._rest_of_pause(queue):
                self._enqueue(queue, ticket)
        if ticket.is_queued and (appended := await self._result_of(ticket)):
            return appended
        queue = self._queue(append.address)
        self._begin_request(queue, 1)
        try:
            return await self._numbered(append).send_alone(self._session)
        finally:
            self._end_request(queue, 1)

    def give_back_producer(self, append: Append) -> None:
        if append.producer:
            self._producers.give_back(append.address, append.producer)

    def _numbered(self, append: Append) -> Append:
        append.producer = append.producer or self._producers.take(append.address)
        return append

    def _can_share(self, ticket: Ticket) -> bool:
        append = ticket.append
        if not self._session.shares_appends or append.address.bucket in self._refused:
            return False
        if append.must_go_alone or (append.numbers_each and append.is_batch):
            return False
        return bool(append.messages) and ticket.size <= MAX_SHARED_APPEND_BYTES

    def _queue(self, address: Address) -> _Queue:
        key = address.bucket, address.lease
        return self._queues.get(key) or self._queues.setdefault(key, _Queue(key))

    def _enqueue(self, queue: _Queue, ticket: Ticket) -> None:
        ticket.is_queued = True
        queue.tickets.append(ticket)
        if not queue.timer:
            self._schedule(queue)

    async def _result_of(self, ticket: Ticket) -> Appended | None:
        """None if the append has to be sent alone."""
        session = self._session
        rechecks = session.credentials.rechecks
        try:
            await self._scheduler.until(ticket.changed, lambda: ticket.is_done)
        except BaseException:
            ticket.abandon()
            raise
        finally:
            self._note_resumed(ticket)
        if ticket.error:
            raise ticket.error
        if not (result := ticket.result):
            return ticket.appended
        if result["status"] == 403 and await session.has_other_token_than(
            ticket.token_number, rechecks
        ):
            return None
        return ticket.append.shared_result(result)

    def _finish(self, ticket: Ticket) -> None:
        ticket.is_done = True
        if ticket.changed.waiters:
            self._resuming.add(ticket)
            self._finished_at = self._scheduler.loop.time()
            ticket.changed.notify()

    def _note_resumed(self, ticket: Ticket) -> None:
        if ticket in self._resuming:
            self._resuming.remove(ticket)
            if not self._resuming:
                for queue in self._queues.values():
                    if queue.tickets:
                        self._schedule(queue)

    def _rest_of_pause(self, queue: _Queue) -> float:
        ends_at = queue.sent_at + spacing_seconds(queue.in_flight, queue.appends_in_flight)
        if self._resuming:
            # The callers of one response tend to append again, and can share the next request.
            ends_at = max(ends_at, self._finished_at + MAX_SECONDS)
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
                self._finish(tickets[0])
            else:
                self._start(queue, tickets)
            if queue.tickets and queue.in_flight >= STALLED_REQUESTS:
                self._schedule(queue)
                break
        if not queue.in_flight and self._queues.get(queue.key) is queue:
            del self._queues[queue.key]

    def _start(self, queue: _Queue, tickets: list[Ticket]) -> None:
        count = len(tickets)
        task = self._scheduler.spawn(self._send(tickets[0].append.address, tickets))
        carry(task, tickets)
        self._begin_request(queue, count)

        def end(_: object) -> None:
            self._finish_all(tickets, _error_of(task))
            self._end_request(queue, count)

        task.add_done_callback(end)

    def _finish_all(self, tickets: list[Ticket], error: BaseException | None) -> None:
        for ticket in tickets:
            ticket.carrier = None
            if not ticket.is_done:
                ticket.error = error
                self._finish(ticket)

    async def _send(self, address: Address, tickets: list[Ticket]) -> None:
        """Changes `tickets` into those of the request's elements. `address` is that of any one."""
        session = self._session
        await session.credentials.get(self._scheduler, session.timeout)
        token_number = session.credentials.number
        groups = groups_of([ticket for ticket in tickets if not ticket.is_done])
        tickets[:] = [self._join(group) if len(group) > 1 else group[0] for group in groups]
        if not tickets or not (task := asyncio.current_task()):
            return
        carry(task, tickets)
        try:
            entries = [self._numbered(ticket.append).shared_entry() for ticket in tickets]
            frames = [to_json({"appends": entries})]
        except (TypeError, ValueError):
            # Each append goes alone, so that a wrong argument fails only its own call.
            return
        for ticket in tickets:
            frames += ticket.append.messages
        path = shared_path("append", address.bucket)
        headers = address.write_headers({"Content-Type": FRAMES})
        request = Request("POST", path, {}, headers, join_frames(frames), is_shared=True)
        try:
            results = (await session.send(request)).json()["results"]
        except Exception as error:
            if isinstance(error, HeadwaterError) and (
                is_temporary(error) or error.code == "FENCED"
            ):
                raise
            self._note_failure(address.bucket, tickets, error)
        else:
            for ticket, result in zip(tickets, results, strict=True):
                ticket.result, ticket.token_number = result, token_number
            self._finish_all(tickets, None)

    def _note_failure(self, bucket: str, tickets: list[Ticket], error: Exception) -> None:
        """The error can be that of a hook of the application's client, which needs a caller."""
        is_refused = isinstance(error, HeadwaterError) and is_refusal(error)
        for ticket in tickets:
            ticket.is_in_doubt = not is_refused
        if not isinstance(error, HeadwaterError) or (
            error.status not in (400, 413) and error._refused_token is None
        ):
            self._refused.add(bucket)

    def _join(self, tickets: list[Ticket]) -> Ticket:
        """Starts an append in the place of these, and returns the ticket of its first attempt."""
        joined = JoinedAppend(tickets)
        first = Ticket(joined.append)
        first.is_queued = True
        task = self._scheduler.spawn(joined.store(self._session, first, self.attempt))
        carry(task, tickets)

        def end(_: object) -> None:
            first.abandon()
            self.give_back_producer(joined.append)
            error = _error_of(task)
            self._finish_all(tickets, error and JoinedFailure(error))

        task.add_done_callback(end)
        return first


def _error_of(task: asyncio.Task[Any]) -> BaseException | None:
    return incomplete("it was cancelled") if task.cancelled() else task.exception()


def _take(waiting: deque[Ticket]) -> list[Ticket]:
    """The tickets of the next request, without the cancelled ones."""
    tickets: list[Ticket] = []
    size = 0
    while waiting and len(tickets) < MAX_REQUEST_APPENDS and size < MAX_REQUEST_BYTES:
        if not (ticket := waiting.popleft()).is_done:
            tickets.append(ticket)
            size += ticket.size
    return tickets

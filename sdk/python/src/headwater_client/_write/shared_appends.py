"""Sends appends. Those that wait for other requests of their bucket share one request.

A lease covers a whole request, so the appends of each lease have their own queue.
"""

import asyncio
from collections import deque
from dataclasses import dataclass, field
from itertools import islice
from typing import Any

from .._address import Address, shared_path
from .._errors import Cancelled, HeadwaterError, incomplete
from .._http import Request
from .._http.retries import Retries, is_temporary
from .._http.short_wait import end_of_retries
from .._http.suspensions import Suspensions
from .._messages import FRAMES, join_frames, to_json
from .._results import Appended
from .._session import Session
from .append import Append, earliest_end
from .spacing import MAX_SECONDS, STALLED_REQUESTS, spacing_seconds
from .tickets import Ticket, carry

MAX_REQUEST_APPENDS = 1000
# With the names and producers, a request stays below the 1 MiB that many proxies allow.
MAX_REQUEST_BYTES = 512 << 10

# None if the append was refused, but may succeed in another request or with another token.
Outcome = Appended | HeadwaterError | None


async def store(session: Session, append: Append, retries: Retries | None = None) -> Appended:
    """Stores an append once, and waits for no other. It gets a temporary producer if needed."""
    appends, own_producer = session.part(SharedAppends), append.producer
    append.retried_until = end_of_retries(retries or session.single)
    try:
        return await session.retry(lambda: appends.attempt(append), retries)
    finally:
        if not own_producer:
            appends.give_back_producer(append)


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

    def is_open(self, address: Address) -> bool:
        """False without `multiplex`, and for a while after the route was refused."""
        return self._session.multiplex and address.bucket not in self._refused

    async def attempt(self, append: Append, token: str | None = None) -> Appended:
        """`token` is the caller's, if the token function has been called for it already."""
        session = self._session
        may_share = session.shares_appends and self.is_open(append.address)
        if not append.must_share and not (may_share and append.fits_shared_request):
            return await self._numbered(append).send_alone(session, token)
        queue = self._queue(append.address)
        if append.must_share or queue.tickets or self._rest_of_pause(queue):
            [outcome] = await self._wait_in(queue, Ticket([append]))
            if isinstance(outcome, HeadwaterError):
                raise outcome
            if outcome:
                return outcome
            queue = self._queue(append.address)
        self._begin_request(queue, 1)
        try:
            return await self._numbered(append).send_alone(self._session)
        finally:
            self._end_request(queue, 1)

    async def attempt_together(self, appends: list[Append], token: str | None) -> list[Outcome]:
        """Sends appends to one stream in one request."""
        session, address = self._session, appends[0].address
        # A call that is cancelled while these wait gives its producer back.
        appends = list(map(self._numbered, appends))
        try:
            if session.shares_appends:
                return await self._wait_in(self._queue(address), Ticket(appends))
            # The age of a retry must include the wait for a slot.
            async with session.slot_for(Request("POST", address.path), token or ""):
                results = await self._request(appends, token)
        except HeadwaterError as error:
            return [error] * len(appends)
        return list(map(_outcome_of, appends, results)) if results else [None] * len(appends)

    def give_back_producer(self, append: Append) -> None:
        if append.producer:
            self._producers.give_back(append.address, append.producer)

    def _numbered(self, append: Append) -> Append:
        append.producer = append.producer or self._producers.take(append.address)
        return append

    def _queue(self, address: Address) -> _Queue:
        key = address.bucket, address.lease
        return self._queues.get(key) or self._queues.setdefault(key, _Queue(key))

    async def _wait_in(self, queue: _Queue, ticket: Ticket) -> list[Outcome]:
        session = self._session
        rechecks = session.credentials.rechecks
        queue.tickets.append(ticket)
        if not queue.timer:
            self._schedule(queue)
        try:
            await self._scheduler.until(ticket.changed, lambda: ticket.is_done)
        except BaseException:
            ticket.abandon()
            raise
        finally:
            self._note_resumed(ticket)
        if ticket.error:
            raise ticket.error
        if not ticket.results:
            return [None] * len(ticket.appends)
        outcomes = list(map(_outcome_of, ticket.appends, ticket.results))
        is_forbidden = [result["status"] == 403 for result in ticket.results]
        if any(is_forbidden) and await session.has_other_token_than(ticket.token_number, rechecks):
            return [None if is_forbidden[at] else each for at, each in enumerate(outcomes)]
        return outcomes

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
            first, *others = tickets[0].appends
            if len(tickets) == 1 and not others and not first.must_share:
                self._finish(tickets[0])
            else:
                self._start(queue, tickets)
            if queue.tickets and queue.in_flight >= STALLED_REQUESTS:
                self._schedule(queue)
                break
        if not queue.in_flight and self._queues.get(queue.key) is queue:
            del self._queues[queue.key]

    def _start(self, queue: _Queue, tickets: list[Ticket]) -> None:
        count = sum(len(ticket.appends) for ticket in tickets)
        task = self._scheduler.spawn(self._send(tickets))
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

    async def _send(self, tickets: list[Ticket]) -> None:
        session = self._session
        await session.credentials.get(self._scheduler, session.timeout)
        token_number = session.credentials.number
        tickets = [ticket for ticket in tickets if not ticket.is_done]
        appends = [append for ticket in tickets for append in ticket.appends]
        if appends and (results := await self._request(appends)):
            remaining = iter(results)
            for ticket in tickets:
                ticket.results = list(islice(remaining, len(ticket.appends)))
                ticket.token_number = token_number
            self._finish_all(tickets, None)

    async def _request(
        self, appends: list[Append], token: str | None = None
    ) -> list[dict[str, Any]] | None:
        """None if the request is refused as a whole. With a `token`, it is for one caller."""
        address = appends[0].address
        try:
            entries = [self._numbered(append).shared_entry() for append in appends]
            frames = [to_json({"appends": entries})]
        except (TypeError, ValueError):
            # A wrong argument must fail only its own call.
            return None
        for append in appends:
            frames += append.messages
        path, body = shared_path("append", address.bucket), join_frames(frames)
        headers = address.write_headers({"Content-Type": FRAMES})
        request = Request("POST", path, {}, headers, body, token=token, is_shared=token is None)
        try:
            response = await self._session.send(request, None, earliest_end(appends))
            results: list[dict[str, Any]] = response.json()["results"]
        except HeadwaterError as error:
            if is_temporary(error) or error.code == "FENCED":
                raise
            is_of_token = error._refused_token is not None or (
                token is not None and error.status in (401, 403)
            )
            if error.status not in (400, 413) and not is_of_token:
                self._refused.add(address.bucket)
        except Cancelled:
            raise
        except Exception:
            # A hook of the application's HTTP client may have failed because it needs a caller.
            self._refused.add(address.bucket)
        else:
            if len(results) != len(appends):
                raise incomplete("it has another number of results")
            return results
        return None


def _outcome_of(append: Append, result: dict[str, Any]) -> Outcome:
    try:
        return append.shared_result(result)
    except HeadwaterError as error:
        return error


def _error_of(task: asyncio.Task[Any]) -> BaseException | None:
    return incomplete("it was cancelled") if task.cancelled() else task.exception()


def _take(waiting: deque[Ticket]) -> list[Ticket]:
    """The tickets of the next request, without the cancelled ones."""
    tickets: list[Ticket] = []
    count = size = 0
    while waiting:
        if not (ticket := waiting[0]).is_done:
            count, size = count + len(ticket.appends), size + ticket.size
            if tickets and (count > MAX_REQUEST_APPENDS or size > MAX_REQUEST_BYTES):
                break
            tickets.append(ticket)
        waiting.popleft()
    return tickets

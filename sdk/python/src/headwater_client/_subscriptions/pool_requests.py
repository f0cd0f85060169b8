"""The acks, releases and heartbeats of a pool's worker. Its wakes share each request."""

import asyncio
import json
from collections import deque
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from .._errors import HeadwaterError, foreign, incomplete, refusal
from .._http import json_request
from .._http.retries import LIVE
from .._messages import JSON, media_type
from .._scheduler import Signal
from .._session import Session
from .._write.joined import STATUSES_OF_CONTENT
from .._write.spacing import spacing_seconds
from .delivery import Delivery
from .heartbeats import MAX_REQUEST_WAKES

LEASE_ENDED = ("FENCED", "SUBSCRIPTION_NOT_FOUND")
# The server's limit.
MAX_BODY_BYTES = 256 << 10
BYTES_PER_WAKE = MAX_BODY_BYTES // MAX_REQUEST_WAKES

Result = dict[str, Any] | BaseException


class Element(NamedTuple):
    """An element of the member `wakes`."""

    wake: Delivery
    body: dict[str, object]

    def max_bytes(self) -> int:
        error = self.body.get("error")
        return BYTES_PER_WAKE + (len(json.dumps(error)) if error else 0)


async def send_wakes(session: Session, path: str, elements: list[Element]) -> list[Result]:
    """One attempt. It tells each wake whether its lease is extended or has ended."""
    sent_at = session.scheduler.loop.time()
    for wake, body in elements:
        wake.ending_attempts += bool(body.get("done"))
    try:
        results = await _results_of(session, path, elements)
    except HeadwaterError as error:
        if error.code not in LEASE_ENDED:
            raise
        results = [error] * len(elements)
    for (wake, body), result in zip(elements, results, strict=True):
        if isinstance(result, dict):
            wake.confirm(sent_at)
        elif isinstance(result, HeadwaterError) and result.code in LEASE_ENDED:
            wake.note_refusal(of_ending=bool(body.get("done")))
    return results


async def _results_of(session: Session, path: str, elements: list[Element]) -> list[Result]:
    request = json_request("POST", path, {"wakes": [element.body for element in elements]})
    response = await session.send(request)
    content_type = media_type(response.headers.get("Content-Type", ""))
    results = response.json().get("results") if content_type == JSON else None
    if not (isinstance(results, list) and len(results) == len(elements)):
        raise foreign("no result for each wake", response.status)
    return [
        each if each["status"] < 400 else refusal(each["detail"], each["status"], each["code"])
        for each in results
    ]


@dataclass(slots=True)
class _Ticket:
    element: Element
    changed: Signal = field(default_factory=Signal)
    result: Result | None = None
    is_abandoned: bool = False


class SharedRequests:
    """The requests of one route. As with appends, only one behind several open ones waits."""

    def __init__(self, session: Session, path: str) -> None:
        self._session = session
        self._scheduler = session.scheduler
        self._path = path
        self._context = session.runtime.background_context()
        self._waiting: deque[_Ticket] = deque()
        self._requests: set[asyncio.Task[None]] = set()
        self._sent_at = 0.0
        self._timer: asyncio.Handle | None = None

    async def send(self, element: Element) -> dict[str, Any]:
        """Retries until it is cancelled."""
        return await self._session.retry(lambda: self._attempt(_Ticket(element)), LIVE)

    def close(self) -> None:
        self._waiting.clear()
        for task in self._requests:
            task.cancel()

    async def _attempt(self, ticket: _Ticket) -> dict[str, Any]:
        self._waiting.append(ticket)
        if not self._timer:
            self._schedule()
        try:
            await self._scheduler.until(ticket.changed, lambda: ticket.result is not None)
        finally:
            ticket.is_abandoned = True
        if isinstance(ticket.result, BaseException):
            raise ticket.result
        return ticket.result or {}

    def _schedule(self) -> None:
        """Even without a pause, the other wakes of this turn of the event loop can join."""
        if self._timer:
            self._timer.cancel()
        loop, due_at = self._scheduler.loop, self._sent_at + spacing_seconds(len(self._requests), 0)
        if due_at <= loop.time():
            self._timer = loop.call_soon(self._flush, context=self._context)
        else:
            self._timer = loop.call_at(due_at, self._flush, context=self._context)

    def _flush(self) -> None:
        self._timer = None
        tickets: list[_Ticket] = []
        room = MAX_BODY_BYTES
        while self._waiting and (size := self._waiting[0].element.max_bytes()) <= room:
            if not (ticket := self._waiting.popleft()).is_abandoned:
                room -= size
                tickets.append(ticket)
        if tickets and not self._scheduler.is_closed:
            self._start(tickets)
        if self._waiting:
            self._schedule()

    def _start(self, tickets: list[_Ticket]) -> None:
        def end(task: asyncio.Task[None]) -> None:
            self._requests.discard(task)
            if error := incomplete("it was cancelled") if task.cancelled() else task.exception():
                _settle(tickets, [error] * len(tickets))
            if self._waiting:
                self._schedule()

        self._requests.add(task := self._scheduler.spawn(self._send(tickets)))
        self._sent_at = self._scheduler.loop.time()
        task.add_done_callback(end)

    async def _send(self, tickets: list[_Ticket]) -> None:
        try:
            results = await send_wakes(self._session, self._path, [it.element for it in tickets])
        except HeadwaterError as error:
            if len(tickets) > 1 and error.status in STATUSES_OF_CONTENT:
                # One wake, or the size of all, can be the cause.
                await self._send(tickets[: len(tickets) // 2])
                return await self._send(tickets[len(tickets) // 2 :])
            results = [error] * len(tickets)
        _settle(tickets, results)


def _settle(tickets: list[_Ticket], results: list[Result]) -> None:
    for ticket, result in zip(tickets, results, strict=True):
        if ticket.result is None:
            ticket.result = result
            ticket.changed.notify()

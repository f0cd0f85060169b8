"""The acks, releases and heartbeats of a pool's worker. Its wakes share each request."""

import asyncio
import json
from collections import deque
from functools import partial
from typing import Any, NamedTuple, Protocol

from .._errors import ClientClosed, HeadwaterError, foreign, incomplete, refusal
from .._http import Response, json_request
from .._http.retries import LIVE
from .._messages import JSON, from_json_with_decimals, media_type
from .._projection.feed import Entry
from .._session import Session
from .._write.joined import STATUSES_OF_CONTENT
from .._write.spacing import spacing_seconds
from .delivery import Delivery
from .heartbeats import MAX_REQUEST_WAKES

LEASE_ENDED = ("FENCED", "SUBSCRIPTION_NOT_FOUND", "BUCKET_NOT_FOUND")
# The server's limit, less what a claim with the longest name of a worker takes.
MAX_BODY_BYTES = 254 << 10
BYTES_PER_WAKE = MAX_BODY_BYTES // MAX_REQUEST_WAKES
# While responses are this quick, a request has the wakes of at most half of the slots. The worker
# then runs one half while the server handles the other. With slow commits, as on an object store,
# the second half would have to wait for a further commit.
QUICK_RESPONSE_SECONDS = 0.02
# Smaller halves are not worth a further request.
MIN_HALF_WAKES = 32

Result = dict[str, Any] | BaseException


class Element(NamedTuple):
    """An element of the member `wakes`."""

    wake: Delivery
    body: dict[str, object]

    def frees_slot(self) -> bool:
        """A retry frees none, so a response that is lost again strands no further wakes."""
        return bool(self.body.get("done")) and not self.wake.ending_attempts

    def max_bytes(self) -> int:
        error = self.body.get("error")
        return BYTES_PER_WAKE + (len(json.dumps(error)) if error else 0)


class Refill(Protocol):
    """An ack that ends turns also claims the next streams for their slots."""

    def claim_for(self, ending: int) -> dict[str, object] | None:
        """The member `claim` of a request that ends so many turns."""

    def receive(self, wakes: list[dict[str, Any]], entries: list[Entry], slots: int) -> None:
        """`entries` has the first messages of some wakes. So many `slots` still wait for one."""


async def send_wakes(
    session: Session, path: str, elements: list[Element], claim: dict[str, object] | None = None
) -> tuple[list[Result], dict[str, Any]]:
    """One attempt. It tells each wake whether its lease is extended or has ended.

    Returns the result of each wake, and the whole response.
    """
    sent_at = session.scheduler.loop.time()
    for wake, body in elements:
        wake.ending_attempts += bool(body.get("done"))
    request: dict[str, object] = {"wakes": [element.body for element in elements]}
    if claim:
        request["claim"] = claim
    try:
        response = await session.send(json_request("POST", path, request))
        answer = parse_answer(response)
        results = _results_in(answer, len(elements), response.status)
    except HeadwaterError as error:
        if error.code not in LEASE_ENDED:
            raise
        results, answer = [error] * len(elements), {}
    for (wake, body), result in zip(elements, results, strict=True):
        if isinstance(result, dict):
            wake.confirm(sent_at)
        elif isinstance(result, HeadwaterError) and result.code in LEASE_ENDED:
            wake.note_refusal(of_ending=bool(body.get("done")))
    return results, answer


def parse_answer(response: Response) -> dict[str, Any]:
    """The response to an ack or a claim, which can have first messages."""
    if media_type(response.headers.get("Content-Type", "")) != JSON:
        return {}
    try:
        return dict(response.json())
    except ValueError:
        # Python cannot hold one of the messages. Only that stream's own request may fail.
        return {**from_json_with_decimals(response.body), "streams": {}}


def _results_in(answer: dict[str, Any], count: int, status: int) -> list[Result]:
    results = answer.get("results")
    if not (isinstance(results, list) and len(results) == count):
        raise foreign("no result for each wake", status)
    return [
        each if each["status"] < 400 else refusal(each["detail"], each["status"], each["code"])
        for each in results
    ]


class _Ticket(NamedTuple):
    element: Element
    # It is cancelled if its turn no longer waits.
    result: asyncio.Future[Result]


class SharedRequests:
    """The requests of one route. As with appends, only one behind several open ones waits."""

    def __init__(self, session: Session, path: str, refill: Refill | None, slots: int) -> None:
        self.requests: set[asyncio.Task[None]] = set()
        self._session = session
        self._scheduler = session.scheduler
        self._path = path
        self._refill = refill
        half = max((slots + 1) // 2, MIN_HALF_WAKES)
        self._half_bytes = min(half * BYTES_PER_WAKE, MAX_BODY_BYTES)
        self._is_quick = False
        self._context = session.runtime.background_context()
        self._waiting: deque[_Ticket] = deque()
        self._sent_at = 0.0
        self._timer: asyncio.Handle | None = None

    async def send(self, element: Element) -> dict[str, Any]:
        """Retries until it is cancelled."""
        return await self._session.retry(lambda: self._attempt(element), LIVE)

    def close(self) -> None:
        self._waiting.clear()
        for task in self.requests:
            task.cancel()

    async def _attempt(self, element: Element) -> dict[str, Any]:
        ticket = _Ticket(element, self._scheduler.loop.create_future())
        self._waiting.append(ticket)
        if not self._timer:
            self._schedule()
        if isinstance(result := await ticket.result, BaseException):
            raise result
        return result

    def _schedule(self) -> None:
        """Even without a pause, the other wakes of this turn of the event loop can join."""
        if self._timer:
            self._timer.cancel()
        loop, due_at = self._scheduler.loop, self._sent_at + spacing_seconds(len(self.requests), 0)
        if due_at <= loop.time():
            self._timer = loop.call_soon(self._flush, context=self._context)
        else:
            self._timer = loop.call_at(due_at, self._flush, context=self._context)

    def _flush(self) -> None:
        self._timer = None
        tickets: list[_Ticket] = []
        room = self._half_bytes if self._is_quick else MAX_BODY_BYTES
        while self._waiting and (size := self._waiting[0].element.max_bytes()) <= room:
            if not (ticket := self._waiting.popleft()).result.done():
                room -= size
                tickets.append(ticket)
        if self._scheduler.is_closed:
            _settle(tickets, [ClientClosed()] * len(tickets))
        elif tickets:
            self.requests.add(task := self._scheduler.spawn(self._send(tickets)))
            self._sent_at = self._scheduler.loop.time()
            task.add_done_callback(partial(self._end, tickets))
        if self._waiting:
            self._schedule()

    def _end(self, tickets: list[_Ticket], task: asyncio.Task[None]) -> None:
        self.requests.discard(task)
        if error := incomplete("it was cancelled") if task.cancelled() else task.exception():
            _settle(tickets, [error] * len(tickets))
        if self._waiting:
            self._schedule()

    async def _send(self, tickets: list[_Ticket]) -> None:
        elements = [ticket.element for ticket in tickets]
        ending = [ticket.result for ticket in tickets if ticket.element.frees_slot()]
        claim = self._refill.claim_for(len(ending)) if self._refill else None
        began = self._scheduler.loop.time()
        try:
            results, answer = await send_wakes(self._session, self._path, elements, claim)
        except HeadwaterError as error:
            if len(tickets) > 1 and error.status in STATUSES_OF_CONTENT:
                # One wake, or the size of all, can be the cause.
                await self._send(tickets[: len(tickets) // 2])
                return await self._send(tickets[len(tickets) // 2 :])
            results, answer = [error] * len(tickets), {}
        self._is_quick = self._scheduler.loop.time() - began < QUICK_RESPONSE_SECONDS
        # A server of an older version ignores the claim, and sends no wakes.
        if self._refill and (wakes := answer.get("wakes")):
            slots = len([result for result in ending if not result.done()])
            self._refill.receive(wakes, answer.get("streams") or [], slots)
        _settle(tickets, results)


def _settle(tickets: list[_Ticket], results: list[Result]) -> None:
    for ticket, result in zip(tickets, results, strict=True):
        if not ticket.result.done():
            ticket.result.set_result(result)

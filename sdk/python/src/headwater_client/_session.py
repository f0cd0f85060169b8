"""What all handles of a client share: settings, connections, credentials and retries."""

import asyncio
import math
import os
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from contextvars import Context
from functools import partial
from typing import Any, TypeVar
from urllib.parse import urlencode

from ._errors import ClientClosed, HeadwaterError, TokenFailure, log
from ._http import OpenResponse, Prepared, Request, Response, Transport, error_of, upload_seconds
from ._http.credentials import Credentials
from ._http.first_contact import FirstContact, WatchedTransport
from ._http.forms import foreign_error, has_form, is_stream_read, require_form
from ._http.redirects import Redirects
from ._http.retries import Failures, Retries
from ._http.short_wait import ShortWait, ShortWaits, end_of_retries
from ._http.slots import RequestSlots, Slots
from ._http.stream_names import name_stream
from ._http.urls import basic_authorization, parse_server_url
from ._leases import LEASE, note_refusal
from ._messages import JSON
from ._pin import Pin
from ._runtime import Runtime
from ._scheduler import GRACE_SECONDS, Scheduler
from ._unset import UNSET
from ._write.producers import ProducerPool

T = TypeVar("T")

RETRY_SECONDS = 60.0
TIMEOUT_SECONDS = 40.0
# A longer timeout, such as an infinite one, does not fit into the timer of a socket.
MAX_TIMEOUT_SECONDS = 24 * 86_400.0
MAX_LONG_POLL_SECONDS = 30
MAX_ERROR_BYTES = 64 << 10
SIGNED_LINK = "hwl_"


class LoopState:
    """What belongs to one event loop in one process."""

    def __init__(self, scheduler: Scheduler, transport: Transport, max_long_polls: float) -> None:
        self.pid = os.getpid()
        self.scheduler = scheduler
        self.transport = transport
        self.producers = ProducerPool()
        self.request_slots = RequestSlots(self.scheduler)
        self.long_polls = Slots(self.scheduler, max_long_polls)
        self.short_waits = ShortWaits(scheduler.loop)
        self.parts: dict[object, Any] = {}
        self.live_requests: set[asyncio.Task[Any]] = set()

    async def close(self) -> None:
        try:
            await self.scheduler.close()
        finally:
            self.short_waits.stop_timer()
            await self.transport.close()


class Session:
    def __init__(
        self,
        url: str,
        credentials: Credentials,
        runtime: Runtime,
        new_transport: Callable[[], Transport],
        *,
        retry_for: float,
        follow_for: float,
        timeout: float,
        headers: Mapping[str, str] | None,
        multiplex: bool,
        own_pool_size: float | None = None,
    ) -> None:
        """`own_pool_size` is the limit on connections if the application passes an HTTP client."""
        server = parse_server_url(url)
        self._has_short_waits = timeout is UNSET
        if timeout is UNSET:
            timeout = TIMEOUT_SECONDS
        if not timeout > 0:
            raise ValueError("the timeout must be a positive number of seconds")
        if callable(headers):
            raise TypeError(
                "headers is a dict: for a credential that changes, pass a token function"
            )
        self.credentials = credentials
        self.runtime = runtime
        self.timeout = min(timeout, MAX_TIMEOUT_SECONDS)
        self.own_pool_size = own_pool_size
        self.single = Retries(retry_for)
        self._decide_sharing(multiplex, own_pool_size)
        # A long-poll ends before the timeout, whatever the server's setting.
        wait = max(1, min(MAX_LONG_POLL_SECONDS, int(0.75 * self.timeout)))
        self.prefer_wait = {"Prefer": f"wait={wait}"}
        self.is_closed = False
        # Counts the responses to requests that can change something.
        self.writes = 0
        self._url = str(server.with_user(None)).rstrip("/")
        self._basic_authorization = basic_authorization(server)
        self._headers = {name.title(): value for name, value in (headers or {}).items()}
        self._follow_for = follow_for
        self._new_transport = new_transport
        self._first_contact = FirstContact(self._url)
        self._has_answered = False
        self._states: dict[asyncio.AbstractEventLoop, LoopState] = {}

    def _decide_sharing(self, multiplex: bool, own_pool_size: float | None) -> None:
        """A request that several callers share has the credential of only one of them."""
        leaves_it_to_http = own_pool_size is not None and self.credentials.is_missing
        self.credential_varies = self.credentials.is_per_request or leaves_it_to_http
        self.multiplex = bool(multiplex)
        self.shares_live_reads = self.multiplex and not self.credential_varies
        insists = self.multiplex and multiplex is not UNSET
        self.shares_appends = self.shares_live_reads or (leaves_it_to_http and insists)
        self._max_long_polls = math.inf
        if own_pool_size and leaves_it_to_http and self.multiplex:
            # Readers that wait must leave connections for other requests.
            self._max_long_polls = own_pool_size / 2

    @property
    def state(self) -> LoopState:
        """The state for the running event loop, which is made at its first use."""
        if self.is_closed:
            raise ClientClosed
        loop = asyncio.get_running_loop()
        if not (state := self._states.get(loop)):
            for ended in filter(lambda each: each.is_closed(), list(self._states)):
                self._states.pop(ended, None)
            scheduler, transport = Scheduler(loop), self._new_transport()
            state = self._states[loop] = LoopState(scheduler, transport, self._max_long_polls)
        return state

    @property
    def scheduler(self) -> Scheduler:
        return self.state.scheduler

    def part(self, kind: Callable[["Session"], T]) -> T:
        """The one object of a class for this event loop."""
        parts = self.state.parts
        if kind not in parts:
            parts[kind] = kind(self)
        part: T = parts[kind]
        return part

    def slot_for(self, request: Request, token: str) -> AbstractAsyncContextManager[None]:
        """Waits until the request may begin."""
        if not self.credential_varies or request.is_live:
            return nullcontext()
        return self.state.request_slots.take(request.method, request.path, token, self.timeout)

    def following(self, retry_for: float | None) -> Retries:
        return Retries(self._follow_for if retry_for is None else retry_for, is_live=True)

    async def retry(self, attempt: Callable[[], Awaitable[T]], retries: Retries | None = None) -> T:
        """Repeats an idempotent attempt. By default, it is a single request."""
        old_token, failures, retries = self.credentials.number, None, retries or self.single
        while True:
            try:
                return await attempt()
            except HeadwaterError as error:
                if isinstance(error, TokenFailure) and not retries.renews_token:
                    own_error = error.own
                    break
                failures = failures or Failures(retries, old_token)
                delay = failures.delay_after(error, self._has_answered, self.credentials.number)
                if delay is None:
                    raise
                log.info("a request is retried in %.1f s: %s", delay, error)
            await self.scheduler.sleep(delay)
        raise own_error

    def retry_read(
        self, attempt: Callable[[float], Awaitable[T]], retries: Retries | None = None
    ) -> Awaitable[T]:
        """Like `retry`, for the read of a stream. The attempt gets its `retried_until`."""
        return self.retry(partial(attempt, end_of_retries(retries or self.single)), retries)

    def _retried_until(self, request: Request, retries: Retries | None) -> float:
        return end_of_retries(retries or self.single) if is_stream_read(request) else 0

    async def request(
        self, request: Request, retries: Retries | None = None, pin: Pin | None = None
    ) -> Response:
        retried_until = self._retried_until(request, retries)
        return await self.retry(lambda: self.send(request, pin, retried_until), retries)

    async def json(
        self, request: Request, retries: Retries | None = None, pin: Pin | None = None
    ) -> Any:
        """The value of the response. A body that breaks off is retried."""
        retried_until = self._retried_until(request, retries)

        async def attempt() -> Any:
            return (await self.send(request, pin, retried_until)).json()

        return await self.retry(attempt, retries)

    async def send(
        self, request: Request, pin: Pin | None = None, retried_until: float = 0
    ) -> Response:
        """One attempt. Raises unless the status is a success.

        A request that is safe to repeat has `retried_until`, which is from `end_of_retries`.
        """

        def attempt() -> Coroutine[Any, Any, Response]:
            return self._repeat_with_other_token(lambda: self._send(request, pin, retried_until))

        if not request.is_live:
            return await attempt()
        while (response := await self.until_token_is_forgotten(attempt())) is None:
            pass
        return response

    async def open(
        self, request: Request, pin: Pin | None = None, retried_until: float = 0
    ) -> OpenResponse:
        """Like `send`, but returns before the body has arrived. The caller closes the response."""
        return await self._repeat_with_other_token(lambda: self._open(request, pin, retried_until))

    def forget_token(self) -> None:
        """Drops the cached token, and ends the live requests of all event loops."""
        self.credentials.forget()
        for loop, state in self._states.copy().items():
            if state.pid == os.getpid():
                for task in state.live_requests.copy():
                    # The loop may be closed.
                    with suppress(RuntimeError):
                        loop.call_soon_threadsafe(task.cancel)

    async def until_token_is_forgotten(self, live_request: Coroutine[Any, Any, T]) -> T | None:
        """The result of a live request, or None if `forget_token` has ended it."""
        try:
            state = self.state
        except ClientClosed:
            live_request.close()
            raise
        task = state.scheduler.spawn(live_request)
        state.live_requests.add(task)
        try:
            await state.scheduler.join(task)
            return None if task.cancelled() else task.result()
        finally:
            state.live_requests.discard(task)
            task.cancel()

    async def has_other_token_than(self, number: int, rechecks: int) -> bool:
        return await self.credentials.has_other_than(number, rechecks, self.scheduler, self.timeout)

    async def _repeat_with_other_token(self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Repeats an attempt once after a 403, if the token function returns another token."""
        rechecks = self.credentials.rechecks
        try:
            return await attempt()
        except HeadwaterError as error:
            number = error._forbidden_token
            if number is None or not await self.has_other_token_than(number, rechecks):
                raise
        return await attempt()

    def _transport_for(self, request: Request) -> Transport:
        transport = self.state.transport
        if self._first_contact.has_response:
            return transport
        return WatchedTransport(transport, self._first_contact, is_live=request.is_live)

    def _context_of(self, request: Request) -> Context | None:
        """A shared request must not have the trace or the credential of one of its callers."""
        return self.runtime.empty_context() if request.is_shared else None

    async def _send(self, request: Request, pin: Pin | None, retried_until: float) -> Response:
        state = self.state
        prepared, token_number = await self._prepare(request, pin, retried_until)
        redirects = Redirects(self._transport_for(request), prepared)
        with redirects.naming_target():
            async with self.slot_for(request, _token_of(prepared)):
                sending = redirects.send()
                response = await state.scheduler.run(sending, context=self._context_of(request))
            self.writes += request.method not in ("GET", "HEAD")
            self._require_success(request, response, token_number)
            require_form(request, response)
        self._has_answered = True
        _check_incarnation(request, response, pin)
        return response

    async def _open(self, request: Request, pin: Pin | None, retried_until: float) -> OpenResponse:
        state = self.state
        prepared, token_number = await self._prepare(request, pin, retried_until)
        redirects = Redirects(self._transport_for(request), prepared)
        response: OpenResponse | None = None

        async def start() -> OpenResponse:
            nonlocal response
            response, body = await redirects.open(), b""
            # The callers ask for frames or events, so JSON is only read to be judged.
            is_json = response.headers.get("Content-Type", "").startswith(JSON)
            while (response.status >= 300 or is_json) and len(body) < MAX_ERROR_BYTES:
                if not (chunk := await response.read()):
                    break
                body += chunk
            beginning = Response(response.status, response.headers, body)
            self._require_success(request, beginning, token_number)
            if not has_form(request, beginning):
                raise foreign_error(beginning)
            self._has_answered = True
            _check_incarnation(request, beginning, pin)
            return response

        try:
            with redirects.naming_target():
                async with self.slot_for(request, _token_of(prepared)):
                    return await state.scheduler.run(start(), context=self._context_of(request))
        except BaseException:
            if response:
                response.close()
            raise

    async def close(self) -> None:
        if self.is_closed:
            return
        running, closing = asyncio.get_running_loop(), []
        # The states of a parent process stay: finalizers must not act on its connections.
        states = {
            loop: each for loop, each in self._states.copy().items() if each.pid == os.getpid()
        }
        for loop, state in states.items():
            if loop is not running and loop.is_running():
                future = asyncio.run_coroutine_threadsafe(state.close(), loop)
                closing.append(asyncio.wrap_future(future))
        try:
            if running in states:
                await states[running].close()
            if closing:
                await asyncio.wait(closing, timeout=2 * GRACE_SECONDS)
        finally:
            self.is_closed = True

    async def _prepare(
        self, request: Request, pin: Pin | None, retried_until: float = 0
    ) -> tuple[Prepared, int]:
        if (token := request.token if request.bearer is None else request.bearer) is None:
            token = await self.credentials.get(self.scheduler, self.timeout)
        query = request.query | pin.query() if pin else dict(request.query)
        headers = self._headers | request.headers
        if token.startswith(SIGNED_LINK):
            query["token"] = token
        elif token:
            headers["Authorization"] = f"Bearer {token}"
        headers |= self._basic_authorization
        if wrong := [name for name, value in headers.items() if not isinstance(value, str)]:
            raise TypeError(f"the value for the header {wrong[0]} must be a str")
        if not all(value.isascii() and value.isprintable() for value in headers.values()):
            raise ValueError("the token, content type or rule is not valid in a header")
        url = self._url + request.path + (f"?{urlencode(query)}" if query else "")
        wait = None
        if retried_until and self._has_short_waits and not request.is_live:
            wait = ShortWait(self.state.short_waits, upload_seconds(request.body), retried_until)
        prepared = Prepared(request.method, url, headers, request.body, self.timeout, wait)
        return prepared, self.credentials.number

    def _require_success(self, request: Request, response: Response, token_number: int) -> None:
        if 200 <= response.status < 300:
            return
        error = error_of(request.method, response)
        self._has_answered |= error.code is not None
        if error.status == 401 and request.bearer is None and self.credentials.is_renewable:
            self.credentials.refuse(token_number)
            error._refused_token = token_number
        if error.status == 401 and request.bearer is None:
            error._has_refused_uncached = self.credentials.is_per_request
        if error.status == 403 and request.bearer is None:
            error._forbidden_token = token_number
        name_stream(error, request, response)
        raise note_refusal(request.headers.get(LEASE, ""), error)


def _check_incarnation(request: Request, response: Response, pin: Pin | None) -> None:
    try:
        if pin:
            pin.check_response(response.headers)
    except HeadwaterError as error:
        name_stream(error, request, response)
        raise


def _token_of(request: Prepared) -> str:
    return request.headers.get("Authorization", "").removeprefix("Bearer ")

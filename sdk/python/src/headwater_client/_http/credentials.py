"""The token of each request."""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable
from typing import Any, TypeGuard

import aiohttp

from .._errors import Cancelled, HeadwaterError, TokenFailure
from .._runtime import Runtime
from .._scheduler import Scheduler
from .retries import is_temporary
from .with_httpx import network_errors

AsyncToken = str | Callable[[], str | Awaitable[str | None] | None] | None

# The least time between two calls of the token function that are caused by a 403.
RECHECK_SECONDS = 1.0
NO_TOKEN = "the token function has returned something that is no token"


class Credentials:
    """A fixed token, a function that is called for each request, or its cached result."""

    def __init__(self, source: AsyncToken, is_cached: bool, runtime: Runtime) -> None:
        self.is_per_request = callable(source) and not is_cached
        self.is_renewable = callable(source) and bool(is_cached)
        self.is_missing = not (callable(source) or source)
        # Counts the tokens that the function has returned for the cache.
        self.number = 0
        self._source = source
        self._runtime = runtime
        self._cached: str | None = None
        self._renewal: asyncio.Task[None] | None = None
        self._rechecked_at = -math.inf
        # Counts the calls of the function that a 403 has caused.
        self.rechecks = 0
        # The number of the newest such call that has ended.
        self._ended_recheck = 0
        # Counts the calls of `forget`. A renewal that began before one of them has no effect.
        self._generation = 0

    async def get(self, scheduler: Scheduler, timeout: float) -> str:
        """The token, which is empty for no credential."""
        if not callable(source := self._source):
            return source or ""
        if self.is_per_request:
            return await self._call_uncached(source, scheduler, timeout)
        while self._cached is None:
            if not (renewal := self._running_renewal(scheduler)):
                renewal = self._renewal = scheduler.spawn(self._renew(source, scheduler, timeout))
            await scheduler.join(renewal)
            renewal.result()
        return self._cached

    def refuse(self, number: int) -> None:
        """Drops the token with this number, unless a newer one has replaced it."""
        if number == self.number:
            self._cached = None

    def forget(self) -> None:
        self._generation += 1
        self._cached = self._renewal = None
        self._rechecked_at = -math.inf

    async def has_other_than(
        self, number: int, rechecks: int, scheduler: Scheduler, timeout: float
    ) -> bool:
        """Whether a request that has got 403 with this token can be sent with another one.

        That is so if the user has a new right, or another user has signed in. If the function
        fails, the present token stays. `rechecks` is the count from before the request: those
        calls may be older than the right.
        """
        if not (self.is_renewable and callable(source := self._source)):
            return False
        while self._cached is not None and self._ended_recheck <= rechecks:
            wait = self._rechecked_at + RECHECK_SECONDS - time.monotonic()
            if renewal := self._running_renewal(scheduler):
                await scheduler.join(renewal)
            elif wait > 0:
                await scheduler.sleep(wait)
            else:
                self._rechecked_at = time.monotonic()
                self.rechecks += 1
                recheck = self._recheck(self.rechecks, source, scheduler, timeout)
                self._renewal = scheduler.spawn(recheck)
        return self._cached is None or number != self.number

    async def _recheck(
        self, number: int, source: Callable[[], object], scheduler: Scheduler, timeout: float
    ) -> None:
        try:
            await self._renew(source, scheduler, timeout)
        finally:
            self._ended_recheck = max(self._ended_recheck, number)

    async def _call_uncached(
        self, source: Callable[[], Any], scheduler: Scheduler, timeout: float
    ) -> str:
        """Each request retries a failure of the network. Others become a `TokenFailure`."""
        seconds = timeout if self._runtime.can_interrupt else math.inf
        try:
            with network_errors():
                token = await scheduler.run(self._runtime.call(source), seconds) or ""
        except Cancelled:
            raise
        except Exception as error:
            if _is_refusal(error) or (isinstance(error, HeadwaterError) and is_temporary(error)):
                raise
            if isinstance(error, aiohttp.ClientConnectionError):
                raise _failure_of_function(error) from error
            raise TokenFailure(error) from error
        if not _is_token(token):
            raise TokenFailure(ValueError(NO_TOKEN))
        return token

    def _running_renewal(self, scheduler: Scheduler) -> asyncio.Task[None] | None:
        renewal = self._renewal
        is_running = renewal and not renewal.done() and renewal.get_loop() is scheduler.loop
        return renewal if is_running else None

    async def _renew(
        self, source: Callable[[], object], scheduler: Scheduler, timeout: float
    ) -> None:
        generation = self._generation
        try:
            token = await scheduler.run(self._runtime.call_shared(source), timeout)
        except (Exception, asyncio.CancelledError) as error:
            if _is_refusal(error):
                raise
            raise _failure_of_function(error) from error
        token = "" if token is None else token
        if not _is_token(token):
            raise HeadwaterError(NO_TOKEN)
        if generation == self._generation and token != self._cached:
            self._cached = token
            self.number += 1


def _is_token(value: object) -> TypeGuard[str]:
    return isinstance(value, str) and value.isascii() and value.isprintable() and " " not in value


def _is_refusal(error: BaseException) -> bool:
    """Whether the function wants to end the operation. If so, no token is renewed for the error."""
    if not (isinstance(error, HeadwaterError) and error.status in (401, 403)):
        return False
    error._refused_token = error._forbidden_token = None
    error._has_refused_uncached = False
    return True


def _failure_of_function(error: BaseException) -> HeadwaterError:
    return HeadwaterError(f"the token function has failed: {type(error).__name__}")

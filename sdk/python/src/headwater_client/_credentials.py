"""The token of each request."""

import asyncio
import re
from collections.abc import Awaitable, Callable

from ._errors import HeadwaterError
from ._runtime import Runtime
from ._scheduler import Scheduler

AsyncToken = str | Callable[[], str | Awaitable[str | None] | None] | None


class Credentials:
    """A fixed token, a function that is called for each request, or its cached result."""

    def __init__(self, source: AsyncToken, is_cached: bool, runtime: Runtime) -> None:
        self.is_per_request = callable(source) and not is_cached
        self.is_renewable = callable(source) and is_cached
        # Counts the tokens that the function has returned for the cache.
        self.number = 0
        self._source = source
        self._runtime = runtime
        self._cached: str | None = None
        self._renewal: asyncio.Task[None] | None = None

    async def get(self, scheduler: Scheduler, timeout: float) -> str:
        """The token, which is empty for no credential."""
        if not callable(source := self._source):
            return source or ""
        if self.is_per_request:
            return await scheduler.run(self._runtime.call(source)) or ""
        while self._cached is None:
            renewal = self._renewal
            if not renewal or renewal.done() or renewal.get_loop() is not scheduler.loop:
                renewal = self._renewal = scheduler.spawn(self._renew(source, scheduler, timeout))
            await scheduler.join(renewal)
            renewal.result()
        return self._cached

    def refuse(self, number: int) -> None:
        """Drops the token with this number, unless a newer one has replaced it."""
        if number == self.number:
            self._cached = None

    async def _renew(
        self, source: Callable[[], object], scheduler: Scheduler, timeout: float
    ) -> None:
        try:
            token = await scheduler.run(self._runtime.call_shared(source), timeout)
        except (Exception, asyncio.CancelledError) as error:
            if isinstance(error, HeadwaterError) and error.status in (401, 403):
                error._refused_token = None
                raise
            raise HeadwaterError(
                f"the token function has failed: {type(error).__name__}"
            ) from error
        token = "" if token is None else token
        if not isinstance(token, str) or not re.fullmatch("[!-~]*", token):
            raise HeadwaterError("the token function has returned something that is no token")
        self._cached = token
        self.number += 1

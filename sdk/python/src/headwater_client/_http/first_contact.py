"""Until a client has had a response, its URL may be wrong, or its server may not be running."""

import asyncio
import re
import threading
from collections.abc import Awaitable, Iterator
from typing import TypeVar

from .._errors import HeadwaterError, log
from . import OpenResponse, Prepared, Response, Transport

T = TypeVar("T")

# A single failure is retried at once, or else its caller gets the error.
FAILURES_BEFORE_WARNING = 2
SILENCE_BEFORE_WARNING_SECONDS = 5
# Causes can form a cycle.
MAX_CAUSES = 16
URL = re.compile(r"(https?://)(?:[^\s/?#]*@)?([^\s/?#]*)\S*")


class FirstContact:
    def __init__(self, url: str) -> None:
        self.has_response = False
        self._origin = _with_origins_only(url)
        self._failures = 0
        # A client can run on several threads. Only the first gets it, and none releases it.
        self._right_to_warn = threading.Lock()

    async def watch(self, exchange: Awaitable[T], is_live: bool) -> T:
        """Explains it if no response arrives. A live read may wait for messages."""
        seconds = SILENCE_BEFORE_WARNING_SECONDS
        silence = f"nothing has arrived for {seconds} s"
        loop = asyncio.get_running_loop()
        timer = None if is_live else loop.call_later(seconds, self._warn, silence)
        try:
            response = await exchange
        except HeadwaterError as error:
            if error.status is None and not self.has_response:
                self._explain(error)
            raise
        finally:
            if timer:
                timer.cancel()
        self.has_response = True
        return response

    def _explain(self, error: HeadwaterError) -> None:
        reason = _with_origins_only(_describe(error))
        self._failures += 1
        if self._failures >= FAILURES_BEFORE_WARNING:
            self._warn(reason)
        error.args = (f"{reason} (no response from {self._origin})",)

    def _warn(self, reason: str) -> None:
        if not self.has_response and self._right_to_warn.acquire(blocking=False):
            advice = "Check the URL, and that the server is running"
            log.warning("headwater: no response from %s yet (%s). %s", self._origin, reason, advice)


class WatchedTransport:
    """Carries one request of a client that has had no response."""

    def __init__(self, transport: Transport, contact: FirstContact, *, is_live: bool) -> None:
        self.may_add_credentials = transport.may_add_credentials
        self._transport = transport
        self._contact = contact
        self._is_live = is_live

    async def send(self, request: Prepared) -> Response:
        return await self._contact.watch(self._transport.send(request), self._is_live)

    async def open(self, request: Prepared) -> OpenResponse:
        return await self._contact.watch(self._transport.open(request), self._is_live)

    async def close(self) -> None:
        await self._transport.close()


def _describe(error: HeadwaterError) -> str:
    """The error and its innermost cause. Other causes than the system's can hold a credential."""
    of_system = [cause for cause in causes(error) if isinstance(cause, OSError) and str(cause)]
    if not of_system or str(of_system[-1]) in str(error):
        return str(error)
    innermost = of_system[-1]
    return f"{error}: {type(innermost).__name__}: {innermost}"


def causes(error: BaseException) -> Iterator[BaseException]:
    """HTTP libraries hide some causes with `from None`, and group those of several addresses."""
    for _ in range(MAX_CAUSES):
        hidden = error.__context__ if error.__suppress_context__ else None
        grouped = next(iter(getattr(error, "exceptions", ())), None)
        if not (cause := error.__cause__ or hidden or grouped):
            return
        yield cause
        error = cause


def _with_origins_only(text: str) -> str:
    """A URL can have a password or a signed link."""
    return re.sub(r"\?\S+", "", URL.sub(r"\1\2", text))

"""Follows the change feed of a bucket."""

import time
from typing import Any

from .._address import checked_text
from .._errors import HeadwaterError, incomplete
from .._http import Request
from .._http.listing import page_of
from .._http.suspensions import SUSPENSION_SECONDS
from .._messages import from_json_with_decimals
from .._scheduler import Signal
from .._session import Session
from .events import REOPEN_SECONDS, first_event_seconds, read_events

Page = dict[str, Any]


class ChangeFeed:
    """A plain request first, then SSE, or long-polls behind a proxy that buffers."""

    def __init__(
        self,
        session: Session,
        bucket: str,
        prefix: str,
        after: str | None,
        max_listing: int | None = None,
        attrs: bool = False,
        attr: str | None = None,
    ) -> None:
        self._session = session
        self._path = f"/-/changes/{bucket}"
        self._query = {"prefix": checked_text("a prefix", prefix)}
        if after:
            self._query["after"] = after
        if max_listing:
            self._query["max_listing"] = str(max_listing)
        if attrs:
            self._query["attrs"] = "true"
        if attr is not None:
            self._query["attr"] = checked_text("attr", attr)
        self._waits = False
        self._polls_until = 0.0
        self._listener: _Listener | None = None

    async def next_page(self) -> Page:
        """One attempt."""
        if self._listener and self._listener.task.get_loop() is not self._session.scheduler.loop:
            # After a fork, the connection is the parent's.
            self._listener = None
        page = await self._listen() if self._waits else None
        if page is None:
            request = self._request()
            if self._waits:
                request.query["live"] = "long-poll"
                request.headers |= self._session.prefer_wait
            page = await page_of(self._session, request)
        if self._query.get("attr") and "attr" not in page:
            raise HeadwaterError("the response ignores the filter: upgrade the server", 200)
        if "attrs" in self._query and any(map(_lacks_attrs, page["streams"])):
            raise HeadwaterError("the response has no attrs: upgrade the server", 200)
        self._query["after"], self._waits = page["next"], True
        return page

    def close(self) -> None:
        if self._listener:
            self._listener.task.cancel()
            self._listener = None

    def _request(self) -> Request:
        return Request("GET", self._path, dict(self._query))

    async def _listen(self) -> Page | None:
        """None if SSE does not work."""
        session, scheduler = self._session, self._session.scheduler
        while time.monotonic() >= self._polls_until:
            # A new request gets all changes since the last page, merged.
            if not self._listener or self._listener.is_outdated:
                self.close()
                if session.credentials.is_renewable:
                    await session.credentials.get(scheduler, session.timeout)
                self._listener = _Listener(session, self._request())
            listener = self._listener
            if not await listener.start():
                self.close()
                self._polls_until = time.monotonic() + SUSPENSION_SECONDS
            elif page := await listener.take():
                return page
            else:
                await scheduler.sleep(REOPEN_SECONDS)
        return None


class _Listener:
    """One SSE response. It ends if a second event arrives before the reader takes the first."""

    def __init__(self, session: Session, request: Request) -> None:
        self._session = session
        self._changed = Signal()
        self._has_event = False
        self._page: Page | None = None
        self._writes_before_page = 0
        self.task = session.scheduler.spawn(
            read_events(session, request, self._receive, from_json_with_decimals)
        )
        self.task.add_done_callback(self._changed.notify)

    @property
    def is_outdated(self) -> bool:
        """A page that waits must not hide what this client has written since."""
        has_old_page = bool(self._page) and self._writes_before_page != self._session.writes
        return has_old_page or self.task.done()

    async def start(self) -> bool:
        """Waits for the first event. False if it is late, or the response is not SSE."""
        seconds = first_event_seconds(self._session)
        await self._session.scheduler.until(
            self._changed, lambda: self._has_event or self.task.done(), seconds
        )
        if self._has_event or not self.task.done():
            return self._has_event
        error = self.task.exception()
        if isinstance(error, HeadwaterError) and error.status == 200:
            return False
        raise error or incomplete("it ends before the first event")

    async def take(self) -> Page | None:
        """None at the end of the response."""
        await self._session.scheduler.until(self._changed, lambda: self._page or self.task.done())
        page, self._page = self._page, None
        return page

    def _receive(self, page: Page) -> bool:
        if self._page and (_has_news(self._page) or not _has_news(page)):
            return False
        if self._has_event or _has_news(page):
            self._page, self._writes_before_page = page, self._session.writes
        self._has_event = True
        self._changed.notify()
        return True


def is_listed(entry: dict[str, Any]) -> bool:
    """Otherwise the entry has only an id and a status."""
    return entry["status"] not in ("Deleted", "Unmatched")


def _lacks_attrs(entry: dict[str, Any]) -> bool:
    return is_listed(entry) and "attrs" not in entry


def _has_news(page: Page) -> bool:
    return bool(page["streams"] or page["complete"])

"""Follows many streams of a bucket with one request to `/-/read`, and another for those with times.

A connection only passes on messages. After any other event its follower leaves, and the reader
sends a request of its own, which gets the messages or the error.
"""

import base64
import time
from collections.abc import Mapping
from copy import deepcopy
from typing import Any, NamedTuple

from .._address import shared_path
from .._errors import HeadwaterError, incomplete
from .._http import Request, json_request
from .._http.retries import LIVE, is_temporary
from .._http.suspensions import Suspensions
from .._scheduler import Signal
from .._session import Session
from .events import REOPEN_SECONDS, first_event_seconds, read_events
from .follower import Follower

MAX_STREAMS = 1000
JOIN_SECONDS = 0.02
JOIN_SECONDS_PER_STREAM = 0.00025
# A long-poll has no first event, so it gets this time to answer before a join ends it.
POLL_JOIN_SECONDS = 0.25
# Longer than the time between the keep-alive events of the server.
KEEP_ALIVE_SECONDS = 20.0
# So many entries with messages for streams without a reader open the connection again.
MAX_UNWANTED_ENTRIES = 16


def read_request(bucket: str, streams: Mapping[str, object], times: bool) -> Request:
    request = json_request("POST", shared_path("read", bucket), {"streams": streams})
    if times:
        request.query["times"] = "true"
    return request


class SharedReads:
    def __init__(self, session: Session) -> None:
        self.session = session
        self.refused = Suspensions()
        self.buffered = Suspensions()
        # Only connections that have followers, by their bucket and whether they have times.
        self.connections: dict[tuple[str, bool], list[Connection]] = {}

    def join(self, bucket: str, follower: Follower) -> "Connection | None":
        """None if the reader has to send its own request."""
        if bucket in self.refused:
            return None
        connections = self.connections.setdefault((bucket, follower.has_times), [])
        suitable = [each for each in connections if follower.name in each.followers]
        suitable += [each for each in connections if len(each.followers) < MAX_STREAMS]
        if not suitable:
            suitable.append(Connection(self, bucket, follower.has_times))
            connections += suitable
        return suitable[0] if suitable[0].add(follower) else None


class _Position(NamedTuple):
    offset: str
    incarnation: str | None


class _Refused(Exception):
    """The route does not work."""


class Connection:
    def __init__(self, reads: SharedReads, bucket: str, has_times: bool) -> None:
        self.followers: dict[str, list[Follower]] = {}
        self._reads = reads
        self._session = reads.session
        self._scheduler = reads.session.scheduler
        self._bucket = bucket
        self._has_times = has_times
        # Where the next entry of each stream of the present request begins.
        self._positions: dict[str, _Position] = {}
        self._changed = Signal()
        self._is_outdated = self._has_event = self._is_failing = False
        self._unwanted_entries = 0
        self._task = self._scheduler.spawn(self._run())
        self._task.add_done_callback(lambda _: self._remove_all())
        self._timer = self._scheduler.loop.call_later(KEEP_ALIVE_SECONDS, self._keep_alive)

    def add(self, follower: Follower) -> bool:
        """A follower can be ahead of the others of its stream, but not behind them."""
        position = self._positions.get(follower.name)
        if not (
            position
            and position.incarnation == follower.incarnation
            and position.offset <= follower.offset
        ):
            if position and follower.name in self.followers:
                return False
            self._positions.pop(follower.name, None)
            self._reopen()
        self.followers.setdefault(follower.name, []).append(follower)
        return True

    def remove(self, follower: Follower) -> None:
        if follower.has_left:
            return
        follower.leave()
        self.followers[follower.name].remove(follower)
        if not self.followers[follower.name]:
            del self.followers[follower.name]
        if not self.followers:
            self._task.cancel()
            self._timer.cancel()
            connections, key = self._reads.connections, (self._bucket, self._has_times)
            connections[key].remove(self)
            if not connections[key]:
                del connections[key]

    def _all(self) -> list[Follower]:
        return [follower for followers in self.followers.values() for follower in followers]

    def _remove_all(self) -> None:
        for follower in self._all():
            self.remove(follower)

    def _reopen(self) -> None:
        self._is_outdated = True
        self._changed.notify()

    async def _run(self) -> None:
        try:
            while True:
                await self._session.retry(self._attempt, LIVE)
        except HeadwaterError as error:
            if error._refused_token is not None:
                for follower in self._all():
                    follower.error = error
        except Exception:
            # This includes JSON that Python cannot parse: only the reader of that stream may fail.
            self._reads.refused.add(self._bucket)

    async def _attempt(self) -> None:
        try:
            await self._session.credentials.get(self._scheduler, self._session.timeout)
            await self._request()
        except HeadwaterError as error:
            if error._refused_token is not None:
                raise
            # A 408 means that a proxy has not passed on the body.
            if not is_temporary(error) or error.status == 408:
                raise _Refused from error
            self._is_failing = True
            for follower in self._all():
                if follower.has_limit:
                    self.remove(follower)
            raise

    async def _request(self) -> None:
        """Returns when the next request is due. Raises for a failure before the first event."""
        scheduler, changed, opened_at = self._scheduler, self._changed, time.monotonic()
        polls = self._bucket in self._reads.buffered
        request = self._begin()
        reading = scheduler.spawn(self._poll(request) if polls else self._listen(request))
        reading.add_done_callback(changed.notify)
        try:
            # Joins wait for the first event. Else a series of them could prevent all events.
            seconds = first_event_seconds(self._session)
            if not polls and not await scheduler.until(
                changed, lambda: self._has_event or reading.done(), seconds
            ):
                self._reads.buffered.add(self._bucket)
                return
            await scheduler.until(changed, lambda: self._is_outdated or reading.done())
            interval = JOIN_SECONDS + JOIN_SECONDS_PER_STREAM * len(self.followers)
            patience = max(interval, POLL_JOIN_SECONDS) if polls else interval
            if not await scheduler.join(reading, opened_at + patience - time.monotonic()):
                return
            error = reading.exception()
            if error and not (self._has_event and isinstance(error, HeadwaterError)):
                raise error
            if not self._has_event:
                raise incomplete("it ends before the first event")
            if not polls and not self._is_outdated:
                interval = max(interval, REOPEN_SECONDS)
            await scheduler.sleep(opened_at + interval - time.monotonic())
        finally:
            reading.cancel()

    def _begin(self) -> Request:
        self._is_outdated = self._has_event = False
        self._unwanted_entries = 0
        self._positions = {}
        streams: dict[str, object] = {}
        for name, followers in self.followers.items():
            first = min(followers, key=lambda follower: follower.offset)
            offset, incarnation = self._positions[name] = _Position(first.offset, first.incarnation)
            streams[name] = (
                {"offset": offset, "incarnation": incarnation} if incarnation else offset
            )
        request = read_request(self._bucket, streams, self._has_times)
        request.is_shared = True
        return request

    async def _listen(self, request: Request) -> None:
        positions = self._positions

        def receive(event: dict[str, Any]) -> bool:
            # A cancelled response can yield one more event, which the next request gets too.
            return self._positions is positions and self._receive(event)

        await read_events(self._session, request, receive)

    async def _poll(self, request: Request) -> None:
        request.query["live"] = "long-poll"
        request.headers |= self._session.prefer_wait
        self._receive((await self._session.send(request)).json())

    def _receive(self, event: dict[str, Any]) -> bool:
        self._is_failing = False
        if not self._has_event:
            self._has_event = True
            self._changed.notify()
        if not event["streams"]:
            self._keep_alive()
        for entry in event["streams"]:
            if position := self._positions.pop(entry["stream"], None):
                self._dispatch(entry, position)
        return True

    def _dispatch(self, entry: dict[str, Any], start: _Position) -> None:
        name, messages = entry["stream"], entry["messages"]
        followers = list(self.followers.get(name, ()))
        if (
            entry["status"] != 200
            or (entry.get("beyond_tail") and not start.incarnation)
            or (self._has_times and "encoding" in entry)
        ):
            for follower in followers:
                self.remove(follower)
            return
        end, incarnation, closed = entry["next_offset"], entry.get("incarnation"), entry["closed"]
        if not closed:
            self._positions[name] = _Position(end, incarnation)
        if messages and not followers:
            self._unwanted_entries += 1
            if self._unwanted_entries >= MAX_UNWANTED_ENTRIES:
                self._reopen()
        if "encoding" in entry:
            messages = [base64.b64decode(message) for message in messages]
        for index, follower in enumerate(followers):
            follower.was_slow = follower.is_full
            if follower.was_slow or follower.incarnation != incarnation:
                self.remove(follower)
            elif follower.offset == start.offset:
                # A reader may change its messages.
                own = deepcopy(messages) if index else messages
                follower.deliver(own, entry.get("times", ()), end, entry["up_to_date"], closed)
            if closed or follower.offset < end:
                self.remove(follower)

    def _keep_alive(self) -> None:
        """Also runs on a timer, because a busy connection has no keep-alive events."""
        self._timer.cancel()
        if self.followers:
            self._timer = self._scheduler.loop.call_later(KEEP_ALIVE_SECONDS, self._keep_alive)
        for follower in self._all():
            if not follower.keep_alive(is_connected=not self._is_failing):
                follower.was_slow = True
                self.remove(follower)

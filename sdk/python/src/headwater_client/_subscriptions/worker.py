"""The loop that claims the wakes of a subscription with a wake stream."""

from contextlib import aclosing, suppress
from typing import NoReturn

from .._errors import HeadwaterError, ignoring
from .._http import json_request
from .._http.retries import FIRST_DELAY_SECONDS, LIVE
from .._results import Wake
from .._scheduler import Signal
from .._session import Session
from .common import Processing, linked_stream, parse_cursor, subscription_path
from .wakes import Delays, WakeRun

CLAIM_SECONDS = 5.0


class Worker:
    def __init__(
        self, session: Session, bucket: str | None, subscription_id: str, name: str
    ) -> None:
        self._session = session
        self._bucket = bucket
        self._id = subscription_id
        self._path = subscription_path(bucket, subscription_id)
        self._name = name
        self._changed = Signal()
        self._is_woken = False

    async def run(self, wake_stream: str, processing: Processing) -> NoReturn:
        session, scheduler, delays = self._session, self._session.scheduler, Delays()
        watching = scheduler.spawn(self._watch(wake_stream))
        try:
            while True:
                self._is_woken, seconds = False, CLAIM_SECONDS
                if claimed := await self._claim():
                    run = WakeRun(session, *claimed, processing, delays)
                    await run.run()
                    if run.has_progressed:
                        continue
                    waits = map(delays.seconds_left, run.postponed)
                    seconds = 0 if run.is_lost else min([seconds, *waits])
                    await scheduler.sleep(FIRST_DELAY_SECONDS)
                await scheduler.until(self._changed, lambda: self._is_woken, seconds)
        finally:
            watching.cancel()

    async def _claim(self) -> tuple[Wake, int] | None:
        """The wake and its lease in milliseconds, if there is work."""
        with ignoring("NO_PENDING_WORK", "ALREADY_CLAIMED", "SUBSCRIPTION_PAUSED"):
            request = json_request("POST", f"{self._path}/claim", {"worker": self._name})
            claim = await self._session.json(request, LIVE)
            streams = [parse_cursor(element) for element in claim["streams"]]
            wake_id, generation, token = claim["wake_id"], claim["generation"], claim["token"]
            wake = Wake(self._bucket, self._id, wake_id, generation, streams, token)
            return wake, claim["lease_ttl_ms"]
        return None

    async def _watch(self, wake_stream: str) -> None:
        """Claims work without the wake stream too, so its failures only add a delay."""
        stream = linked_stream(self._session, self._bucket, wake_stream)
        while True:
            with suppress(HeadwaterError):
                async with aclosing(stream.follow("now", skip_gaps=True)) as batches:
                    # A wake can come between the first claim and this batch.
                    await anext(batches)
                    self._wake_up()
                    async for batch in batches:
                        if batch.gap or any(map(self._is_own, batch.messages)):
                            self._wake_up()
            await self._session.scheduler.sleep(CLAIM_SECONDS)

    def _is_own(self, event: object) -> bool:
        return not isinstance(event, dict) or event.get("subscription_id") == self._id

    def _wake_up(self) -> None:
        self._is_woken = True
        self._changed.notify()

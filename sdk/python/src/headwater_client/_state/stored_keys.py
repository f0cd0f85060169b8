"""Finds out, without a write, whether an idempotency key is stored, and with which events."""

from contextlib import closing
from typing import Any, NamedTuple

from .._endpoint import Endpoint
from .._errors import HeadwaterError, ignoring, with_remark
from .._http import Request
from .._http.retries import NEVER, backoff, is_temporary
from .._read.bootstrap import bootstrap_request
from .._write.producers import named_producer
from .loader import Loader

# A proxy that does not pass a request on can fail or stay silent for good.
LOOKUP_SECONDS = 3
MAX_ROUNDS = 3
# A stored key is worth more rounds, since only the listing says where its events are.
MAX_ROUNDS_IF_STORED = 6
UNKNOWN = "a refused command may be a duplicate: repeat it with the same key"


class Records(NamedTuple):
    """The records of an append. None unless the stream is JSON, and the server names them."""

    start: int | None
    end: int | None


class _Silence(HeadwaterError):
    """The listing of the producers has not responded in time."""


class KeyLookup:
    """A round asks for the stream's producers, and after a failure for a bootstrap's headers.

    Each proxy that serves a state handle passes on bootstraps, so their failure is an outage.
    """

    def __init__(self, loader: Loader[Any], key: str) -> None:
        self._loader = loader
        self._endpoint = loader.endpoint
        self._session = loader.endpoint.session
        self._producer_id = named_producer(key).id
        self._found: Records | None = None

    async def find(self, must_know: bool) -> Records | None:
        """None if the key is new, or if the caller may not append. Raises in an outage.

        With `must_know`, it also raises if a proxy passes on neither question.
        """
        try:
            if (failure := await self._run_rounds()) and must_know:
                raise failure
        except HeadwaterError as error:
            if not self._found:
                if must_know:
                    with_remark(error, UNKNOWN)
                raise
        return self._found

    async def _run_rounds(self) -> HeadwaterError | None:
        delays, rounds = backoff(), 1
        while failure := await self._session.retry(self._round, self._loader.retries):
            is_worth_more = self._found and not isinstance(failure, _Silence)
            limit = MAX_ROUNDS_IF_STORED if is_worth_more else MAX_ROUNDS
            if rounds >= limit or not is_temporary(failure):
                break
            await self._session.scheduler.sleep(next(delays))
            rounds += 1
        return failure

    async def _round(self) -> HeadwaterError | None:
        """Returns the failure of the listing, unless the key is known to be new."""
        try:
            self._found = await self._session.scheduler.run(self._ask_listing(), LOOKUP_SECONDS)
            return None
        except TimeoutError:
            failure: HeadwaterError = _Silence("GET {stream}/producers has no response")
        except HeadwaterError as error:
            failure = error
        if failure.code == "FORBIDDEN":
            return None
        is_stored = bool(self._found) or await self._is_stored()
        self._found = Records(None, None) if is_stored else None
        if is_stored is False:
            return None
        if failure.code and is_temporary(failure):
            raise failure
        return failure

    async def _ask_listing(self) -> Records | None:
        # An id sorts before all that it is a prefix of.
        query = {"prefix": self._producer_id, "limit": "1"}
        request = Request("GET", f"{self._endpoint.address.resources}/producers", query)
        page = await self._session.json(request, NEVER, self._endpoint.pin)
        for producer in page["producers"]:
            if producer["producer_id"] == self._producer_id:
                return Records(producer.get("record_start"), producer.get("record_next"))
        return None

    async def _is_stored(self) -> bool | None:
        """What a bootstrap says. None if it is refused, or lacks the header."""
        request = bootstrap_request(self._endpoint.address)
        request.headers["Producer-Id"] = self._producer_id
        session, pin = self._session, self._endpoint.pin
        try:
            with closing(
                await session.retry(lambda: session.open(request, pin), NEVER)
            ) as response:
                expected = response.headers.get("Producer-Expected-Seq")
                return None if expected is None else expected != "0"
        except HeadwaterError as error:
            if is_temporary(error):
                raise
        return None


async def events_of(endpoint: Endpoint, records: Records) -> list[Any]:
    """Empty if the records are unknown or discarded."""
    if records.start is None or records.end is None:
        return []
    count = records.end - records.start
    start = {"record": str(records.start), "max_records": str(count)}
    reader = endpoint.gapless_reader(start, endpoint.session.single)
    events: list[Any] = []
    with closing(reader), ignoring("OFFSET_TRIMMED"):
        while len(events) < count:
            batch = await reader.next_batch()
            events += batch.messages
            if batch.up_to_date:
                break
        return events[:count]
    return []

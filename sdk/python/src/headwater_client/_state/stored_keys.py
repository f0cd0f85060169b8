"""Finds out, without a write, whether an idempotency key is stored, and with which events."""

from contextlib import closing
from typing import TYPE_CHECKING, Any, NamedTuple

from .._errors import Cancelled, HeadwaterError, ignoring, log
from .._http import Request
from .._http.retries import Retries, is_temporary
from .._write.producers import named_producer
from .loader import Loader

if TYPE_CHECKING:
    from .._stream import AsyncStream

# A route that does not pass the request on can fail or stay silent for good.
LOOKUP_RETRIES = Retries(0.3)
LOOKUP_SECONDS = 5


class Records(NamedTuple):
    """Those of an append. None unless the stream is JSON, and the server names them."""

    start: int | None
    end: int | None


async def find_key(loader: Loader[Any], key: str | None) -> Records | None:
    """None if the key is new, or if the caller cannot ask."""
    if key is None:
        return None
    try:
        return await _look_up(loader.stream, key, LOOKUP_RETRIES)
    except HeadwaterError as error:
        retries = loader.stream._session.single if error.code else LOOKUP_RETRIES
    # Each route passes on a read, so this one ends when an outage does.
    with closing(loader.reader()) as reader, ignoring("OFFSET_TRIMMED"):
        await reader.next_batch()
    try:
        return await _look_up(loader.stream, key, retries)
    except HeadwaterError as error:
        if error.code:
            raise
        _warn(key, error)
        return None


async def events_of(stream: "AsyncStream", records: Records) -> list[Any]:
    """Empty if the records are unknown or discarded."""
    if records.start is None or records.end is None:
        return []
    count = records.end - records.start
    start = {"record": str(records.start), "max_records": str(count)}
    reader = stream._reader(start, stream._session.single, skip_gaps=False)
    events: list[Any] = []
    with closing(reader), ignoring("OFFSET_TRIMMED"):
        while len(events) < count:
            batch = await reader.next_batch()
            events += batch.messages
            if batch.up_to_date:
                break
        return events[:count]
    return []


async def _look_up(stream: "AsyncStream", key: str, retries: Retries) -> Records | None:
    """Raises only failures that can be temporary."""
    session = stream._session
    producer_id = named_producer(key).id
    # An id sorts before all that it is a prefix of.
    query = {"prefix": producer_id, "limit": "1"}
    request = Request("GET", f"{stream._address.resources}/producers", query)
    try:
        asking = session.json(request, retries, stream._pin)
        page = await session.scheduler.run(asking, retries.seconds + LOOKUP_SECONDS)
        for producer in page["producers"]:
            if producer["producer_id"] == producer_id:
                return Records(producer.get("record_start"), producer.get("record_next"))
    except HeadwaterError as error:
        if is_temporary(error):
            raise
    except Cancelled:
        raise
    except Exception as error:
        # A timeout, or a mock of the application's tests that does not expect this request.
        _warn(key, error)
    return None


def _warn(key: str, error: Exception) -> None:
    log.warning("a refused update cannot find out whether its key %r is stored: %r", key, error)

"""Finds the end of an append that the server has answered as a duplicate, with the stream's end."""

from .._errors import HeadwaterError
from .._http import Request
from .._http.retries import Retries
from .._messages import JSON, media_type
from .._read.reader import Reader
from .._session import Session
from .append import Append

# The messages are stored, so a flush must not wait long for their offset.
LOOKUP_RETRIES = Retries(5)


async def end_of_duplicate(session: Session, append: Append, known_end: str | None) -> str | None:
    """None if it cannot be found. `known_end` is where the stream ended before the append."""
    try:
        if media_type(append.content_type) == JSON:
            return await _end_of_last_record(session, append)
        return await _end_if_at(session, append, known_end) if known_end else None
    except HeadwaterError:
        return None


async def _end_of_last_record(session: Session, append: Append) -> str | None:
    if not append.next_record:
        return None
    query = {"record": str(append.next_record - 1), "max_records": "1"}
    request = Request("GET", append.address.path, query)
    response = await session.request(request, LOOKUP_RETRIES, append.pin)
    return response.headers.get("Stream-Next-Offset")


async def _end_if_at(session: Session, append: Append, offset: str) -> str | None:
    """Only JSON streams have records. Elsewhere, the messages are compared with the stream."""
    start = {"offset": offset}
    reader = Reader(session, append.address, append.pin, start, LOOKUP_RETRIES, skip_gaps=False)
    found: list[bytes] = []
    count = len(append.messages)
    while len(found) < count and found == append.messages[: len(found)]:
        batch = await reader.next_batch()
        found += batch.messages
        if batch.up_to_date:
            break
    return f"{int(offset) + append.size:020}" if found[:count] == append.messages else None

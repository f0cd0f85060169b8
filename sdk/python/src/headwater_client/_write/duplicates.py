"""Whose a writer's duplicate is, and where it ends. The server names only the stream's end."""

from .._errors import HeadwaterError
from .._http import Request
from .._http.retries import Retries
from .._messages import JSON, media_type
from .._read.reader import Reader
from .._session import Session
from .append import Append

# The messages are stored, so a flush must not wait long for their offset.
LOOKUP_RETRIES = Retries(5, is_background=True)


def repeats_earlier_writer(
    append: Append, offset: str, known_end: str | None, known_records: int | None
) -> bool:
    """Whether the server has dropped messages, because it had their producer numbers before.

    `offset` is that of the response. The known values describe the stream before the append, so
    the repetition of the writer's own request ends behind them.
    """
    assert append.producer
    if (append.accepted_seq or 0) >= append.producer.seq + len(append.messages):
        return True
    frames = append.frame_results
    first_end = frames[0]["stream_next_offset"] if frames else offset
    if known_end is not None and first_end <= known_end:
        return True
    ends = [append.next_record, *(frame.get("stream_record_next") for frame in frames)]
    return any(end and end <= (known_records or 0) for end in ends)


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

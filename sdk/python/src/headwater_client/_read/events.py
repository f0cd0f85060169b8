"""Server-sent events whose data is JSON."""

import json
from collections.abc import Callable
from typing import Any

from .._http import Request, require_type
from .._session import Session

FIRST_EVENT_SECONDS = 5.0
# The shortest time between two requests of a reader whose responses end by themselves.
REOPEN_SECONDS = 0.1
EVENT_STREAM = "text/event-stream"


def first_event_seconds(session: Session) -> float:
    """After this time, a proxy is taken to buffer. It is over before the request times out."""
    return min(FIRST_EVENT_SECONDS, 0.8 * session.timeout)


async def read_events(session: Session, request: Request, receive: Callable[[Any], bool]) -> None:
    """Passes on each whole event, until the response ends or `receive` returns false.

    The response also ends when the client forgets its token.
    """
    await session.until_token_is_forgotten(_read_events(session, request, receive))


async def _read_events(session: Session, request: Request, receive: Callable[[Any], bool]) -> None:
    request.query["live"] = "sse"
    request.headers |= {"Accept": EVENT_STREAM, "Accept-Encoding": "identity"}
    response = await session.open(request)
    try:
        require_type(response, EVENT_STREAM)
        buffer = bytearray()
        while chunk := await response.read():
            searched = max(len(buffer) - 1, 0)
            buffer += chunk
            while (end := buffer.find(b"\n\n", searched)) >= 0:
                data = [line[5:] for line in buffer[:end].split(b"\n") if line.startswith(b"data:")]
                del buffer[: end + 2]
                searched = 0
                if data and not receive(json.loads(b"\n".join(data))):
                    return
    finally:
        response.close()

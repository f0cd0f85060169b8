"""Server-sent events whose data is JSON."""

from collections.abc import Callable
from typing import Any

from .._http import Request, require_type
from .._messages import from_json
from .._session import Session

FIRST_EVENT_SECONDS = 5.0
# The shortest time between two requests of a reader whose responses end by themselves.
REOPEN_SECONDS = 0.1
EVENT_STREAM = "text/event-stream"


def first_event_seconds(session: Session) -> float:
    """After this time, a proxy is taken to buffer. It is over before the request times out."""
    return min(FIRST_EVENT_SECONDS, 0.8 * session.timeout)


async def read_events(
    session: Session,
    request: Request,
    receive: Callable[[Any], bool],
    parse: Callable[[bytes], Any] = from_json,
) -> None:
    """Passes on each whole event, until the response ends or `receive` returns false.

    The response also ends when the client forgets its token.
    """
    await session.until_token_is_forgotten(_read_events(session, request, receive, parse))


async def _read_events(
    session: Session,
    request: Request,
    receive: Callable[[Any], bool],
    parse: Callable[[bytes], Any],
) -> None:
    request.query["live"] = "sse"
    request.headers |= {"Accept": EVENT_STREAM, "Accept-Encoding": "identity"}
    response = await session.open(request)
    try:
        require_type(response, EVENT_STREAM)
        parser = EventParser()
        while chunk := await response.read():
            if not all(receive(parse(data)) for data in parser.feed(chunk)):
                return
    finally:
        response.close()


class EventParser:
    """Splits a body that arrives in chunks. A line ends with LF, CRLF or CR."""

    def __init__(self) -> None:
        # The pieces of the line that has not ended yet.
        self._line: list[bytes] = []
        self._data: list[bytes] = []
        self._follows_cr = False

    def feed(self, chunk: bytes) -> list[bytes]:
        """The data of each event that ends in this chunk, which is not empty."""
        if self._follows_cr:
            chunk = chunk.removeprefix(b"\n")
        self._follows_cr = chunk.endswith(b"\r")
        if b"\r" in chunk:
            chunk = chunk.replace(b"\r\n", b"\n").replace(b"\r", b"\n")
        *lines, rest = chunk.split(b"\n")
        if lines and self._line:
            lines[0], self._line = b"".join([*self._line, lines[0]]), []
        if rest:
            self._line.append(rest)
        events = []
        for line in lines:
            if line.startswith(b"data:"):
                self._data.append(line[5:])
            elif not line and self._data:
                events.append(b"\n".join(self._data))
                self._data = []
        return events

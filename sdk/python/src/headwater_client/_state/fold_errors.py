"""Names the stored event on which `fold` has raised, and leaves the error's type and text."""

from contextlib import suppress

from .._endpoint import Endpoint
from .._errors import incomplete, log, with_remark
from .._http import Request
from .._messages import FRAMES, FrameParser, size_of
from .folding import FoldFailure, NoResult

LOCATE_SECONDS = 3


async def with_position(failure: FoldFailure, endpoint: Endpoint, start: str) -> Exception:
    """Logs the position, and returns the error of `fold`. `start` is the offset of the batch."""
    event = f"event {failure.index + 1} after offset {start}"
    with suppress(Exception):
        locating = _offset_after(endpoint, int(start), failure.index)
        offset = await endpoint.session.scheduler.run(locating, LOCATE_SECONDS)
        event = f"the event at offset {offset:020}"
    note = f"fold failed on {event} of {endpoint.address.path[1:]}"
    # Python 3.10 shows no notes, and neither does `str(error)`.
    log.error("%s: %s", note, type(failure.error).__name__)
    if isinstance(failure.error, NoResult):
        return with_remark(failure.error, note)
    # Unlike `add_note`, this works for an exception that is a frozen dataclass.
    notes = vars(failure.error).setdefault("__notes__", [])
    if note not in notes:
        notes.append(note)
    return failure.error


async def _offset_after(endpoint: Endpoint, offset: int, count: int) -> int:
    """Reads `count` events again, since a batch does not have their sizes."""
    while count:
        query = {"offset": f"{offset:020}"}
        request = Request("GET", endpoint.address.path, query, {"Accept": FRAMES})
        response = await endpoint.session.send(request, endpoint.pin)
        if not (frames := FrameParser().feed(response.body)[:count]):
            raise incomplete("messages are missing")
        offset += size_of(frames, "Stream-Record-Next" in response.headers)
        count -= len(frames)
    return offset

"""Single attempts to read a page or a bootstrap."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

import durable_streams
import httpx

from ._errors import HeadwaterError, history_lost
from ._messages import ACCEPT_FRAMES, decode, split_frames
from ._pin import INCARNATION, Pin
from ._results import Batch, Bootstrap, Gap
from ._session import PREFER_WAIT, TIMEOUT

OLDEST = "oldest"
PLACEHOLDER = "Stream-Snapshot-Placeholder"


class Reader:
    """A position in a stream, which advances only when a whole page has arrived."""

    def __init__(
        self, http: httpx.Client, path: str, offset: str, pin: Pin, skip_gaps: bool
    ) -> None:
        self._pin = pin
        self._skip_gaps = skip_gaps
        self._http = http
        self._path = path
        self._offset = offset
        self._cursor: str | None = None
        # The first request never waits: a repeated wait at `now` would skip messages.
        self._waits = False

    def next_batch(self) -> Batch:
        try:
            return self._page(self._offset, self._waits)
        except HeadwaterError as error:
            if not (self._skip_gaps and error.code == "OFFSET_TRIMMED"):
                raise
        return self._page(OLDEST, waits=False)

    def _page(self, offset: str, waits: bool) -> Batch:
        # One page at a time: the official client's loop ends at a network error, but not at
        # the end of a closed stream.
        with durable_streams.stream(
            self._path,
            offset=offset,
            live="long-poll" if waits else False,
            cursor=self._cursor,
            headers={**ACCEPT_FRAMES, **PREFER_WAIT},
            params={**self._pin.query()},
            client=self._http,
            timeout=TIMEOUT,
        ) as page:
            self._pin.check(page.headers)
            event = next(page.iter_events("bytes"), None) if page.status == 200 else None
        messages = list(decode(split_frames([event.data]), page.headers)) if event else []
        gap = _gap(self._offset, page.headers, self._skip_gaps) if offset == OLDEST else None
        self._offset, self._cursor, self._waits = page.offset, page.cursor, page.up_to_date
        closed, incarnation = "stream-closed" in page.headers, page.headers.get(INCARNATION)
        return Batch(messages, page.offset, page.up_to_date, closed, incarnation, gap)


def _gap(wanted: str, headers: Mapping[str, str], skip_gaps: bool) -> Gap | None:
    """What lies between the offset `wanted` and a response that begins at the retained offset."""
    position = int(wanted) if wanted.isdecimal() else 0
    retained = headers.get("stream-retained-offset", "0")
    if position >= int(retained):
        return None
    if not skip_gaps:
        raise history_lost(retained)
    return Gap(f"{position:020}", retained)


@contextmanager
def open_bootstrap(http: httpx.Client, path: str, pin: Pin, skip_gaps: bool) -> Iterator[Bootstrap]:
    # A small compressed chunk can expand to any size.
    accept = {**ACCEPT_FRAMES, "Accept-Encoding": "identity"}
    with http.stream("GET", path, params=pin.query(), headers=accept) as response:
        pin.check(response.headers)
        headers, frames = response.headers, split_frames(response.iter_bytes())
        if headers.get("Content-Type") != accept["Accept"]:
            raise HeadwaterError("the bootstrap does not come as frames", response.status_code)
        if (snapshot := next(frames, None)) is None:
            raise HeadwaterError("the answer ends before the snapshot")
        # An empty snapshot at offset 0 only makes a retention rule wait.
        covers_messages = int(headers["Stream-Snapshot-Offset"]) > 0
        has_snapshot = (covers_messages or bool(snapshot)) and PLACEHOLDER not in headers
        yield Bootstrap(
            snapshot=snapshot if has_snapshot else None,
            messages=decode(frames, headers),
            offset=headers["Stream-Next-Offset"],
            closed="Stream-Closed" in headers,
            incarnation=headers.get(INCARNATION),
            gap=None if has_snapshot else _gap("-1", headers, skip_gaps),
        )

"""Single attempts to read a page or a bootstrap."""

from collections.abc import Iterator
from contextlib import contextmanager

import durable_streams
import httpx

from ._errors import HeadwaterError
from ._messages import ACCEPT_FRAMES, decode, split_frames
from ._results import Batch, Bootstrap
from ._session import PREFER_WAIT, TIMEOUT


class Reader:
    """A position in a stream, which advances only when a whole page has arrived."""

    def __init__(self, http: httpx.Client, path: str, offset: str) -> None:
        self._http = http
        self._path = path
        self._offset = offset
        self._cursor: str | None = None
        # The first request never waits: a repeated wait at `now` would skip messages.
        self._waits = False

    def next_batch(self) -> Batch:
        # One page at a time: the official client's loop ends at a network error, but not at
        # the end of a closed stream.
        with durable_streams.stream(
            self._path,
            offset=self._offset,
            live="long-poll" if self._waits else False,
            cursor=self._cursor,
            headers={**ACCEPT_FRAMES, **PREFER_WAIT},
            client=self._http,
            timeout=TIMEOUT,
        ) as page:
            event = next(page.iter_events("bytes"), None) if page.status == 200 else None
        messages = list(decode(split_frames([event.data]), page.headers)) if event else []
        self._offset, self._cursor, self._waits = page.offset, page.cursor, page.up_to_date
        return Batch(messages, page.offset, page.up_to_date, "stream-closed" in page.headers)


@contextmanager
def open_bootstrap(http: httpx.Client, path: str) -> Iterator[Bootstrap]:
    # A small compressed chunk can expand to any size.
    accept = {**ACCEPT_FRAMES, "Accept-Encoding": "identity"}
    with http.stream("GET", path, headers=accept) as response:
        headers, frames = response.headers, split_frames(response.iter_bytes())
        if headers.get("Content-Type") != accept["Accept"]:
            raise HeadwaterError("the bootstrap does not come as frames", response.status_code)
        if (snapshot := next(frames, None)) is None:
            raise HeadwaterError("the answer ends before the snapshot")
        yield Bootstrap(
            snapshot=None if headers["Stream-Snapshot-Offset"] == "-1" else snapshot,
            messages=decode(frames, headers),
            offset=headers["Stream-Next-Offset"],
            closed="Stream-Closed" in headers,
        )

"""Reads a bootstrap while it arrives."""

from collections.abc import AsyncIterator
from typing import Any

from .._address import Address
from .._errors import HeadwaterError, incomplete
from .._http import OpenResponse, Request, next_offset
from .._http.retries import is_temporary
from .._messages import FRAMES, FrameParser, decode_readable, size_of
from .._pin import INCARNATION, Pin
from .._results import Gap
from .._session import Session
from .reader import gap_before

PLACEHOLDER = "Stream-Snapshot-Placeholder"


def bootstrap_request(address: Address) -> Request:
    # A small compressed chunk can expand to any size.
    accept = {"Accept": FRAMES, "Accept-Encoding": "identity"}
    return Request("GET", f"{address.resources}/bootstrap", {}, accept)


class OpenBootstrap:
    """The snapshot, and the response with the later messages. The owner closes it."""

    def __init__(
        self, session: Session, address: Address, pin: Pin, response: OpenResponse
    ) -> None:
        self.headers = headers = response.headers
        self.snapshot: bytes | None = None
        self.gap: Gap | None = None
        self.offset = next_offset(headers)
        self.closed = "Stream-Closed" in headers
        self.incarnation = headers.get(INCARNATION)
        self._session = session
        self._address = address
        self._pin = pin
        self._response = response
        self._is_cut = False
        self._parser = FrameParser()
        self._frames: list[bytes] = []
        self._is_json = "Stream-Record-Next" in headers
        self._position = max(
            int(headers["Stream-Snapshot-Offset"]), int(headers.get("Stream-Retained-Offset", "0"))
        )

    @classmethod
    async def open(
        cls, session: Session, address: Address, pin: Pin, skip_gaps: bool, retried_until: float
    ) -> "OpenBootstrap":
        """One attempt."""
        response = await session.open(bootstrap_request(address), pin, retried_until)
        return await cls.of_response(session, address, pin, skip_gaps, response)

    @classmethod
    async def of_response(
        cls, session: Session, address: Address, pin: Pin, skip_gaps: bool, response: OpenResponse
    ) -> "OpenBootstrap":
        try:
            if response.headers.get("Content-Type") != FRAMES:
                raise HeadwaterError("the bootstrap does not come as frames", response.status)
            bootstrap = cls(session, address, pin, response)
            await bootstrap._read_snapshot(skip_gaps)
        except BaseException:
            response.close()
            raise
        return bootstrap

    @property
    def position(self) -> str:
        """The offset behind the messages that were returned."""
        return f"{self._position:020}"

    async def next_messages(self) -> list[Any]:
        """The messages that arrive next, or none at the end.

        After the response is cut, they come from pages of the same stream, up to `offset`.
        """
        if not self._is_cut:
            try:
                return await self.next_in_response()
            except HeadwaterError as error:
                if not is_temporary(error):
                    raise
            self._is_cut = True
            self._response.close()
        return await self._session.retry_read(self._next_in_page) if self._lacks_messages() else []

    async def next_in_response(self) -> list[Any]:
        """Like `next_messages`, but raises if the response is cut."""
        self._frames = self._frames or await self._next_frames()
        if not self._frames and self._lacks_messages():
            raise incomplete("messages are missing")
        return self.take_received()

    def take_received(self) -> list[Any]:
        """The messages that have arrived and were not returned yet."""
        frames = self._frames
        end = self._position + size_of(frames, self._is_json)
        messages = decode_readable(frames, self._is_json, end)
        self._frames = frames[len(messages) :]
        self._position = end - size_of(self._frames, self._is_json)
        return messages

    async def messages(self) -> AsyncIterator[Any]:
        while messages := await self.next_messages():
            for message in messages:
                yield message

    def close(self) -> None:
        self._response.close()

    def _lacks_messages(self) -> bool:
        return self._position < int(self.offset)

    async def _next_in_page(self, retried_until: float) -> list[Any]:
        query = {"offset": self.position}
        request = Request("GET", self._address.path, query, {"Accept": FRAMES})
        response = await self._session.send(request, self._pin, retried_until)
        self._frames, end = [], self._position
        for frame in FrameParser().feed(response.body):
            if end >= int(self.offset):
                break
            self._frames.append(frame)
            end += len(frame) + self._is_json
        if not self._frames:
            raise incomplete("messages are missing")
        return self.take_received()

    async def _read_snapshot(self, skip_gaps: bool) -> None:
        if not (frames := await self._next_frames()):
            raise incomplete("it ends before the snapshot")
        snapshot, *self._frames = frames
        headers = self._response.headers
        # An empty snapshot at offset 0 only makes a retention rule wait.
        covers_messages = int(headers["Stream-Snapshot-Offset"]) > 0
        if (covers_messages or snapshot) and PLACEHOLDER not in headers:
            self.snapshot = snapshot
        else:
            self.gap = gap_before(self._address, "-1", headers, skip_gaps)

    async def _next_frames(self) -> list[bytes]:
        while chunk := await self._session.scheduler.run(self._response.read()):
            if frames := self._parser.feed(chunk):
                return frames
        self._parser.end()
        return []

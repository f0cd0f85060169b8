"""One append: its request alone, and its part of a shared request."""

import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from .._address import Address, shared_path
from .._errors import HeadwaterError, naming_stream, of_write, refusal, without_offset
from .._http import Request, number_in
from .._http.retries import is_temporary
from .._leases import note_refusal
from .._messages import FRAMES, JSON, from_json, join_frames, json_array, media_type, to_json
from .._pin import INCARNATION, Pin
from .._results import Appended
from .._session import Session
from .producers import TEMPORARY, Producer

# A larger append has a request of its own.
MAX_SHARED_BYTES = 256 << 10


@dataclass(slots=True)
class Append:
    """`numbers_each` is for a producer whose numbers count messages, as in `append-batch`."""

    address: Address
    content_type: str
    messages: list[bytes]
    pin: Pin
    producer: Producer | None = None
    expect_offset: str | None = None
    closes: bool = False
    # A JSON object with the attributes that it changes.
    attrs: bytes = b""
    numbers_each: bool = False
    # It is the application's, and has no key or condition, so it can be joined with others.
    can_join: bool = False
    # The result of `end_of_retries` for its call.
    retried_until: float = 0
    # When the first attempt began.
    sent_at: float | None = None
    # `append-batch` uses a producer number for each message, `/-/append` one for all.
    # So the retries of a batch stay on its route, unless `/-/append` is refused.
    must_go_alone: bool = False
    was_shared: bool = False
    attempts: int = 0
    # Once it is stored on a JSON stream: its first record, and the one behind its last.
    first_record: int | None = None
    next_record: int | None = None
    # For `append-batch`, which can store only some of the messages: the result of each.
    frame_results: Sequence[dict[str, Any]] = ()
    # The highest number of the producer that the server has accepted, if it has said so.
    accepted_seq: int | None = None

    @property
    def size(self) -> int:
        return sum(map(len, self.messages))

    @property
    def is_batch(self) -> bool:
        """Whether its request alone is `append-batch`."""
        if len(self.messages) < 2:
            return False
        return self.numbers_each or media_type(self.content_type) != JSON

    @property
    def must_share(self) -> bool:
        return self.was_shared and self.is_batch and not self.must_go_alone

    @property
    def fits_shared_request(self) -> bool:
        if self.must_go_alone or (self.numbers_each and self.is_batch):
            return False
        return bool(self.messages) and self.size + len(self.attrs) <= MAX_SHARED_BYTES

    async def send_alone(self, session: Session, token: str | None = None) -> Appended:
        """`token` is the caller's, if the token function has been called for it already."""
        if self.attrs:
            # The stream's own route would ignore them.
            return self.shared_result((await attempt_atomically(session, [self]))[0])
        # The age of a retry must include the waits for the token and for a slot.
        if token is None:
            token = await session.credentials.get(session.scheduler, session.timeout)
        async with session.slot_for(Request("POST", self.address.path), token):
            return await self._send(session, token if session.credentials.is_per_request else None)

    async def _send(self, session: Session, token: str | None) -> Appended:
        if self.closes and not self.messages:
            return await self._close(session, token)
        assert self.producer
        headers = {
            "Content-Type": self.content_type,
            "Producer-Id": self.producer.id,
            "Producer-Epoch": str(self.producer.epoch),
            "Producer-Seq": str(self.producer.seq),
        }
        if self.expect_offset is not None:
            headers["Stream-Expected-Offset"] = self.expect_offset
        if self.closes:
            headers["Stream-Closed"] = "true"
        headers = self.address.write_headers(headers)
        query = {name: str(age) for name, age in self._begin_attempt().items()}
        is_json = media_type(self.content_type) == JSON
        if not self.is_batch:
            body = json_array(self.messages) if is_json else self.messages[0]
            request = Request("POST", self.address.path, query, headers, body, token=token)
            response = await session.send(request, self.pin, self.retried_until)
            if (offset := response.headers.get("Stream-Next-Offset")) is None:
                raise of_write(without_offset(response.status))
            self.first_record = number_in(response, "Stream-Record-Start")
            self.next_record = number_in(response, "Stream-Record-Next")
            self.accepted_seq = number_in(response, "Producer-Seq")
            return Appended(offset, response.status == 204, response.headers.get(INCARNATION))
        self.must_go_alone = True
        frames = [json_array([each]) for each in self.messages] if is_json else self.messages
        path = f"{self.address.resources}/append-batch"
        request = Request("POST", path, query, headers, join_frames(frames), token=token)
        results = (await session.send(request, self.pin, self.retried_until)).json()
        for result in results:
            is_stored = self.was_shared and result.get("code") == "PRODUCER_FENCED"
            if "code" in result and not is_stored:
                raise self._own(refusal(result["error"], result["status"], result["code"]))
        self.frame_results = results
        previous, last = results[-2:]
        self.next_record = last.get("stream_record_next")
        # A frame that the server stores now ends behind the previous one.
        is_duplicate = last["stream_next_offset"] == previous["stream_next_offset"]
        return Appended(last["stream_next_offset"], is_duplicate, self.pin.incarnation)

    async def _close(self, session: Session, token: str | None) -> Appended:
        """A close without a message can be repeated, so it needs no producer."""
        headers = self.address.write_headers({"Stream-Closed": "true"})
        request = Request("POST", self.address.path, headers=headers, token=token)
        response = await session.send(request, self.pin)
        return Appended(response.headers.get("Stream-Next-Offset", ""), False, self.pin.incarnation)

    def shared_entry(self) -> dict[str, object]:
        """Its element of `appends`. Its messages follow as frames."""
        assert self.producer
        self.was_shared = True
        # If a batch is stored this way, the higher epoch fences an attempt by `append-batch`.
        return self.entry(self.producer._replace(epoch=self.producer.epoch + self.is_batch))

    def entry(self, producer: Producer | None) -> dict[str, object]:
        """Begins an attempt by `/-/append`."""
        retry_age = self._begin_attempt()
        entry: dict[str, object] = {
            "stream": self.address.name,
            "frames": len(self.messages),
            "content_type": self.content_type,
        }
        if producer:
            entry["producer"] = producer._asdict() | retry_age
        if self.pin.incarnation:
            entry["incarnation"] = self.pin.incarnation
        if self.expect_offset is not None:
            entry["expected_offset"] = self.expect_offset
        if self.closes:
            entry["close"] = True
        if self.attrs:
            entry["attrs"] = from_json(self.attrs)
        return entry

    def shared_result(self, result: dict[str, Any]) -> Appended:
        if result["status"] >= 400:
            retry_after = int(result.get("retry_after", 0))
            raise self._own(
                refusal(result["detail"], result["status"], result["code"], retry_after)
            )
        try:
            self.pin.check(result.get("incarnation"))
        except HeadwaterError as error:
            raise self._own(error) from None
        self.first_record = result.get("record_start")
        self.next_record = result.get("record_next")
        self.accepted_seq = result.get("producer_seq")
        return Appended(result["next_offset"], "duplicate" in result, result.get("incarnation"))

    def _own(self, error: HeadwaterError) -> HeadwaterError:
        """Connects the refusal of one element of a request with this append's stream and lease."""
        if not is_temporary(error):
            naming_stream(error, self.address.full_name)
        return note_refusal(self.address.lease, error)

    def _begin_attempt(self) -> dict[str, int]:
        """With the age of a retry, the server knows if it may have forgotten the producer."""
        self.attempts += 1
        now = time.monotonic()
        if self.sent_at is None:
            self.sent_at = now
        elif self.producer and self.producer.id.startswith(TEMPORARY):
            return {"retry_age_ms": int(1000 * (now - self.sent_at)) + 1}
        return {}


async def attempt_atomically(session: Session, appends: list[Append]) -> Any:
    """Returns the results. The appends have one bucket and one lease."""
    address = appends[0].address
    path = shared_path("append", address.bucket)
    # The age of a retry must include the waits for the token and for a slot.
    token = await session.credentials.get(session.scheduler, session.timeout)
    async with session.slot_for(Request("POST", path), token):
        entries = [append.entry(append.producer) for append in appends]
        messages = [message for append in appends for message in append.messages]
        body = join_frames([to_json({"appends": entries, "atomic": True}), *messages])
        headers = address.write_headers({"Content-Type": FRAMES})
        own_token = token if session.credentials.is_per_request else None
        request = Request("POST", path, {}, headers, body, token=own_token)
        return (await session.send(request, None, earliest_end(appends))).json()["results"]


def earliest_end(appends: list[Append]) -> float:
    """The `retried_until` of a request that has all these appends."""
    return min(append.retried_until for append in appends)

"""Messages as request bodies and as length-prefixed frames."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from ._errors import HeadwaterError, network_errors

JSON = "application/json"
ACCEPT_FRAMES = {"Accept": "application/vnd.headwater.frames"}
LENGTH_BYTES = 4


def encode(messages: Sequence[object], content_type: str) -> bytes:
    """The body of one append."""
    if content_type.partition(";")[0].strip().lower() == JSON:
        text = json.dumps(messages, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
        return text.encode()
    match messages:
        case [str(text)] if text:
            return text.encode()
        case [bytes(data)] if data:
            return data
    raise ValueError(f"an append of {content_type} takes one str or bytes that is not empty")


def decode(frames: Iterator[bytes], headers: Mapping[str, str]) -> Iterator[Any]:
    is_json = "stream-record-next" in headers
    return map(json.loads, frames) if is_json else frames


def frame(body: bytes) -> bytes:
    return len(body).to_bytes(LENGTH_BYTES, "big") + body


def split_frames(chunks: Iterable[bytes]) -> Iterator[bytes]:
    buffer = bytearray()
    with network_errors():
        for chunk in chunks:
            buffer += chunk
            while len(buffer) >= (end := _frame_size(buffer)):
                yield bytes(buffer[LENGTH_BYTES:end])
                del buffer[:end]
    if buffer:
        raise HeadwaterError("the answer ends inside a message")


def _frame_size(buffer: bytearray) -> int:
    return LENGTH_BYTES + int.from_bytes(buffer[:LENGTH_BYTES], "big")

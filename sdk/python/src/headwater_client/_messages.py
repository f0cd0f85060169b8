"""Messages as request bodies and as length-prefixed frames."""

import json
import struct
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from decimal import Decimal
from functools import partial
from math import isfinite
from typing import Any

import msgspec

from ._errors import incomplete
from ._models import json_value_of

JSON = "application/json"
FRAMES = "application/vnd.headwater.frames"
LENGTH_BYTES = 4

_length = struct.Struct(">I")
# Takes the place of a length between two values of an array.
_SEPARATOR = int.from_bytes(b",   ", "big")

_PLAIN_TYPES = frozenset([str, int, bool, type(None)])

_new_encoder = partial(json.JSONEncoder, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
_encoder = _new_encoder()
_content_encoder = _new_encoder(default=json_value_of)
_encode_fast = msgspec.json.Encoder().encode
_decode_fast = msgspec.json.Decoder().decode


def media_type(content_type: str) -> str:
    return content_type.partition(";")[0].strip().lower()


def to_json(value: object, encoder: json.JSONEncoder = _encoder) -> bytes:
    """UTF-8 cannot hold half an emoji, a lone surrogate. It becomes a JSON escape: `\\ud83d`."""
    return encoder.encode(value).encode(errors="backslashreplace")


def content_to_json(value: Any) -> bytes:
    """The application's own values, which can also be models, dataclasses and their fields.

    msgspec is faster, but writes NaN as `null`, a set as a list, and dates in its own way. So it
    gets only plain values.
    """
    try:
        if _are_plain((value,)):
            return _encode_fast(value)
    except Exception:
        # Such as half an emoji, or a value that contains itself.
        pass
    return to_json(value, _content_encoder)


def _are_plain(values: Iterable[Any]) -> bool:
    """Whether JSON has them as they are. A subclass does not count: it can have its own `items`."""
    for value in values:
        kind = type(value)
        if kind in _PLAIN_TYPES:
            continue
        if kind is dict:
            for key in value:
                if type(key) is not str:
                    return False
            if not _are_plain(value.values()):
                return False
        elif kind is list or kind is tuple:
            if not _are_plain(value):
                return False
        elif kind is not float or not isfinite(value):
            return False
    return True


def from_json(text: bytes | bytearray) -> Any:
    """Like `json.loads`, which also takes what msgspec refuses, such as half an emoji."""
    try:
        return _decode_fast(text)
    except (msgspec.DecodeError, ValueError):
        return json.loads(text)


def from_json_with_decimals(text: bytes) -> Any:
    """`int` refuses thousands of digits. One stream's attributes must not fail a whole page."""
    try:
        return from_json(text)
    except ValueError:
        return json.loads(text, parse_int=_number)


def _number(digits: str) -> int | Decimal:
    try:
        return int(digits)
    except ValueError:
        return Decimal(digits)


def to_utf8(text: str) -> bytes:
    """Joins the halves of an emoji. A lone half becomes U+FFFD, as in JavaScript."""
    try:
        return text.encode()
    except UnicodeEncodeError:
        return text.encode("utf-16", "surrogatepass").decode("utf-16", "replace").encode()


def is_json_type(content_type: str) -> bool:
    return content_type == JSON or media_type(content_type) == JSON


def encoder_of(content_type: str) -> Callable[[object], bytes]:
    """Returns the function that encodes one message."""
    if is_json_type(content_type):
        return content_to_json
    return lambda message: encode([message], content_type)[0]


def encode(messages: Sequence[object], content_type: str) -> list[bytes]:
    """The bytes of each message of one append."""
    if is_json_type(content_type):
        return list(map(content_to_json, messages))
    match messages:
        case [str(text)] if text:
            return [to_utf8(text)]
        case [bytes(data)] if data:
            return [data]
    raise ValueError(f"an append of {content_type} takes one str or bytes that is not empty")


def json_array(values: Iterable[bytes]) -> bytes:
    return b"[%b]" % b",".join(values)


def decode(frames: list[bytes], is_json: bool) -> list[Any]:
    messages: list[Any] = from_json(json_array(frames)) if is_json else frames
    return messages


def frames_as_array(body: bytes, starts: list[int] | None = None) -> bytearray:
    """Turns frames of JSON into one array, with no object for each frame.

    Each frame keeps its position, which is added to `starts`.
    """
    text, start, size = bytearray(body), 0, len(body)
    read, write = _length.unpack_from, _length.pack_into
    with suppress(struct.error):
        while start < size:
            (length,) = read(text, start)
            write(text, start, _SEPARATOR)
            if starts is not None:
                starts.append(start)
            start += LENGTH_BYTES + length
    if start != size:
        raise incomplete("it ends inside a message")
    text[:1] = b"["
    text += b"]"
    return text


def decode_readable(frames: list[bytes], is_json: bool, end: str | int) -> list[Any]:
    """The messages before the first one that Python cannot hold. `end` is the offset after all.

    That is one with an integer of thousands of digits. If it comes first, this raises, and says
    where a reader can continue.
    """
    with suppress(ValueError):
        return decode(frames, is_json)
    messages: list[Any] = []
    for frame in frames:
        try:
            messages += decode([frame], is_json)
        except ValueError as error:
            if messages:
                break
            after = int(end) - size_of(frames[1:], is_json)
            detail = f"Python cannot parse the message that ends at offset {after:020}: {error}"
            raise ValueError(detail) from error
    return messages


def size_of(messages: Sequence[bytes], is_json: bool) -> int:
    """How far these messages advance the offset of their stream."""
    return sum(map(len, messages)) + is_json * len(messages)


def join_frames(frames: Iterable[bytes]) -> bytes:
    return b"".join([len(frame).to_bytes(LENGTH_BYTES, "big") + frame for frame in frames])


class FrameParser:
    """Splits a body that arrives in chunks."""

    def __init__(self) -> None:
        # What has arrived of the next frame, and how many bytes it needs at least.
        self._pieces: list[bytes] = []
        self._missing = LENGTH_BYTES

    def feed(self, chunk: bytes) -> list[bytes]:
        self._pieces.append(chunk)
        self._missing -= len(chunk)
        if self._missing > 0:
            return []
        data, frames, start = b"".join(self._pieces), [], 0
        size, read = len(data), _length.unpack_from
        while (end := start + LENGTH_BYTES) <= size:
            if (end := end + read(data, start)[0]) > size:
                break
            frames.append(data[start + LENGTH_BYTES : end])
            start = end
        self._pieces, self._missing = [data[start:]], end - size
        return frames

    def end(self) -> None:
        if any(self._pieces):
            raise incomplete("it ends inside a message")

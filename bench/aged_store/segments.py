"""Reads and writes manifests, bodies and tiny segments, as `docs/format.md` describes them.

A server would need a checkpoint and a manifest for every few segments.
"""

import struct
from pathlib import Path
from typing import NamedTuple

LEVEL_FINAL = 2**32 - 1
ENTRY = struct.Struct("<4I3Q")
RUN = struct.Struct("<3Q11I")
HEADER_BYTES = 36
FULL_SEGMENT_BYTES = 64 << 20
UNUSED_STREAM = 1 << 50


def _crc_of_byte(value: int) -> int:
    for _ in range(8):
        value = value >> 1 ^ (0x82F63B78 if value & 1 else 0)
    return value


CRC_TABLE = [_crc_of_byte(byte) for byte in range(256)]


def _crc(data: bytes) -> bytes:
    value = 0xFFFFFFFF
    for byte in data:
        value = CRC_TABLE[value & 0xFF ^ byte] ^ value >> 8
    return struct.pack("<I", value ^ 0xFFFFFFFF)


def _checked(data: bytes) -> bytes:
    return data + _crc(data)


def _varints(*values: int) -> bytes:
    encoded = bytearray()
    for value in values:
        rest = value
        while rest > 0x7F:
            encoded.append(rest & 0x7F | 0x80)
            rest >>= 7
        encoded.append(rest)
    return bytes(encoded)


def _take_varint(data: bytes) -> tuple[int, bytes]:
    """Returns it with the rest."""
    end = next(at for at, byte in enumerate(data) if byte < 0x80) + 1
    return sum((byte & 0x7F) << 7 * at for at, byte in enumerate(data[:end])), data[end:]


def _start_of_segments(manifest: bytes) -> int:
    shards, files = struct.unpack_from("<2I", manifest, 64)
    return int(100 + 36 * shards + 28 * files)


def with_full_segments(body: bytes, count: int, object_lengths: list[int]) -> bytes:
    """Adds the entries of final segments to the body of a first owner that has no segments."""
    length, rest = _take_varint(body[12:-4])
    old = rest[: length - 4]
    last_lsn, rest = _take_varint(rest[length:])
    file_count, files = _take_varint(rest)
    numbers = range(1, count + 1)
    # Log file 0 never exists, so no lookup visits them.
    entry = (LEVEL_FINAL, 0, 0, UNUSED_STREAM, UNUSED_STREAM, FULL_SEGMENT_BYTES)
    entries = b"".join(ENTRY.pack(number, *entry) for number in numbers)
    start = _start_of_segments(old)
    manifest = _checked(old[:start] + struct.pack("<2I", count, count) + entries + old[start + 8 :])
    lengths = _varints(1, FULL_SEGMENT_BYTES, len(object_lengths), *object_lengths)
    files += b"".join(b"\x16segment/%010d.seg" % number + lengths for number in numbers)
    counts = _varints(last_lsn, file_count + count)
    return _checked(body[:12] + _varints(len(manifest)) + manifest + counts + files)


class Segment(NamedTuple):
    number: int
    level: int
    first_file: int
    last_file: int
    first_stream: int
    last_stream: int
    length: int


class Manifest:
    """The manifest of a directory without a running server."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        data = (directory / "MANIFEST").read_bytes()
        start = _start_of_segments(data)
        self._newest, count = struct.unpack_from("<2I", data, start)
        end = start + 8 + ENTRY.size * count
        self.segments = [Segment(*entry) for entry in ENTRY.iter_unpack(data[start + 8 : end])]
        self._before = data[:start]
        self._after = data[end:-4]

    def store(self) -> None:
        counts = struct.pack("<2I", self._newest, len(self.segments))
        entries = b"".join(ENTRY.pack(*segment) for segment in self.segments)
        data = self._before + counts + entries + self._after
        (self._directory / "MANIFEST").write_bytes(_checked(data))

    def set_floor(self, file: int) -> None:
        self._before = self._before[:12] + struct.pack("<I", file) + self._before[16:]

    def runs(self, segment: Segment) -> list[tuple[int, int]]:
        """The stream and the length of each."""
        data = self._path(segment.number).read_bytes()
        items_at, items, runs = struct.unpack_from("<3I", data, len(data) - 20)
        table = data[items_at + 12 * items :][: RUN.size * runs]
        return [(run[0], run[3]) for run in RUN.iter_unpack(table)]

    def remove(self, segment: Segment) -> None:
        self.segments.remove(segment)
        self._path(segment.number).unlink()

    def add(self, record: int, messages: dict[int, bytes], last_file: int) -> None:
        """Writes one message of each stream, in place of the log files from `record + 1` on.

        All messages of a stream have the same length.
        """
        files = (record + 1, last_file)
        payload = heads = table = b""
        for stream, message in sorted(messages.items()):
            span = (record * len(message), record, len(message), 1)
            head = _checked(struct.pack("<Q", stream) + _varints(*span) + _crc(message))
            places = (HEADER_BYTES + len(payload), len(heads), len(head))
            table += RUN.pack(stream, *span, record, *files, *places, 0, 0, 0)
            payload += message
            heads += head
        self._newest += 1
        identity = b"HWATRSEG" + struct.pack("<2I", 1, self._newest) + self._before[16:32]
        pages = struct.pack("<QI", min(messages), files[0]) + _crc(table)
        heads_at = HEADER_BYTES + len(payload)
        sizes = struct.pack("<4I", heads_at, heads_at + len(heads), 0, len(messages))
        trailer = _checked(identity + sizes + _crc(pages))
        data = _checked(identity) + payload + heads + table + pages + trailer
        self._path(self._newest).write_bytes(data)
        streams = (min(messages), max(messages))
        self.segments.append(Segment(self._newest, LEVEL_FINAL, *files, *streams, len(data)))

    def _path(self, number: int) -> Path:
        return self._directory / f"segment/{number:010}.seg"

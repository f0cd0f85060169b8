"""What requests return. `incarnation` is for `Stream.with_incarnation`; `==` ignores it."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True)
class Gap:
    """The messages between these offsets were discarded before the reader got them."""

    from_offset: str
    to_offset: str


@dataclass(frozen=True)
class Head:
    """The state of a stream. `offset` is its end."""

    content_type: str
    offset: str
    closed: bool
    next_record: int | None
    snapshot_offset: str | None
    retention_rule: str | None
    incarnation: str | None = field(default=None, compare=False)
    snapshot_is_placeholder: bool = False


@dataclass(frozen=True)
class Appended:
    """`offset` is the end of the append. For a `duplicate`, it is the end of the stream."""

    offset: str
    duplicate: bool
    incarnation: str | None = field(default=None, compare=False)


@dataclass(frozen=True)
class Batch:
    """Messages, and the offset behind them. A `gap` lies before the messages."""

    messages: list[Any]
    offset: str
    up_to_date: bool
    closed: bool
    incarnation: str | None = field(default=None, compare=False)
    gap: Gap | None = None


@dataclass(frozen=True)
class Bootstrap:
    """The snapshot, the later messages as they arrive, and the offset behind them.

    With a `gap`, earlier messages are missing, and no snapshot stands for them.
    """

    snapshot: bytes | None
    messages: Iterator[Any]
    offset: str
    closed: bool
    incarnation: str | None = field(default=None, compare=False)
    gap: Gap | None = None


@dataclass(frozen=True)
class Link:
    """A URL that reads one stream. A server without `--auth` adds no token."""

    url: str
    token: str | None
    expires_at_ms: int | None


@dataclass(frozen=True)
class StreamEntry:
    """A stream of a bucket. `offset` is its end."""

    stream_id: str
    content_type: str
    offset: str
    closed: bool
    created_at_ms: int
    last_write_at_ms: int
    attrs: dict[str, Any] | None
    incarnation: str | None = field(default=None, compare=False)


@dataclass(frozen=True)
class Changes:
    """What has changed, and the `next` token. If `complete`, `streams` has all that exist."""

    streams: list[StreamEntry]
    deleted: list[str]
    next: str
    complete: bool

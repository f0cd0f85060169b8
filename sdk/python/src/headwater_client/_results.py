"""What requests return. `incarnation` is for `Stream.with_incarnation`; `==` ignores it."""

from collections.abc import AsyncIterator, Iterator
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
    """Messages, and the offset behind them. A `gap` is before the messages.

    `times` has the Unix milliseconds of each message, if the read has asked for them.
    A `snapshot` comes only with `bootstrap=True`, and stands for everything before the messages.
    """

    messages: list[Any]
    offset: str
    up_to_date: bool
    closed: bool
    incarnation: str | None = field(default=None, compare=False)
    gap: Gap | None = None
    times: list[int | None] | None = None
    snapshot: bytes | None = None


@dataclass(frozen=True, kw_only=True)
class BucketBatch(Batch):
    """A batch of `Bucket.follow`.

    `replaced` marks the first batch of a new stream with this id: drop the earlier one's results.
    With `deleted`, the stream is gone: drop its results and its position.
    """

    stream_id: str
    replaced: bool = False
    deleted: bool = False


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
class AsyncBootstrap:
    """Like `Bootstrap`, with messages for `async for`."""

    snapshot: bytes | None
    messages: AsyncIterator[Any]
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


@dataclass(frozen=True)
class Key:
    """An API key. Only the result of its creation has the `token` and `other_clusters`.

    These are the clusters that have buckets of its scopes since a split, but do not accept it.
    """

    key_id: str
    scopes: list[str]
    label: str | None
    created_at_ms: int
    expires_at_ms: int | None
    token: str | None = field(default=None, repr=False)
    other_clusters: list[str] = field(default_factory=list, repr=False)


@dataclass(frozen=True)
class Cursor:
    """How far a subscription has processed a stream. A `gap` was discarded unprocessed."""

    stream_id: str
    acked_offset: str
    tail_offset: str
    pending: bool
    incarnation: str | None = field(default=None, compare=False)
    gap: Gap | None = None


@dataclass(frozen=True)
class SubscriptionInfo:
    """The state of a subscription. `status` is `active`, `paused` or `failed`."""

    subscription_id: str
    status: str
    pattern: str | None
    wake_stream: str | None
    webhook_url: str | None
    lease_ms: int
    description: str | None
    pending_streams: int
    holder: str | None
    last_error: str | None
    streams: list[Cursor]


@dataclass(frozen=True)
class Wake:
    """The request to process streams. `bucket_id` is None on the base surface."""

    bucket_id: str | None
    subscription_id: str
    wake_id: str
    generation: int
    streams: list[Cursor]
    token: str = field(repr=False)

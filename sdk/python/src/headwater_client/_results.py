"""What requests return."""

from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from ._leases import set_alarm_of


@dataclass(frozen=True)
class Gap:
    """The messages between these offsets were discarded before the reader got them."""

    from_offset: str
    """Where the first missing message began."""
    to_offset: str
    """Where the reader continues."""


@dataclass(frozen=True)
class Head:
    """The metadata of a stream."""

    content_type: str
    """The content type of the stream."""
    offset: str
    """The end of the stream."""
    closed: bool
    """Whether the stream is closed."""
    next_record: int | None
    """The number that the next message of a JSON stream gets."""
    snapshot_offset: str | None
    """The offset of the snapshot, if there is one."""
    retention_rule: str | None
    """The retention rule, if there is one."""
    incarnation: str | None = field(default=None, compare=False)
    """Tells the stream from others of its name, for `Stream.with_incarnation`. `==` ignores it."""
    snapshot_is_placeholder: bool = False
    """Whether the snapshot has no state, and only marks what a retention rule has discarded."""


@dataclass(frozen=True)
class Appended:
    """The result of an append."""

    offset: str
    """The offset after the messages. For a `duplicate`, it is the end of the stream."""
    duplicate: bool
    """Whether an earlier request had stored the messages already."""
    incarnation: str | None = field(default=None, compare=False)
    """Tells the stream from others of its name, for `Stream.with_incarnation`. `==` ignores it."""


@dataclass(frozen=True)
class Batch:
    """Messages that were read together."""

    messages: list[Any]
    """JSON values, or `bytes` if the stream is not JSON."""
    offset: str
    """The offset after the messages, at which a later read can continue."""
    up_to_date: bool
    """Whether the batch reaches the present end of the stream."""
    closed: bool
    """Whether this is the last batch of a closed stream."""
    incarnation: str | None = field(default=None, compare=False)
    """Tells the stream from others of its name, for `Stream.with_incarnation`. `==` ignores it."""
    gap: Gap | None = None
    """What was discarded before these messages."""
    times: list[int | None] | None = None
    """The Unix milliseconds of each message, if the read has asked for them."""
    snapshot: bytes | None = None
    """With `bootstrap=True`, a snapshot that stands for everything before the messages."""
    record: int | None = field(default=None, compare=False, kw_only=True)
    """In a JSON stream, the number of the first message, counted from 0, or of the next one if the
    batch is empty. The batches of a bootstrap have none. `==` ignores it."""
    bucket: str | None = field(default=None, compare=False, repr=False, kw_only=True)
    """In the handler of a subscription, the stream's bucket, if it has one. `==` ignores it."""
    lease: str | None = field(default=None, compare=False, repr=False, kw_only=True)
    """In the handler of a pool, the stream's lease, for `Bucket.with_lease`. `==` ignores it."""
    attempt: int | None = field(default=None, compare=False, repr=False, kw_only=True)
    """In the handler of a pool, 1 plus the failures and expired leases since the stream's last ack.

    A restart of the server resets it, and five attempts take only about 15 seconds. So do not give
    up on a message because of this number alone. `==` ignores it.
    """
    alarm: datetime | None = field(default=None, compare=False, repr=False, kw_only=True)
    """In the handler of a pool, the time of the stream's alarm in UTC, if that is due.

    It comes in a batch without messages, after those that were pending. The alarm is cleared when
    the handler returns. `==` ignores it.
    """

    def set_alarm(self, time: datetime | None) -> None:
        """In the handler of a pool, sets or replaces the stream's one alarm. `None` clears it.

        The alarm is stored with the ack of this batch, so a handler that raises sets none.

        Raises:
            TypeError: The time has no time zone, or the subscription is not a pool.
            HeadwaterError: `UPGRADE_INCOMPLETE`, if the server is older than 0.14.0.
        """
        set_alarm_of(self.lease, time)


@dataclass(frozen=True, kw_only=True)
class BucketBatch(Batch):
    """A batch of `Bucket.follow`."""

    stream_id: str
    """The name of the stream, without its bucket."""
    replaced: bool = False
    """Marks the first batch of a new stream with this id. Drop what you derived from the old one.

    A redacted stream also comes again in this way, unless it has discarded messages.
    A restore of the server replaces every stream, so keep data of which you may have the only copy.
    """
    deleted: bool = False
    """The stream is gone. Drop its position, and what you derived from it.

    A restore of the server replaces every stream, and loses those that are newer than the backup,
    so keep data of which you may have the only copy.
    """


@dataclass(frozen=True)
class Bootstrap:
    """The snapshot of a stream and the later messages."""

    snapshot: bytes | None
    """The snapshot, if the stream has one."""
    messages: Iterator[Any]
    """The messages after the snapshot, as they arrive."""
    offset: str
    """The end of the stream."""
    closed: bool
    """Whether the stream is closed."""
    incarnation: str | None = field(default=None, compare=False)
    """Tells the stream from others of its name, for `Stream.with_incarnation`. `==` ignores it."""
    gap: Gap | None = None
    """Discarded messages that no snapshot covers."""


@dataclass(frozen=True)
class AsyncBootstrap:
    """Like `Bootstrap`, with messages for `async for`."""

    snapshot: bytes | None
    """The snapshot, if the stream has one."""
    messages: AsyncIterator[Any]
    """The messages after the snapshot, as they arrive."""
    offset: str
    """The end of the stream."""
    closed: bool
    """Whether the stream is closed."""
    incarnation: str | None = field(default=None, compare=False)
    """Tells the stream from others of its name, for `Stream.with_incarnation`. `==` ignores it."""
    gap: Gap | None = None
    """Discarded messages that no snapshot covers."""


@dataclass(frozen=True)
class Link:
    """A URL that reads one stream."""

    url: str
    """The URL with its token."""
    token: str | None
    """The token alone. A server without `--auth` adds none."""
    expires_at_ms: int | None
    """The Unix time at which it expires, if it does."""


@dataclass(frozen=True)
class StreamEntry:
    """A stream of a bucket."""

    stream_id: str
    """The name of the stream, without its bucket."""
    content_type: str
    """The content type of the stream."""
    offset: str
    """The end of the stream."""
    closed: bool
    """Whether the stream is closed."""
    created_at_ms: int
    """The Unix time of its creation."""
    last_write_at_ms: int
    """The Unix time of the last write."""
    attrs: dict[str, Any] | None
    """The attributes, if the listing or the feed has asked for them. An integer of thousands of
    digits, which `int` refuses, is a `Decimal`."""
    incarnation: str | None = field(default=None, compare=False)
    """Tells the stream from others of its name, for `Stream.with_incarnation`. `==` ignores it."""


@dataclass(frozen=True)
class Changes:
    """What has changed in a bucket."""

    streams: list[StreamEntry]
    """The new and the changed streams."""
    deleted: list[str]
    """The ids of the streams that are gone."""
    next: str
    """Pass it to `Bucket.changes` to continue after these changes."""
    complete: bool
    """Whether `streams` has all selected streams."""
    unmatched: list[str] = field(default_factory=list)
    """The ids of streams that exist, but do not match `attr`. Drop their rows, if you have any."""


@dataclass(frozen=True)
class Key:
    """An API key. Only the result of its creation has the `token` and `other_clusters`."""

    key_id: str
    """The id for `Headwater.revoke_key`."""
    scopes: list[str]
    """What the key may do."""
    label: str | None
    """The name that its creator has given it."""
    created_at_ms: int
    """The Unix time of its creation."""
    expires_at_ms: int | None
    """The Unix time at which it expires, if it does."""
    token: str | None = field(default=None, repr=False)
    """The secret that a client sends."""
    other_clusters: list[str] = field(default_factory=list, repr=False)
    """The clusters that have buckets of its scopes since a split, but do not accept it."""


@dataclass(frozen=True)
class Cursor:
    """How far a subscription has processed a stream."""

    stream_id: str
    """The name of the stream, without its bucket."""
    acked_offset: str
    """The offset after the last acknowledged message."""
    tail_offset: str
    """The end of the stream."""
    pending: bool
    """Whether the stream has something to process."""
    incarnation: str | None = field(default=None, compare=False)
    """Tells the stream from others of its name, for `Stream.with_incarnation`. `==` ignores it."""
    gap: Gap | None = None
    """What was discarded before it was processed."""
    holder: str | None = None
    """In a pool, the name of the worker that has the stream's lease."""
    leased_since: str | None = None
    """In a pool, when that worker got the lease, as in `2027-01-06T09:30:00Z`."""
    attempt: int | None = None
    """In a pool, 1 plus the failures and expired leases since the stream's last ack."""


@dataclass(frozen=True)
class SubscriptionInfo:
    """The configuration and the progress of a subscription."""

    subscription_id: str
    """The id of the subscription."""
    status: str
    """`active`, `paused` or `failed`."""
    pattern: str | None
    """The glob that selects its streams."""
    wake_stream: str | None
    """The stream through which the server wakes workers."""
    webhook_url: str | None
    """Where the server sends wakes."""
    lease_ms: int
    """How long a worker keeps a wake without a sign of life."""
    description: str | None
    """The text that its creator has given it."""
    pending_streams: int
    """The number of streams that have something to process."""
    holder: str | None
    """The name of the worker that has the lease. In a pool, each `Cursor` has its own."""
    last_error: str | None
    """Why the last delivery has failed, or at which stream the workers fail."""
    streams: list[Cursor]
    """The cursors. Only `Subscription.info` fills them."""
    leased_streams: int | None = None
    """In a pool, the number of streams that have a worker. Other types have `None`."""


@dataclass(frozen=True)
class Wake:
    """The server's request to process streams."""

    bucket_id: str | None
    """The bucket, or `None` for streams below `v1/stream/`."""
    subscription_id: str
    """The id of the subscription."""
    wake_id: str
    """Identifies this wake."""
    generation: int
    """Grows with each wake, so that the server can refuse an earlier worker."""
    streams: list[Cursor]
    """The cursors of the streams."""
    token: str = field(repr=False)
    """The credential for acknowledgements."""

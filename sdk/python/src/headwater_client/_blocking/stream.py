"""The blocking operations on a stream."""

from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from .._read.bootstrap import OpenBootstrap
from .._results import Appended, Batch, Bootstrap, Head, Link
from .._state.definition import State, StateDefinition
from .._stream import AsyncStream
from .._unset import UNSET
from .._write.create import CreateOptions
from .calls import iterate, run, soon
from .state import StateHandle
from .threads import Threads, is_inherited, threads
from .writer import Writer


class Stream:
    """A stream, from `Headwater.stream` or `Bucket.stream`."""

    def __init__(self, stream: AsyncStream) -> None:
        self._stream = stream

    def with_incarnation(self, incarnation: str | None = None) -> "Stream":
        """A handle whose requests raise `STREAM_REPLACED` once another stream has the name.

        Without an `incarnation`, it keeps this handle's, or takes that of its first response.
        """
        return Stream(self._stream.with_incarnation(incarnation))

    def create(
        self,
        *,
        attrs: Mapping[str, object] | None = None,
        ttl_seconds: int | None = None,
        retention_rule: str | None = None,
        inherit_rule: bool = True,
        if_missing: bool = False,
    ) -> None:
        """Creates the stream, unless it exists with this configuration.

        With `if_missing`, any existing stream is accepted and left as it is, also a closed one.
        Without `inherit_rule`, a new stream does not get the retention rule of its bucket.
        An existing stream keeps its rule.
        """
        run(
            self._stream.create(
                attrs=attrs,
                ttl_seconds=ttl_seconds,
                retention_rule=retention_rule,
                inherit_rule=inherit_rule,
                if_missing=if_missing,
            )
        )

    def fork(
        self,
        path: str,
        offset: str | None = None,
        *,
        attrs: Mapping[str, object] | None = None,
        ttl_seconds: int | None = None,
        retention_rule: str | None = None,
        inherit_rule: bool = True,
    ) -> "Stream":
        """Creates the stream `path` with the messages before `offset`, by default with all.

        `path` includes the bucket. The other arguments are those of `create`.
        """
        forking = self._stream.fork(
            path,
            offset,
            attrs=attrs,
            ttl_seconds=ttl_seconds,
            retention_rule=retention_rule,
            inherit_rule=inherit_rule,
        )
        return Stream(run(forking))

    def head(self) -> Head:
        """The state of the stream."""
        return run(self._stream.head())

    def attrs(self) -> dict[str, Any]:
        """The attributes."""
        return run(self._stream.attrs())

    def set_attrs(self, attrs: Mapping[str, object]) -> None:
        """Replaces all attributes."""
        run(self._stream.set_attrs(attrs))

    def append(
        self, *messages: object, expect_offset: str | None = None, key: str | None = None
    ) -> Appended:
        """Stores messages in one step, once. Only JSON streams take more than one.

        Raises `Conflict` unless the stream ends at the offset `expect_offset`.
        A later append with the same idempotency `key` stores nothing.
        """
        return run(self._stream.append(*messages, expect_offset=expect_offset, key=key))

    def state(
        self,
        definition: StateDefinition[State],
        *,
        snapshots: bool = UNSET,
        snapshot_every: int | None = None,
        create: bool | CreateOptions = False,
        on_error: Callable[[Exception], object] | None = None,
    ) -> StateHandle[State]:
        """A handle that loads, updates and follows the state of this stream.

        With `snapshots`, it publishes the state when the events outweigh the last snapshot.
        `on_error` gets the error of a failed publish, which is otherwise logged.
        """
        handle = self._stream.state(
            definition,
            snapshots=snapshots,
            snapshot_every=snapshot_every,
            create=create,
            on_error=on_error,
        )
        return StateHandle(handle)

    def update(
        self,
        initial: State,
        fold: Callable[[State, Any], State],
        decide: Callable[[State], Sequence[object]],
        *,
        restore: Callable[[bytes], State | None] | None = None,
        key: str | None = None,
    ) -> State:
        """Folds the messages into a state and appends what `decide` returns for it.

        Decides again if another writer came first. Returns the state after the append.
        With `restore`, starts from the snapshot, if there is one. None declines that snapshot.
        If the idempotency `key` is stored, returns the state also if `decide` refuses.
        Raises `OFFSET_TRIMMED` if messages are missing from the state.
        """
        return run(self._stream.update(initial, fold, decide, restore=restore, key=key))

    def read(
        self,
        offset: str = "-1",
        *,
        skip_gaps: bool | None = None,
        last: int | None = None,
        since_ms: int | None = None,
        times: bool = False,
        bootstrap: bool = False,
    ) -> Generator[Batch, None, None]:
        """The messages from an offset to the present end, a page at a time.

        Discarded messages raise `OFFSET_TRIMMED`. With `skip_gaps`, the next batch has a `gap`
        instead. That is the default for the offset `oldest`.
        A JSON stream can also be read from its `last` messages, or from the Unix time `since_ms`.
        With `times`, its batches have the time of each message.

        With `bootstrap`, a read from the beginning starts with a batch that has the `snapshot`, if
        there is one. Such a batch also replaces discarded messages. Without a snapshot they are a
        `gap`, so code that folds state passes `skip_gaps=False`.
        """
        return iterate(
            self._stream.read(
                offset,
                skip_gaps=skip_gaps,
                last=last,
                since_ms=since_ms,
                times=times,
                bootstrap=bootstrap,
            )
        )

    def follow(
        self,
        offset: str = "-1",
        *,
        skip_gaps: bool | None = None,
        last: int | None = None,
        since_ms: int | None = None,
        times: bool = False,
        bootstrap: bool = False,
        retry_for: float | None = None,
    ) -> Generator[Batch, None, None]:
        """Like `read`, then waits for messages until the stream is closed.

        A quiet stream yields an empty batch at least every 30 seconds.
        `retry_for` limits the seconds of retries after a failure.
        """
        return iterate(
            self._stream.follow(
                offset,
                skip_gaps=skip_gaps,
                last=last,
                since_ms=since_ms,
                times=times,
                bootstrap=bootstrap,
                retry_for=retry_for,
            )
        )

    def writer(
        self, *, producer: tuple[str, int] | None = None, retry_for: float | None = None
    ) -> Writer:
        """A writer that sends in the background.

        `producer` is an id and an epoch. It fences writers with that id and a lower epoch.
        `retry_for` replaces the client's limit.
        """
        return Writer(self._stream.writer(producer=producer, retry_for=retry_for)._outbox)

    @contextmanager
    def bootstrap(self, *, skip_gaps: bool = True) -> Iterator[Bootstrap]:
        """The snapshot and all later messages. Read the messages inside the `with` block.

        Code that folds state passes `skip_gaps=False`: a `gap` then raises `OFFSET_TRIMMED`.
        """
        stream, owner = self._stream, threads()
        start = run(stream._session.retry(lambda: stream._open_bootstrap(skip_gaps)))
        try:
            messages, incarnation = _messages(start, owner), start.incarnation
            yield Bootstrap(
                start.snapshot, messages, start.offset, start.closed, incarnation, start.gap
            )
        finally:
            soon(owner, start.close)

    def publish_snapshot(
        self, offset: str, snapshot: bytes, content_type: str = "application/octet-stream"
    ) -> None:
        """Publishes the state after all messages before `offset`."""
        run(self._stream.publish_snapshot(offset, snapshot, content_type))

    def retain(self, offset: str) -> None:
        """Discards the messages before `offset`. The snapshot must cover them."""
        run(self._stream.retain(offset))

    def set_retention_rule(self, rule: str) -> None:
        """Sets a rule such as `max-age=7d, max-bytes=1GiB`, or `none`."""
        run(self._stream.set_retention_rule(rule))

    def link(self, expires_in_seconds: int = 900) -> Link:
        """A signed URL that reads this stream until it expires."""
        return run(self._stream.link(expires_in_seconds))

    def close(self, *last_messages: object) -> None:
        """Ends the stream for all writers and readers, in one step with any last messages."""
        run(self._stream.close(*last_messages))

    def delete(self) -> None:
        """Deletes the stream, if it exists."""
        run(self._stream.delete())


def _messages(start: OpenBootstrap, owner: Threads) -> Iterator[Any]:
    while not is_inherited(owner):
        if not (messages := run(start.next_messages())):
            return
        yield from messages
    raise RuntimeError("a bootstrap cannot be continued after a fork")

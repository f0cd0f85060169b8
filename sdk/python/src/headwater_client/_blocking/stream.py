"""The blocking operations on a stream."""

from collections.abc import Callable, Coroutine, Generator, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, TypeVar

from .._read.bootstrap import OpenBootstrap
from .._results import Appended, Batch, Bootstrap, Head, Link
from .._state.definition import State, StateDefinition
from .._stream import AsyncStream
from .._unset import UNSET
from .._write.create import CreateOptions
from .calls import iterate, run, soon
from .queued import cannot_wait, queue
from .threads import Threads, is_inherited, threads
from .writer import Writer

if TYPE_CHECKING:
    from .state import StateHandle

T = TypeVar("T")

# Whether this thread is inside an append or a close for which it has to call a token function.
_is_appending = ContextVar("is_appending", default=False)


class Stream:
    """A stream, from `Headwater.stream` or `Bucket.stream`."""

    def __init__(self, stream: AsyncStream) -> None:
        """@private"""
        self._stream = stream

    def with_incarnation(self, incarnation: str | None = UNSET) -> "Stream":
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

        ```python
        bucket.stream("order-2").create(attrs={"customer": "Zoë"}, if_missing=True)
        ```

        Args:
            attrs: The attributes of the stream, as a JSON object.
            ttl_seconds: The stream expires after so many seconds without a read or a write.
            retention_rule: A rule such as `max-age=7d, max-bytes=1GiB`.
            inherit_rule: With `False`, a new stream does not get the retention rule of its bucket.
                An existing stream keeps its rule.
            if_missing: Accepts any existing stream, even a closed one, and leaves it as it is.

        Raises:
            HeadwaterError: `STREAM_EXISTS` if the stream has another configuration.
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

        ```python
        draft = stream.fork(f"{bucket.id}/draft-1")
        draft.append({"amount": -5})
        ```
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
        """Returns where the stream ends, whether it is closed, and its configuration."""
        return run(self._stream.head())

    def attrs(self) -> dict[str, Any]:
        """Returns the attributes of the stream."""
        return run(self._stream.attrs())

    def merge_attrs(self, attrs: Mapping[str, object]) -> None:
        """Sets these attributes in one step, and leaves the others. `None` removes an attribute."""
        run(self._stream.merge_attrs(attrs))

    def set_attrs(self, attrs: Mapping[str, object]) -> None:
        """Replaces all attributes, also those of a state's summary. See `merge_attrs`."""
        run(self._stream.set_attrs(attrs))

    def append(
        self, *messages: object, expect_offset: str | None = None, key: str | None = None
    ) -> Appended:
        """Stores messages in one step, and only once, even if the request is repeated.

        ```python
        stream.append({"amount": -2}, key="coupon-7")
        again = stream.append({"amount": -2}, key="coupon-7")
        print(again.duplicate)  # True
        ```

        A finalizer can run in one of the client's own threads. There the append is only queued:
        the result has an empty `offset`, and a failure is logged.

        Args:
            messages: JSON values, Pydantic models or dataclasses. A list is one message, and a
                model is stored with its aliases. A stream that is not JSON takes one `str` or
                `bytes`. Half an emoji, a lone surrogate, stays in JSON, and becomes U+FFFD in other
                text.
            expect_offset: The offset at which the stream must end.
            key: An idempotency key. A later append with the same key stores nothing.

        Raises:
            Conflict: The stream does not end at `expect_offset`.
            HeadwaterError: For example `STREAM_NOT_FOUND` or `STREAM_CLOSED`.
        """
        append = self._stream._new_append(messages)
        appended = self._store(lambda stream: stream._append(append, expect_offset, key))
        return appended or Appended("", False)

    def state(
        self,
        definition: StateDefinition[State],
        *,
        snapshots: bool = UNSET,
        snapshot_every: int | None = None,
        create: bool | CreateOptions = False,
        on_error: Callable[[Exception], object] | None = None,
    ) -> "StateHandle[State]":
        """Returns a handle that loads, updates and follows the stream's state. Sends no request.

        If a retention rule could discard the events, the handle publishes an empty snapshot before
        its first append, which makes the rule wait. That needs the action `publish`.

        ```python
        count = StateDefinition(name="count", version=1, initial=0, fold=lambda n, _: n + 1)
        handle = stream.state(count, snapshots=True)
        loaded = handle.load()
        print(loaded.state)  # 1
        ```

        Args:
            definition: How events become the state.
            snapshots: Publishes the state whenever the events after the last snapshot outweigh that
                snapshot. It is off unless you pass `snapshot_every`. Only one of a stream's states
                can publish.
            snapshot_every: Also publishes after so many events. Use it if `fold` is slow.
            create: Lets an update create the missing stream, unless `decide` refuses. Pass `True`,
                or options such as `{"ttl_seconds": 3600}`.
            on_error: Gets the error of a failed publish, which is otherwise logged.
        """
        # A program without states starts faster.
        from .state import StateHandle

        handle = self._stream.state(
            definition,
            snapshots=snapshots,
            snapshot_every=snapshot_every,
            create=create,
            on_error=on_error,
        )
        return StateHandle(handle)

    def read(
        self,
        offset: str = "-1",
        *,
        skip_gaps: bool | None = None,
        last: int | None = None,
        since_ms: int | None = None,
        record: int | None = None,
        before: int | None = None,
        times: bool = False,
        bootstrap: bool = False,
    ) -> Generator[Batch, None, None]:
        """Yields the messages from an offset to the end, in batches.

        It ends with the first batch that is `up_to_date`, so it includes messages that are
        appended meanwhile, and does not end while a writer is faster than your loop. To set a
        limit, call `head` first, and leave the loop when a batch reaches that offset.

        ```python
        for batch in stream.read():
            print(batch.messages)  # [{'amount': 30}]
        ```

        Args:
            offset: The offset of an earlier batch, `-1` for the beginning, `oldest` for the first
                retained message, `now`, or `tail-N` for about the last N bytes.
            skip_gaps: Continues after discarded messages, with a batch that has a `gap`. That is
                the default only with `oldest`.
            last: Starts so many messages before the end of a JSON stream, or before `before`.
            since_ms: Starts at this Unix time in a JSON stream.
            record: Starts with this message of a JSON stream, counted from 0.
            before: With `last` or `record`, ends before this record, or at the end of the stream
                if that comes first. To page backwards, pass the `record` of the first batch. Fewer
                messages than `last` mean that the oldest kept message is reached.
            times: Adds the time of each message of a JSON stream.
            bootstrap: A read from the beginning starts with a batch that has the `snapshot`, if
                there is one. Such a batch also replaces the discarded messages that it covers.

        Raises:
            HeadwaterError: `OFFSET_TRIMMED` if messages are discarded and not skipped.
                `STREAM_REPLACED` if `offset` is beyond the end, as after a restore of the server.
        """
        return iterate(
            self._stream.read(
                offset,
                skip_gaps=skip_gaps,
                last=last,
                since_ms=since_ms,
                record=record,
                before=before,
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
        record: int | None = None,
        times: bool = False,
        bootstrap: bool = False,
        retry_for: float | None = None,
    ) -> Generator[Batch, None, None]:
        """Reads like `read`, and then waits for messages until the stream is closed.

        A quiet stream yields an empty batch at least every 30 seconds. `retry_for` limits the
        seconds of retries after a failure. It takes the arguments of `read` except `before`.

        ```python
        stream.close({"amount": 12})
        for batch in stream.follow(last=1):
            print(batch.messages, batch.closed)  # [{'amount': 12}] True
        ```
        """
        return iterate(
            self._stream.follow(
                offset,
                skip_gaps=skip_gaps,
                last=last,
                since_ms=since_ms,
                record=record,
                times=times,
                bootstrap=bootstrap,
                retry_for=retry_for,
            )
        )

    def writer(
        self, *, producer: tuple[str, int] | None = None, retry_for: float | None = None
    ) -> Writer:
        """Returns a writer, which stores messages in order and sends them in the background.

        A batch has one credential, so callers with different rights must not share a writer.

        ```python
        with stream.writer() as writer:
            for amount in range(100):
                writer.append({"amount": amount})
        ```

        Args:
            producer: An id and an epoch. Writers with that id and a lower epoch then raise
                `PRODUCER_FENCED`. So does this writer if an earlier one has used the same epoch,
                so raise the epoch at each start.
            retry_for: Replaces the client's limit for retries.
        """
        return Writer(self._stream.writer(producer=producer, retry_for=retry_for)._outbox)

    @contextmanager
    def bootstrap(self, *, skip_gaps: bool = False) -> Iterator[Bootstrap]:
        """Reads the snapshot and all later messages. Take the messages inside the block.

        It keeps only the snapshot and one message in memory.

        ```python
        with stream.bootstrap() as start:
            for message in start.messages:
                print(start.snapshot, message)  # None {'amount': 30}
        ```

        Args:
            skip_gaps: Reports discarded messages that no snapshot covers as the `gap`.

        Raises:
            HeadwaterError: `OFFSET_TRIMMED` if there are such messages, and they are not skipped.
        """
        stream, owner = self._stream, threads()
        start = run(stream._open_bootstrap(skip_gaps))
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
        """Publishes the bytes `snapshot` as the state after all messages before `offset`.

        Readers get them with this `content_type`. A state handle can publish for you.
        """
        run(self._stream.publish_snapshot(offset, snapshot, content_type))

    def retain(self, offset: str) -> None:
        """Discards the messages before `offset`. The snapshot must cover them."""
        run(self._stream.retain(offset))

    def set_retention_rule(self, rule: str) -> None:
        """Sets a rule such as `max-age=7d, max-bytes=1GiB`, or `none`."""
        run(self._stream.set_retention_rule(rule))

    def link(self, expires_in_seconds: int = 900) -> Link:
        """Returns a signed URL with which anybody can read this stream for `expires_in_seconds`."""
        return run(self._stream.link(expires_in_seconds))

    def close(self, *last_messages: object) -> None:
        """Ends the stream for all writers and readers, in one step with any last messages."""
        last = self._stream._new_append(last_messages) if last_messages else None
        self._store(lambda stream: stream._close(last))

    def delete(self, *, expect_offset: str = UNSET) -> None:
        """Deletes the stream, if it exists.

        Args:
            expect_offset: The offset at which the stream must end. A re-created stream of equal
                length matches too, unless this handle has an incarnation: see `with_incarnation`.

        Raises:
            Conflict: The stream ends at another offset, and was not deleted.
            TypeError: `expect_offset` is `None`, or the only condition is `with_incarnation(None)`.
        """
        run(self._stream.delete(expect_offset=expect_offset))

    def _store(self, operation: Callable[[AsyncStream], Coroutine[Any, Any, T]]) -> T | None:
        """Runs an append or a close, which usually waits for the earlier ones.

        A handler of a signal or of the log does not wait for the call that it has interrupted, if
        that call needs the same thread for its token function. Returns None if it only queues.
        """
        if cannot_wait(session := self._stream._session):
            queue(session, operation(self._stream), f"a write to {self._stream._address.full_name}")
            return None
        if not session.credentials.is_per_request:
            return run(operation(self._stream))
        if _is_appending.get():
            return run(operation(self._stream._unordered))
        try:
            _is_appending.set(True)
            return run(operation(self._stream))
        finally:
            _is_appending.set(False)


def _messages(start: OpenBootstrap, owner: Threads) -> Iterator[Any]:
    while not is_inherited(owner):
        if not (messages := run(start.next_messages())):
            return
        yield from messages
    raise RuntimeError("a bootstrap cannot be continued after a fork")

"""The operations on a stream."""

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager
from copy import copy
from typing import TYPE_CHECKING, Any

from ._address import checked_offset, checked_text, parse_address
from ._endpoint import Endpoint
from ._errors import ignoring
from ._http import OpenResponse, Request, Response, json_request, next_offset
from ._http.retries import Retries
from ._messages import JSON, content_to_json
from ._pin import INCARNATION, Pin
from ._read.bootstrap import PLACEHOLDER, OpenBootstrap
from ._read.bootstrap_reader import BootstrapReader
from ._read.range import RangeReader
from ._read.reader import Reader, start_of
from ._results import Appended, AsyncBootstrap, Batch, Head, Link
from ._session import Session
from ._state.definition import State, StateDefinition
from ._state.options import checked_options
from ._state.snapshot_body import snapshot_body
from ._unset import UNSET
from ._write.append import Append
from ._write.create import CreateOptions, create_if_missing, create_stream
from ._write.order import OrderedAppends
from ._write.outbox import Outbox
from ._write.producers import named_producer
from ._write.shared_appends import store
from ._write.writer import AsyncWriter

if TYPE_CHECKING:
    from ._state.handle import AsyncStateHandle


class AsyncStream:
    """A stream, from `AsyncHeadwater.stream` or `AsyncBucket.stream`."""

    _is_ordered = True

    def __init__(self, session: Session, path: str, content_type: str, lease: str = "") -> None:
        """@private"""
        self._session = session
        self._content_type = content_type
        self._address = parse_address(path, lease)
        self._pin: Pin | None = None
        # `with_incarnation` has got an argument, which may have had no value.
        self._expects_incarnation = False

    def with_incarnation(self, incarnation: str | None = UNSET) -> "AsyncStream":
        """A handle whose requests raise `STREAM_REPLACED` once another stream has the name.

        Without an `incarnation`, it keeps this handle's, or takes that of its first response.
        """
        pinned = copy(self)
        is_given = incarnation is not UNSET
        pinned._pin = Pin(incarnation) if is_given and incarnation else self._operation_pin()
        pinned._expects_incarnation |= is_given
        return pinned

    async def create(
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
        await bucket.stream("order-2").create(attrs={"customer": "Zoë"}, if_missing=True)
        ```

        `Stream.create` describes the arguments and errors.
        """
        options = CreateOptions(
            attrs=attrs,
            ttl_seconds=ttl_seconds,
            retention_rule=retention_rule,
            inherit_rule=inherit_rule,
        )
        if if_missing:
            await create_if_missing(self._endpoint, options)
        else:
            await create_stream(self._endpoint, {"Content-Type": self._content_type}, options)

    async def fork(
        self,
        path: str,
        offset: str | None = None,
        *,
        attrs: Mapping[str, object] | None = None,
        ttl_seconds: int | None = None,
        retention_rule: str | None = None,
        inherit_rule: bool = True,
    ) -> "AsyncStream":
        """Creates the stream `path` with the messages before `offset`, by default with all.

        `path` includes the bucket. The other arguments are those of `create`.

        ```python
        draft = await stream.fork(f"{bucket.id}/draft-1")
        await draft.append({"amount": -5})
        ```
        """
        fork = AsyncStream(self._session, path, self._content_type, self._address.lease)
        headers = {"Stream-Forked-From": self._address.path}
        if offset is not None:
            headers["Stream-Fork-Offset"] = checked_offset(offset)
        if self._pin:
            # The request for a fork cannot name the incarnation of its source.
            await self.head()
        options = CreateOptions(
            attrs=attrs,
            ttl_seconds=ttl_seconds,
            retention_rule=retention_rule,
            inherit_rule=inherit_rule,
        )
        await create_stream(fork._endpoint, headers, options)
        return fork

    async def head(self) -> Head:
        """Returns where the stream ends, whether it is closed, and its configuration."""
        headers = (await self._request("HEAD")).headers
        next_record = headers.get("Stream-Record-Next")
        return Head(
            content_type=headers.get("Content-Type", ""),
            offset=next_offset(headers),
            closed="Stream-Closed" in headers,
            next_record=int(next_record) if next_record else None,
            snapshot_offset=headers.get("Stream-Snapshot-Offset"),
            retention_rule=headers.get("Stream-Retention"),
            incarnation=headers.get(INCARNATION),
            snapshot_is_placeholder=PLACEHOLDER in headers,
        )

    async def attrs(self) -> dict[str, Any]:
        """Returns the attributes of the stream."""
        request = Request("GET", f"{self._address.resources}/attrs")
        return dict(await self._session.json(request, pin=self._pin))

    async def merge_attrs(self, attrs: Mapping[str, object]) -> None:
        """Sets these attributes in one step, and leaves the others. `None` removes an attribute."""
        await self._request("PATCH", "attrs", {"Content-Type": JSON}, content_to_json(dict(attrs)))

    async def set_attrs(self, attrs: Mapping[str, object]) -> None:
        """Replaces all attributes, also those of a state's summary. See `merge_attrs`."""
        await self._request("PUT", "attrs", {"Content-Type": JSON}, content_to_json(dict(attrs)))

    async def append(
        self, *messages: object, expect_offset: str | None = None, key: str | None = None
    ) -> Appended:
        """Stores messages in one step, and only once, even if the request is repeated.

        A client stores a stream's appends in the order in which the calls begin to run, as tasks or
        in `gather`. With your own HTTP client and no token, use `writer` for that.

        ```python
        await stream.append({"amount": -2}, key="coupon-7")
        again = await stream.append({"amount": -2}, key="coupon-7")
        print(again.duplicate)  # True
        ```

        `Stream.append` describes the arguments and errors.
        """
        return await self._append(self._new_append(messages), expect_offset, key)

    def state(
        self,
        definition: StateDefinition[State],
        *,
        snapshots: bool = UNSET,
        snapshot_every: int | None = None,
        create: bool | CreateOptions = False,
        on_error: Callable[[Exception], object] | None = None,
    ) -> "AsyncStateHandle[State]":
        """Returns a handle that loads, updates and follows the stream's state. Sends no request.

        ```python
        count = StateDefinition(name="count", version=1, initial=0, fold=lambda n, _: n + 1)
        handle = stream.state(count, snapshots=True)
        loaded = await handle.load()
        print(loaded.state)  # 1
        ```

        `Stream.state` describes the arguments.
        """
        # A program without states starts faster.
        from ._state.handle import AsyncStateHandle

        options = checked_options(snapshots, snapshot_every, create, on_error)
        return AsyncStateHandle(self._endpoint, definition, options)

    async def read(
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
    ) -> AsyncGenerator[Batch, None]:
        """Yields the messages from an offset to the end, in batches.

        It ends with the first batch that is `up_to_date`, so it includes messages that are
        appended meanwhile, and does not end while a writer is faster than your loop. To set a
        limit, call `head` first, and leave the loop when a batch reaches that offset.

        ```python
        async for batch in stream.read():
            print(batch.messages)  # [{'amount': 30}]
        ```

        `Stream.read` describes the arguments and errors.
        """
        start = start_of(offset, last, since_ms, record)
        if before is not None:
            if bootstrap:
                raise ValueError("a bootstrap has no before")
            ranges = RangeReader(self._endpoint, skip_gaps=bool(skip_gaps), times=times)
            async with aclosing(ranges.batches(before, last, record)) as batches:
                async for batch in batches:
                    yield batch
            return
        reader = self._reader(start, self._session.single, skip_gaps, times, bootstrap)
        try:
            while True:
                yield (batch := await reader.next_batch())
                if batch.up_to_date or batch.closed:
                    return
        finally:
            reader.close()

    async def follow(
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
    ) -> AsyncGenerator[Batch, None]:
        """Reads like `read`, and then waits for messages until the stream is closed.

        A quiet stream yields an empty batch at least every 30 seconds. `retry_for` limits the
        seconds of retries after a failure. It takes the arguments of `read` except `before`.

        ```python
        await stream.close({"amount": 12})
        async for batch in stream.follow(last=1):
            print(batch.messages, batch.closed)  # [{'amount': 12}] True
        ```
        """
        start = start_of(offset, last, since_ms, record)
        retries = self._session.following(retry_for)
        reader = self._reader(start, retries, skip_gaps, times, bootstrap)
        try:
            while True:
                yield (batch := await reader.next_batch())
                if batch.closed:
                    return
        finally:
            reader.close()

    def writer(
        self, *, producer: tuple[str, int] | None = None, retry_for: float | None = None
    ) -> AsyncWriter:
        """Returns a writer, which stores messages in order and sends them in the background.

        A batch has one credential, so callers with different rights must not share a writer.

        ```python
        async with stream.writer() as writer:
            for amount in range(100):
                await writer.append({"amount": amount})
        ```

        `Stream.writer` describes the arguments.
        """
        seconds = self._session.single.seconds if retry_for is None else retry_for
        return AsyncWriter(self._outbox(Retries(seconds, is_background=True), producer))

    @asynccontextmanager
    async def bootstrap(self, *, skip_gaps: bool = False) -> AsyncIterator[AsyncBootstrap]:
        """Reads the snapshot and all later messages. Take the messages inside the block.

        ```python
        async with stream.bootstrap() as start:
            async for message in start.messages:
                print(start.snapshot, message)  # None {'amount': 30}
        ```

        `Stream.bootstrap` describes the arguments.
        """
        start = await self._open_bootstrap(skip_gaps)
        try:
            messages, incarnation = start.messages(), start.incarnation
            yield AsyncBootstrap(
                start.snapshot, messages, start.offset, start.closed, incarnation, start.gap
            )
        finally:
            start.close()

    async def publish_snapshot(
        self, offset: str, snapshot: bytes, content_type: str = "application/octet-stream"
    ) -> None:
        """Publishes the bytes `snapshot` as the state after all messages before `offset`.

        Readers get them with this `content_type`. A state handle can publish for you.
        """
        resource = f"snapshot/{checked_offset(offset)}"
        body = await snapshot_body(self._session.runtime, snapshot)
        await self._request("PUT", resource, {"Content-Type": content_type}, body)

    async def retain(self, offset: str) -> None:
        """Discards the messages before `offset`. The snapshot must cover them."""
        await self._request("PUT", f"retention/{checked_offset(offset)}")

    async def set_retention_rule(self, rule: str) -> None:
        """Sets a rule such as `max-age=7d, max-bytes=1GiB`, or `none`."""
        await self._request("PUT", "retention-rule", {"Stream-Retention": rule})

    async def link(self, expires_in_seconds: int = 900) -> Link:
        """Returns a signed URL with which anybody can read this stream for `expires_in_seconds`."""
        body = {"path": self._address.path, "expires_in_seconds": expires_in_seconds}
        link = await self._session.json(json_request("POST", "/-/links", body))
        return Link(link["url"], link["token"], link["expires_at_ms"])

    async def close(self, *last_messages: object) -> None:
        """Ends the stream after the earlier appends, in one step with any last messages."""
        await self._close(self._new_append(last_messages) if last_messages else None)

    async def delete(self, *, expect_offset: str = UNSET) -> None:
        """Deletes the stream, if it exists.

        `Stream.delete` describes the arguments and errors.
        """
        headers = {}
        if expect_offset is not UNSET:
            headers["Stream-Expected-Offset"] = checked_text("expect_offset", expect_offset)
        elif self._expects_incarnation and not self._endpoint.incarnation:
            raise TypeError("the incarnation is None: omit with_incarnation to delete in any case")
        with ignoring("STREAM_NOT_FOUND", "STREAM_DELETED"):
            await self._request("DELETE", headers=headers)

    @property
    def _endpoint(self) -> Endpoint:
        return Endpoint(self._session, self._address, self._content_type, self._pin)

    def _operation_pin(self) -> Pin:
        return self._endpoint.operation_pin()

    async def _request(
        self,
        method: str,
        resource: str = "",
        headers: dict[str, str] | None = None,
        body: bytes | None = None,
    ) -> Response:
        path = f"{self._address.resources}/{resource}" if resource else self._address.path
        headers = {} if method == "HEAD" else self._address.write_headers(headers)
        return await self._session.request(Request(method, path, {}, headers, body), pin=self._pin)

    def _new_append(self, messages: Sequence[object]) -> Append:
        """Encodes the messages. A blocking caller does so itself, since it runs a model's code."""
        return self._endpoint.new_append(messages)

    async def _append(self, append: Append, expect_offset: str | None, key: str | None) -> Appended:
        append.expect_offset = expect_offset
        append.producer = None if key is None else named_producer(key)
        append.can_join = key is None and expect_offset is None and not self._pin
        return await self._store(append)

    async def _close(self, last: Append | None) -> None:
        append = last or Append(self._address, self._content_type, [], self._operation_pin())
        append.closes = True
        await self._store(append)

    def _store(self, append: Append) -> Awaitable[Appended]:
        if self._is_ordered:
            return self._session.part(OrderedAppends).store(append)
        return store(self._session, append)

    @property
    def _unordered(self) -> "AsyncStream":
        """A handle whose appends neither wait for the application's, nor hold them up."""
        stream = copy(self)
        stream._is_ordered = False
        return stream

    async def _close_with(self, messages: Sequence[object], retries: Retries) -> None:
        append = self._new_append(messages)
        append.closes = True
        await store(self._session, append, retries)

    def _reader(
        self,
        start: dict[str, str],
        retries: Retries,
        skip_gaps: bool | None,
        times: bool = False,
        bootstrap: bool = False,
        opened: OpenResponse | None = None,
    ) -> Reader | BootstrapReader:
        source = self._session, self._address, self._operation_pin(), start, retries
        if not bootstrap:
            return Reader(*source, skip_gaps=skip_gaps, times=times)
        if times:
            raise ValueError("a bootstrap has no times")
        return BootstrapReader(*source, skip_gaps=skip_gaps, opened=opened)

    def _outbox(self, retries: Retries, producer: tuple[str, int] | None = None) -> Outbox:
        named, pin = named_producer(*producer) if producer else None, self._operation_pin()
        return Outbox(self._session, self._address, self._content_type, pin, named, retries)

    async def _open_bootstrap(self, skip_gaps: bool) -> OpenBootstrap:
        async def attempt(retried_until: float) -> OpenBootstrap:
            source = self._session, self._address, self._operation_pin()
            return await OpenBootstrap.open(*source, skip_gaps, retried_until)

        return await self._session.retry_read(attempt)

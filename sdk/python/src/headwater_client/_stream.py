"""The operations on a stream."""

import json
import re
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from copy import copy, deepcopy
from functools import reduce
from itertools import islice
from typing import Any, TypeVar
from urllib.parse import quote

import httpx

from ._errors import Conflict, ignoring
from ._messages import encode
from ._pin import INCARNATION, Pin
from ._producers import Producer
from ._reader import OLDEST, PLACEHOLDER, Reader, open_bootstrap
from ._results import Appended, Batch, Bootstrap, Head, Link
from ._session import Session, backoff
from ._writer import Writer

State = TypeVar("State")

BUCKET_ID = r"[a-z0-9_-]{4,64}"
MAX_UPDATE_ATTEMPTS = 100


class Stream:
    """A stream, from `Headwater.stream` or `Bucket.stream`."""

    def __init__(self, session: Session, path: str, content_type: str) -> None:
        self._session = session
        self._content_type = content_type
        self._path = _encode_path(path)
        self._resources = f"{self._path}/~" if self._path.startswith("/v1/") else self._path
        self._pin: Pin | None = None

    def with_incarnation(self, incarnation: str | None = None) -> "Stream":
        """A handle whose requests raise `STREAM_REPLACED` once another stream has the name.

        Without an `incarnation`, it keeps this handle's, or takes that of its first response.
        """
        pinned = copy(self)
        pinned._pin = Pin(incarnation) if incarnation else self._operation_pin()
        return pinned

    def create(
        self,
        *,
        attrs: Mapping[str, object] | None = None,
        ttl_seconds: int | None = None,
        retention_rule: str | None = None,
        inherit_rule: bool = True,
    ) -> None:
        """Creates the stream, unless it exists with this configuration.

        Without `inherit_rule`, a new stream does not get the retention rule of its bucket.
        An existing stream keeps its rule.
        """
        headers = {"Content-Type": self._content_type}
        if ttl_seconds is not None:
            headers["Stream-TTL"] = str(ttl_seconds)
        if attrs is not None:
            headers["Stream-Attrs"] = json.dumps(dict(attrs), separators=(",", ":"))
        if retention_rule is not None:
            headers["Stream-Retention"] = retention_rule
        elif not inherit_rule:
            with ignoring("STREAM_EXISTS"):
                self._request("PUT", self._path, headers={**headers, "Stream-Retention": "none"})
                return
            # Compares the configuration without the rule, and never creates.
            headers["If-Match"] = "*"
        self._request("PUT", self._path, headers=headers)

    def head(self) -> Head:
        """The state of the stream."""
        headers = self._request("HEAD", self._path).headers
        next_record = headers.get("Stream-Record-Next")
        return Head(
            content_type=headers["Content-Type"],
            offset=headers["Stream-Next-Offset"],
            closed="Stream-Closed" in headers,
            next_record=int(next_record) if next_record else None,
            snapshot_offset=headers.get("Stream-Snapshot-Offset"),
            retention_rule=headers.get("Stream-Retention"),
            incarnation=headers.get(INCARNATION),
            snapshot_is_placeholder=PLACEHOLDER in headers,
        )

    def append(
        self, *messages: object, expect_offset: str | None = None, key: str | None = None
    ) -> Appended:
        """Stores messages in one step, once. Only JSON streams take more than one.

        Raises `Conflict` unless the stream ends at the offset `expect_offset`.
        A later append with the same idempotency `key` stores nothing.
        """
        headers = {} if expect_offset is None else {"Stream-Expected-Offset": expect_offset}
        return self._post(messages, headers, key)

    def update(
        self,
        initial: State,
        fold: Callable[[State, Any], State],
        decide: Callable[[State], Sequence[object]],
        *,
        restore: Callable[[bytes], State] | None = None,
        key: str | None = None,
    ) -> State:
        """Folds the messages into a state and appends what `decide` returns for it.

        Decides again if another writer came first. Returns the state after the append.
        With `restore`, starts from the snapshot, if there is one.
        Raises `OFFSET_TRIMMED` if messages are missing from the state.
        """
        stream = self.with_incarnation()

        def load() -> tuple[State, str]:
            if restore is None:
                return stream._fold(deepcopy(initial), "-1", fold)
            return self._session.retry(lambda: stream._restore(initial, restore, fold))

        def catch_up(state: State, offset: str) -> tuple[State, str]:
            with ignoring("OFFSET_TRIMMED"):
                return stream._fold(state, offset, fold)
            return load()

        state, offset = load()
        delays = islice(backoff(), MAX_UPDATE_ATTEMPTS - 1)
        while messages := decide(state):
            try:
                stream.append(*messages, expect_offset=offset, key=key)
                return catch_up(state, offset)[0]
            except Conflict:
                if (delay := next(delays, None)) is None:
                    raise
            time.sleep(delay)
            state, offset = catch_up(state, offset)
        return state

    def read(self, offset: str = "-1", *, skip_gaps: bool | None = None) -> Iterator[Batch]:
        """The messages from an offset to the present end, a page at a time.

        Discarded messages raise `OFFSET_TRIMMED`. With `skip_gaps`, the next batch has a `gap`
        instead. That is the default for the offset `oldest`.
        """
        for batch in self.follow(offset, skip_gaps=skip_gaps):
            yield batch
            if batch.up_to_date:
                return

    def follow(self, offset: str = "-1", *, skip_gaps: bool | None = None) -> Iterator[Batch]:
        """Like `read`, then waits for messages until the stream is closed.

        A quiet stream yields an empty batch at least every 30 seconds.
        """
        skips = offset == OLDEST if skip_gaps is None else skip_gaps
        reader = Reader(self._session.http, self._path, offset, self._operation_pin(), skips)
        while True:
            batch = self._session.retry(reader.next_batch)
            yield batch
            if batch.closed:
                return

    def writer(self, *, producer: tuple[str, int] | None = None) -> Writer:
        """A writer that sends in the background.

        `producer` is an id and an epoch. It fences writers with that id and a lower epoch.
        """
        named = Producer(*producer) if producer else None
        stream, path = self.with_incarnation(), f"{self._resources}/append-batch"
        return Writer(self._session, path, self._content_type, named, stream._pin, stream.head)

    @contextmanager
    def bootstrap(self, *, skip_gaps: bool = True) -> Iterator[Bootstrap]:
        """The snapshot and all later messages. Read the messages inside the `with` block.

        Code that folds state passes `skip_gaps=False`: a `gap` then raises `OFFSET_TRIMMED`.
        """
        with ExitStack() as stack:
            yield self._session.retry(lambda: stack.enter_context(self._open_bootstrap(skip_gaps)))

    def publish_snapshot(
        self, offset: str, snapshot: bytes, content_type: str = "application/octet-stream"
    ) -> None:
        """Publishes the state after all messages before `offset`."""
        path = f"{self._resources}/snapshot/{_checked_offset(offset)}"
        self._request("PUT", path, content=snapshot, headers={"Content-Type": content_type})

    def retain(self, offset: str) -> None:
        """Discards the messages before `offset`. The snapshot must cover them."""
        self._request("PUT", f"{self._resources}/retention/{_checked_offset(offset)}")

    def set_retention_rule(self, rule: str) -> None:
        """Sets a rule such as `max-age=7d, max-bytes=1GiB`, or `none`."""
        path = f"{self._resources}/retention-rule"
        self._request("PUT", path, headers={"Stream-Retention": rule})

    def link(self, expires_in_seconds: int = 900) -> Link:
        """A signed URL that reads this stream until it expires."""
        body = {"path": self._path, "expires_in_seconds": expires_in_seconds}
        link = self._session.request("POST", "/-/links", json=body).json()
        return Link(link["url"], link["token"], link["expires_at_ms"])

    def close(self, *last_messages: object) -> None:
        """Ends the stream for all writers and readers, in one step with any last messages."""
        headers = {"Stream-Closed": "true"}
        if last_messages:
            self._post(last_messages, headers, None)
        else:
            self._request("POST", self._path, headers=headers)

    def delete(self) -> None:
        """Deletes the stream, if it exists."""
        with ignoring("STREAM_NOT_FOUND", "STREAM_DELETED"):
            self._request("DELETE", self._path)

    def _operation_pin(self) -> Pin:
        return self._pin or Pin()

    def _request(self, method: str, path: str, **options: Any) -> httpx.Response:
        return self._session.pinned_request(self._operation_pin(), method, path, **options)

    def _open_bootstrap(self, skip_gaps: bool) -> AbstractContextManager[Bootstrap]:
        path = f"{self._resources}/bootstrap"
        return open_bootstrap(self._session.http, path, self._operation_pin(), skip_gaps)

    def _post(
        self, messages: Sequence[object], headers: dict[str, str], key: str | None
    ) -> Appended:
        body = encode(messages, self._content_type)
        with self._session.producers.borrow() as pooled:
            producer = pooled if key is None else Producer(key)
            headers = {**headers, **producer.headers(), "Content-Type": self._content_type}
            response = self._request("POST", self._path, content=body, headers=headers)
        offset, is_duplicate = response.headers["Stream-Next-Offset"], response.status_code == 204
        return Appended(offset, is_duplicate, response.headers.get(INCARNATION))

    def _fold(
        self, state: State, offset: str, fold: Callable[[State, Any], State]
    ) -> tuple[State, str]:
        for batch in self.read(offset):
            state, offset = reduce(fold, batch.messages, state), batch.offset
        return state, offset

    def _restore(
        self, initial: State, restore: Callable[[bytes], State], fold: Callable[[State, Any], State]
    ) -> tuple[State, str]:
        with self._open_bootstrap(skip_gaps=False) as start:
            state = deepcopy(initial) if start.snapshot is None else restore(start.snapshot)
            return reduce(fold, start.messages, state), start.offset


def _encode_path(path: str) -> str:
    """Refuses a path that would lead to another resource than a stream."""
    path = path.removeprefix("/")
    match path.split("/"):
        case ["v1", "stream", *names] if names:
            is_valid = names[0] != "__ds" and not {"", ".", "..", "~"}.intersection(names)
        case ["ds", bucket, name] | [bucket, name] if re.fullmatch(BUCKET_ID, bucket):
            is_valid = name not in ("", ".", "..", "streams")
        case _:
            is_valid = False
    if not is_valid:
        raise ValueError(f"{path!r} is not BUCKET/NAME, ds/BUCKET/NAME or v1/stream/PATH")
    return f"/{quote(path)}"


def _checked_offset(offset: str) -> str:
    if not offset.isdecimal():
        raise ValueError(f"{offset!r} is not an offset that the server has returned")
    return offset

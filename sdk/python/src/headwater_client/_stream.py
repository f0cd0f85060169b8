"""The operations on a stream."""

import json
import re
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from copy import deepcopy
from functools import reduce
from itertools import islice
from typing import Any, TypeVar
from urllib.parse import quote

from durable_streams import DurableStream, HeadersLike

from ._errors import Conflict, ignoring
from ._messages import encode
from ._producers import Producer
from ._reader import Reader, open_bootstrap
from ._results import Appended, Batch, Bootstrap, Head, Link
from ._session import TIMEOUT, Session, backoff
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

    def create(
        self,
        *,
        attrs: Mapping[str, object] | None = None,
        ttl_seconds: int | None = None,
        retention_rule: str | None = None,
    ) -> None:
        """Creates the stream, unless it exists with this configuration."""
        headers: HeadersLike = {}
        if attrs is not None:
            headers["Stream-Attrs"] = json.dumps(dict(attrs), separators=(",", ":"))
        if retention_rule is not None:
            headers["Stream-Retention"] = retention_rule
        self._session.retry(lambda: self._official(headers).create_stream(ttl_seconds=ttl_seconds))

    def head(self) -> Head:
        """The state of the stream."""
        headers = self._session.request("HEAD", self._path).headers
        next_record = headers.get("Stream-Record-Next")
        return Head(
            content_type=headers["Content-Type"],
            offset=headers["Stream-Next-Offset"],
            closed="Stream-Closed" in headers,
            next_record=int(next_record) if next_record else None,
            snapshot_offset=headers.get("Stream-Snapshot-Offset"),
            retention_rule=headers.get("Stream-Retention"),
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
        """

        def load() -> tuple[State, str]:
            if restore is None:
                return self._fold(deepcopy(initial), "-1", fold)
            return self._session.retry(lambda: self._restore(initial, restore, fold))

        def catch_up(state: State, offset: str) -> tuple[State, str]:
            with ignoring("OFFSET_TRIMMED"):
                return self._fold(state, offset, fold)
            return load()

        state, offset = load()
        delays = islice(backoff(), MAX_UPDATE_ATTEMPTS - 1)
        while messages := decide(state):
            try:
                self.append(*messages, expect_offset=offset, key=key)
                return catch_up(state, offset)[0]
            except Conflict:
                if (delay := next(delays, None)) is None:
                    raise
            time.sleep(delay)
            state, offset = catch_up(state, offset)
        return state

    def read(self, offset: str = "-1") -> Iterator[Batch]:
        """The messages from an offset to the present end, a page at a time."""
        for batch in self.follow(offset):
            yield batch
            if batch.up_to_date:
                return

    def follow(self, offset: str = "-1") -> Iterator[Batch]:
        """Like `read`, then waits for messages until the stream is closed.

        A quiet stream yields an empty batch at least every 30 seconds.
        """
        reader = Reader(self._session.http, self._path, offset)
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
        return Writer(self._session, f"{self._resources}/append-batch", self._content_type, named)

    @contextmanager
    def bootstrap(self) -> Iterator[Bootstrap]:
        """The snapshot and all later messages. Read the messages inside the `with` block."""
        http, path = self._session.http, f"{self._resources}/bootstrap"
        with ExitStack() as stack:
            yield self._session.retry(lambda: stack.enter_context(open_bootstrap(http, path)))

    def publish_snapshot(
        self, offset: str, snapshot: bytes, content_type: str = "application/octet-stream"
    ) -> None:
        """Publishes the state after all messages before `offset`."""
        path = f"{self._resources}/snapshot/{_checked_offset(offset)}"
        self._session.request("PUT", path, content=snapshot, headers={"Content-Type": content_type})

    def retain(self, offset: str) -> None:
        """Discards the messages before `offset`. The snapshot must cover them."""
        self._session.request("PUT", f"{self._resources}/retention/{_checked_offset(offset)}")

    def set_retention_rule(self, rule: str) -> None:
        """Sets a rule such as `max-age=7d, max-bytes=1GiB`, or `none`."""
        path = f"{self._resources}/retention-rule"
        self._session.request("PUT", path, headers={"Stream-Retention": rule})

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
            self._session.request("POST", self._path, headers=headers)

    def delete(self) -> None:
        """Deletes the stream, if it exists."""
        with ignoring("STREAM_NOT_FOUND", "STREAM_DELETED"):
            self._session.retry(self._official({}).delete)

    def _official(self, headers: HeadersLike) -> DurableStream:
        return DurableStream(
            self._path,
            headers=headers,
            content_type=self._content_type,
            client=self._session.http,
            timeout=TIMEOUT,
        )

    def _post(
        self, messages: Sequence[object], headers: dict[str, str], key: str | None
    ) -> Appended:
        body = encode(messages, self._content_type)
        with self._session.producers.borrow() as pooled:
            producer = pooled if key is None else Producer(key)
            headers = {**headers, **producer.headers(), "Content-Type": self._content_type}
            response = self._session.request("POST", self._path, content=body, headers=headers)
        return Appended(response.headers["Stream-Next-Offset"], response.status_code == 204)

    def _fold(
        self, state: State, offset: str, fold: Callable[[State, Any], State]
    ) -> tuple[State, str]:
        for batch in self.read(offset):
            state, offset = reduce(fold, batch.messages, state), batch.offset
        return state, offset

    def _restore(
        self, initial: State, restore: Callable[[bytes], State], fold: Callable[[State, Any], State]
    ) -> tuple[State, str]:
        with open_bootstrap(self._session.http, f"{self._resources}/bootstrap") as start:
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

"""The paths and values that all modules of subscriptions use."""

import asyncio
import inspect
import os
import socket
from collections.abc import Callable
from typing import Any

from .._address import segment
from .._messages import JSON
from .._results import Batch, Cursor, Gap
from .._session import Session
from .._stream import AsyncStream

Handler = Callable[[str, Batch], object]
ErrorHandler = Callable[[str, Exception], object]

DEFAULT_MAX_BATCH = 100
NO_GENERATOR = "the handler must not be a generator, because its body would never run"


class Processing:
    """What the application wants done with the streams of a wake."""

    def __init__(
        self, handler: Handler, on_error: ErrorHandler | None, concurrency: int, max_batch: int
    ) -> None:
        if type(concurrency) is not int or concurrency < 1:
            raise ValueError("concurrency is a number of streams from 1")
        if type(max_batch) is not int or max_batch < 1:
            raise ValueError("max_batch is a number of messages from 1")
        if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
            raise TypeError(NO_GENERATOR)
        self.handler = handler
        self.on_error = on_error
        self.concurrency = concurrency
        self.max_batch = max_batch
        # Tells whether the call is being cancelled. Python 3.10 cannot say that.
        self.is_cancelling: Callable[[], object] = getattr(
            asyncio.current_task(), "cancelling", bool
        )


def default_name() -> str:
    """It leads an operator to the process of a worker."""
    return f"{socket.gethostname()}-{os.getpid()}"


def subscriptions_path(bucket: str | None) -> str:
    return f"/-/subscriptions/{segment(bucket)}" if bucket else "/v1/stream/__ds/subscriptions"


def subscription_path(bucket: str | None, subscription_id: str) -> str:
    return f"{subscriptions_path(bucket)}/{segment(subscription_id)}"


def linked_stream(session: Session, bucket: str | None, name: str) -> AsyncStream:
    return AsyncStream(session, f"{bucket or 'v1/stream'}/{name}", JSON)


def parse_cursor(element: dict[str, Any]) -> Cursor:
    discarded = element.get("discarded")
    return Cursor(
        stream_id=element["path"],
        acked_offset=element["acked_offset"],
        tail_offset=element["tail_offset"],
        pending=element["has_pending"],
        incarnation=element.get("incarnation"),
        gap=Gap(discarded["from_offset"], discarded["to_offset"]) if discarded else None,
        holder=element.get("holder"),
        leased_since=element.get("leased_since"),
        attempt=element.get("attempt"),
    )

"""Client for Headwater, a server for durable streams over HTTP.

Begin with `Headwater`, which blocks, or with `AsyncHeadwater`, which has the same methods for
asyncio. They return handles of a `Bucket` or a `Stream`, and `Stream.state` folds a stream's events
into a state. A failed request raises `HeadwaterError`. Warnings go to the logger
`headwater_client`, which also reports each retry at the level INFO.

The examples assume a server at `url` that accepts `token`, a `client`, a `bucket`, and its `stream`
`order-1` with the message `{"amount": 30}`.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from ._bucket import AsyncBucket
from ._client import AsyncHeadwater
from ._errors import Cancelled, ClientClosed, Conflict, HeadwaterError
from ._http import Response
from ._results import (
    Appended,
    AsyncBootstrap,
    Batch,
    Bootstrap,
    BucketBatch,
    Changes,
    Cursor,
    Gap,
    Head,
    Key,
    Link,
    StreamEntry,
    SubscriptionInfo,
    Wake,
)
from ._state.definition import Loaded, StateDefinition, Updated, UpdatedAll
from ._stream import AsyncStream
from ._subscriptions.failure import RetryAfter
from ._subscriptions.pools import AsyncPools
from ._subscriptions.subscription import AsyncSubscription
from ._write.create import CreateOptions
from ._write.writer import AsyncWriter

if TYPE_CHECKING:
    from ._answers.functions import drain_answers, finish_interrupted, stop_answer, write_answer
    from ._blocking.bucket import Bucket
    from ._blocking.cancellation import Cancellation
    from ._blocking.client import Headwater
    from ._blocking.runs import Run, RunStore
    from ._blocking.state import StateHandle
    from ._blocking.stream import Stream
    from ._blocking.subscription import Pools, Subscription
    from ._blocking.writer import Writer
    from ._runs.format import EndReason, RunEnd, RunEvent, RunResumed
    from ._runs.run import AsyncRun
    from ._runs.store import AsyncRunStore
    from ._scopes.functions import write_scopes
    from ._scopes.message import Share
    from ._state.handle import AsyncStateHandle
    from ._update_all import update_all

__all__ = [
    "Appended",
    "AsyncBootstrap",
    "AsyncBucket",
    "AsyncHeadwater",
    "AsyncPools",
    "AsyncRun",
    "AsyncRunStore",
    "AsyncStateHandle",
    "AsyncStream",
    "AsyncSubscription",
    "AsyncWriter",
    "Batch",
    "Bootstrap",
    "Bucket",
    "BucketBatch",
    "Cancellation",
    "Cancelled",
    "Changes",
    "ClientClosed",
    "Conflict",
    "CreateOptions",
    "Cursor",
    "EndReason",
    "Gap",
    "Head",
    "Headwater",
    "HeadwaterError",
    "Key",
    "Link",
    "Loaded",
    "Pools",
    "Response",
    "RetryAfter",
    "Run",
    "RunEnd",
    "RunEvent",
    "RunResumed",
    "RunStore",
    "Share",
    "StateDefinition",
    "StateHandle",
    "Stream",
    "StreamEntry",
    "Subscription",
    "SubscriptionInfo",
    "Updated",
    "UpdatedAll",
    "Wake",
    "Writer",
    "drain_answers",
    "finish_interrupted",
    "stop_answer",
    "update_all",
    "write_answer",
    "write_scopes",
]

# A program starts faster without the modules that it does not use.
_IMPORTED_ON_USE = {
    "._answers.functions": ("drain_answers", "finish_interrupted", "stop_answer", "write_answer"),
    "._blocking.bucket": ("Bucket",),
    "._blocking.cancellation": ("Cancellation",),
    "._blocking.client": ("Headwater",),
    "._blocking.runs": ("Run", "RunStore"),
    "._blocking.state": ("StateHandle",),
    "._blocking.stream": ("Stream",),
    "._blocking.subscription": ("Pools", "Subscription"),
    "._blocking.writer": ("Writer",),
    "._runs.format": ("EndReason", "RunEnd", "RunEvent", "RunResumed"),
    "._runs.run": ("AsyncRun",),
    "._runs.store": ("AsyncRunStore",),
    "._scopes.functions": ("write_scopes",),
    "._scopes.message": ("Share",),
    "._state.handle": ("AsyncStateHandle",),
    "._update_all": ("update_all",),
}

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        for module, names in _IMPORTED_ON_USE.items():
            if name in names:
                return globals().setdefault(name, getattr(import_module(module, __name__), name))
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})

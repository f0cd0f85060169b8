"""Client for Headwater, a server for durable streams over HTTP.

Begin with `Headwater`, which blocks, or with `AsyncHeadwater`, which has the same methods for
asyncio. They return handles of a `Bucket` or a `Stream`, and `Stream.state` folds a stream's events
into a state. A failed request raises `HeadwaterError`. Warnings go to the logger
`headwater_client`, which also reports each retry at the level INFO.

The examples assume a server at `url` that accepts `token`, a `client`, a `bucket`, and its `stream`
`order-1` with the message `{"amount": 30}`.
"""

from ._answers.functions import drain_answers, finish_interrupted, stop_answer, write_answer
from ._blocking.bucket import Bucket
from ._blocking.cancellation import Cancellation
from ._blocking.client import Headwater
from ._blocking.state import StateHandle
from ._blocking.stream import Stream
from ._blocking.subscription import Subscription
from ._blocking.writer import Writer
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
from ._runs.format import EndReason, RunEnd, RunEvent
from ._runs.run import AsyncRun
from ._runs.store import AsyncRunStore
from ._scopes.functions import write_scopes
from ._scopes.message import Share
from ._state.definition import Loaded, StateDefinition, Updated, UpdatedAll
from ._state.handle import AsyncStateHandle
from ._stream import AsyncStream
from ._subscriptions.subscription import AsyncSubscription
from ._update_all import update_all
from ._write.create import CreateOptions
from ._write.writer import AsyncWriter

__all__ = [
    "Appended",
    "AsyncBootstrap",
    "AsyncBucket",
    "AsyncHeadwater",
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
    "Response",
    "RunEnd",
    "RunEvent",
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

"""Shares streams with a user, through the user's scope stream."""

from collections.abc import Awaitable, Callable, Coroutine, Mapping
from typing import Any, overload
from urllib.parse import unquote

from .._blocking.calls import run
from .._blocking.stream import Stream
from .._messages import JSON
from .._stream import AsyncStream
from .attempt import attempt
from .queue import ScopeQueues


@overload
def write_scopes(stream: Stream, load: Callable[[], Mapping[str, object]]) -> None: ...
@overload
def write_scopes(
    stream: AsyncStream, load: Callable[[], Mapping[str, object] | Awaitable[Mapping[str, object]]]
) -> Coroutine[Any, Any, None]: ...
def write_scopes(
    stream: Stream | AsyncStream,
    load: Callable[[], Mapping[str, object] | Awaitable[Mapping[str, object]]],
) -> Coroutine[Any, Any, None] | None:
    """Replaces the list in a user's scope stream, which it creates if needed.

    Call it after each commit that changes the user's rights. It returns only when a list that was
    loaded after the call began is stored. After an error or a cancellation, call it again.
    With an asynchronous stream, await the result.

    ```python
    from headwater_client import Share, write_scopes

    def load():
        document = Share(stream="doc-7", actions=["read", "append"])
        project = Share(prefix="project-3.", actions=["read"])
        return {"scopes": [document, project], "titles": {"doc-7": "Plan"}}

    write_scopes(bucket.stream("scopes.ada"), load)
    ```

    If `load` raises, returns no `scopes` list, or has a `str` as an entry, nothing is stored.
    No other flaw blocks a removal: the call stores what it can, and then raises.

    Args:
        stream: The user's scope stream.
        load: Returns a mapping whose `scopes` list has each `Share` of the user. Further members
            are stored as they are. It runs again if another writer came first, and concurrent
            calls for one stream share the newest caller's `load`. So each run must read the latest
            committed data, not a cache, a replica or an open transaction's snapshot. It must not
            depend on the current request. With asyncio, it can be `async`.

    Raises:
        TypeError: An entry was left out, for example for an unknown action or an empty name.
        ValueError: The list exceeds 256 KiB. Further members were left out, and then the last
            scopes.
        HeadwaterError: With the status 507, there was no room. If the list takes a right away, the
            stream was deleted, so the user has no shares. Otherwise nothing has changed.
    """
    if isinstance(stream, AsyncStream):
        return _write(stream, load)
    return run(_write(stream._stream, load))


async def _write(stream: AsyncStream, load: Callable[[], object]) -> None:
    session, address = stream._session, stream._address
    # The list belongs to the name, whatever incarnation or content type the handle has.
    by_name = AsyncStream(session, unquote(address.path), JSON, address.lease)
    queues = session.part(ScopeQueues)
    await queues.write(
        (address.bucket, address.name, address.lease), lambda: attempt(by_name, load)
    )

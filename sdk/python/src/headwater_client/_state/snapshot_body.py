"""What `publish_snapshot` sends for its argument."""

from collections.abc import AsyncIterable, Iterator, Mapping, Set
from typing import Any

from .._errors import log
from .._runtime import Runtime

BYTES = (bytes, bytearray, memoryview)


async def snapshot_body(runtime: Runtime, snapshot: Any) -> Any:
    """The HTTP libraries send a dict as a form, and for a retry only the rest of an iterator."""
    if _is_unencoded(snapshot):
        kind = type(snapshot).__name__
        # A program may read that form back.
        log.warning("a snapshot is bytes, not a %s: pass json.dumps(state).encode()", kind)
    if isinstance(snapshot, AsyncIterable):
        return b"".join([chunk async for chunk in snapshot])
    if hasattr(snapshot, "read"):
        return await runtime.call(snapshot.read)
    if isinstance(snapshot, Iterator):
        return await runtime.call(b"".join, snapshot)
    return snapshot


def _is_unencoded(snapshot: object) -> bool:
    if isinstance(snapshot, list | tuple):
        return not all(isinstance(chunk, BYTES) for chunk in snapshot)
    return isinstance(snapshot, Mapping | Set) and bool(snapshot)

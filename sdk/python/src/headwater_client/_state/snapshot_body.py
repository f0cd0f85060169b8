"""What `publish_snapshot` sends for its argument."""

from collections.abc import AsyncIterable, Iterator
from typing import Any

from .._messages import to_utf8
from .._runtime import Runtime

BYTES = (bytes, bytearray, memoryview)


async def snapshot_body(runtime: Runtime, snapshot: Any) -> bytes:
    """The HTTP libraries send a dict as a form, and for a retry only the rest of an iterator."""
    if isinstance(snapshot, AsyncIterable):
        snapshot = b"".join([chunk async for chunk in snapshot])
    elif hasattr(snapshot, "read"):
        snapshot = await runtime.call(snapshot.read)
    elif isinstance(snapshot, Iterator) or _is_list_of_bytes(snapshot):
        snapshot = await runtime.call(b"".join, snapshot)
    if isinstance(snapshot, str):
        return to_utf8(snapshot)
    if not isinstance(snapshot, BYTES):
        kind = type(snapshot).__name__
        raise TypeError(f"a snapshot is bytes, not {kind}: pass json.dumps(state).encode()")
    return bytes(snapshot)


def _is_list_of_bytes(snapshot: object) -> bool:
    if not (isinstance(snapshot, list | tuple) and snapshot):
        return False
    return all(isinstance(chunk, BYTES) for chunk in snapshot)

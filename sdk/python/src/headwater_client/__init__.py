"""Client for Headwater, a server for durable streams over HTTP."""

from ._bucket import Bucket
from ._client import Headwater
from ._errors import Conflict, HeadwaterError
from ._results import Appended, Batch, Bootstrap, Changes, Gap, Head, Link, StreamEntry
from ._stream import Stream
from ._writer import Writer

__all__ = [
    "Appended",
    "Batch",
    "Bootstrap",
    "Bucket",
    "Changes",
    "Conflict",
    "Gap",
    "Head",
    "Headwater",
    "HeadwaterError",
    "Link",
    "Stream",
    "StreamEntry",
    "Writer",
]

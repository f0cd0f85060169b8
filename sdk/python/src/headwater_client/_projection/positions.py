"""How far a projection has read each stream of a bucket."""

from collections import OrderedDict
from collections.abc import Mapping

from .._pin import is_same_stream
from .feed import Entry

MAX_DELETED_IDS = 100_000

#: An offset and its incarnation.
Position = tuple[str, str | None]


class Positions:
    def __init__(self, saved: Mapping[str, Position | str], prefix: str) -> None:
        self._by_id = {
            stream_id: _checked(stream_id, position)
            for stream_id, position in saved.items()
            if stream_id.startswith(prefix)
        }
        # Streams that were read and are gone, oldest first.
        self._deleted: OrderedDict[str, None] = OrderedDict()

    def ids(self) -> set[str]:
        return set(self._by_id)

    def advance(self, stream_id: str, position: Position) -> None:
        self._by_id[stream_id] = position
        self._deleted.pop(stream_id, None)

    def resume(self, entry: Entry) -> tuple[str, bool]:
        """Where to continue in the stream that has this id now, and whether it replaces another."""
        stream_id, incarnation = entry["stream_id"], entry.get("incarnation")
        if stream_id not in self._by_id:
            return "-1", stream_id in self._deleted
        offset, known = self._by_id[stream_id]
        if not (known and incarnation):
            is_replaced = offset.isdecimal() and int(offset) > entry["tail_offset"]
        elif entry.get("retained_offset"):
            # After a redaction, the application could not rebuild what the discarded messages gave.
            is_replaced = not is_same_stream(known, incarnation)
        else:
            is_replaced = known != incarnation
        if is_replaced:
            return "-1", True
        self._by_id[stream_id] = offset, incarnation or known
        return offset, False

    def delete(self, stream_id: str) -> bool:
        """Returns whether the stream had a position."""
        if not self._by_id.pop(stream_id, None):
            return False
        self._deleted[stream_id] = None
        if len(self._deleted) > MAX_DELETED_IDS:
            self._deleted.popitem(last=False)
        return True


def _checked(stream_id: str, position: object) -> Position:
    match position:
        case str(offset):
            return offset, None
        case [str(offset), str() | None as incarnation]:
            return offset, incarnation
    rule = "a position is (offset, incarnation) or an offset, as text"
    raise TypeError(f"{rule}: not {position!r}, as for {stream_id}")

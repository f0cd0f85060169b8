"""The state handles that a backend keeps between its requests."""

from _thread import RLock
from collections import OrderedDict
from collections.abc import Callable
from typing import TypeVar

Handle = TypeVar("Handle")

MAX_HANDLES = 1000


def kept_handles(new_handle: Callable[[str], Handle], limit: int) -> Callable[[str], Handle]:
    """Forgets the least recently used first. Unlike with `lru_cache`, threads get the same one."""
    if type(limit) is not int or limit < 1:
        raise ValueError("max_handles is a number of handles from 1")
    handles: OrderedDict[str, Handle] = OrderedDict()
    lock = RLock()

    def handle_of(stream_id: str) -> Handle:
        with lock:
            handle = handles.pop(stream_id) if stream_id in handles else new_handle(stream_id)
            handles[stream_id] = handle
            if len(handles) > limit:
                handles.popitem(last=False)
            return handle

    return handle_of

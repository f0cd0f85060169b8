"""One attempt to store a user's current scopes: read the tail, load the list, append there."""

from collections.abc import Callable
from contextlib import aclosing
from typing import NamedTuple

from .._errors import STREAM_ENDED, Conflict, HeadwaterError
from .._messages import JSON
from .._results import Head
from .._stream import AsyncStream
from .._write.append import Append
from .._write.shared_appends import store
from .grants import removes_access
from .message import ScopeList, encode_list, grants_in


class Stored(NamedTuple):
    flaw: Exception | None


class Overtaken(NamedTuple):
    """Another writer has changed or deleted the stream, so the list may be out of date."""

    error: HeadwaterError


async def attempt(by_name: AsyncStream, load: Callable[[], object]) -> Stored | Overtaken:
    """Raises if no list was stored, and another attempt would not help."""
    # The tail comes first, so that a slower writer cannot store an older list.
    if isinstance(tail := await _tail_of(by_name), Overtaken):
        return tail
    call = by_name._session.runtime.call
    # Serializing the further members can run code of the application too.
    scopes = await call(encode_list, await call(load), by_name._address.bucket)
    try:
        await _append(by_name.with_incarnation(tail.incarnation), scopes, tail.offset)
    except HeadwaterError as error:
        if isinstance(error, Conflict) or error.code in STREAM_ENDED:
            return Overtaken(error)
        raise
    return Stored(scopes.flaw)


async def _tail_of(stream: AsyncStream) -> Head | Overtaken:
    """Creates a missing stream."""
    is_created = False
    while True:
        try:
            return await stream.head()
        except HeadwaterError as error:
            if error.status not in (404, 410):
                raise
            if is_created:
                return Overtaken(error)
        await stream.create(retention_rule="max-messages=1", if_missing=True)
        is_created = True


async def _append(stream: AsyncStream, scopes: ScopeList, offset: str) -> None:
    append = Append(stream._address, JSON, [scopes.message], stream._operation_pin())
    append.expect_offset = offset
    try:
        await store(stream._session, append)
    except HeadwaterError as error:
        if error.status == 507 and await _delete_if_removing(stream, scopes, offset):
            error.args = (f"{error} (the scope stream was deleted, so the user has no shares)",)
        raise


async def _delete_if_removing(stream: AsyncStream, scopes: ScopeList, offset: str) -> bool:
    """A lack of room must not block a removal. Without the stream, the user has no shares."""
    async with aclosing(stream.read(last=1)) as batches:
        stored = await anext(batches)
    if stored.offset != offset:
        raise Conflict("another writer has stored a list", 409, "OFFSET_MISMATCH")
    granted = grants_in(next(iter(stored.messages), None), stream._address.bucket)
    if is_removing := removes_access(granted, scopes.grants):
        await stream.delete(expect_offset=offset)
    return is_removing

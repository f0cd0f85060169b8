"""Listings that come in pages."""

from collections.abc import AsyncGenerator, Callable
from functools import partial
from typing import Any, TypeVar

from .._messages import from_json_with_decimals
from .._session import Session
from . import Request

T = TypeVar("T")


async def pages(
    session: Session, path: str, query: dict[str, str], member: str, parse: Callable[[Any], T]
) -> AsyncGenerator[list[T], None]:
    while True:
        page = await session.retry(partial(page_of, session, Request("GET", path, query)))
        yield [parse(entry) for entry in page[member]]
        if not page["has_more"]:
            return
        query = {**query, "after": page["next_cursor"]}


async def entries(listing: AsyncGenerator[list[T], None]) -> AsyncGenerator[T, None]:
    async for page in listing:
        for entry in page:
            yield entry


async def page_of(session: Session, request: Request) -> Any:
    """One attempt to get JSON that can have the attributes of streams."""
    response = await session.send(request)
    try:
        return response.json()
    except ValueError:
        return from_json_with_decimals(response.body)

"""Listings that come in pages."""

import json
from collections.abc import AsyncGenerator, Callable
from decimal import Decimal
from functools import partial
from typing import Any, TypeVar

from .._session import Session
from . import Request

T = TypeVar("T")


async def pages(
    session: Session, path: str, query: dict[str, str], member: str, parse: Callable[[Any], T]
) -> AsyncGenerator[list[T], None]:
    while True:
        page = await session.retry(partial(_page, session, Request("GET", path, query)))
        yield [parse(entry) for entry in page[member]]
        if not page["has_more"]:
            return
        query = {**query, "after": page["next_cursor"]}


async def entries(listing: AsyncGenerator[list[T], None]) -> AsyncGenerator[T, None]:
    async for page in listing:
        for entry in page:
            yield entry


async def _page(session: Session, request: Request) -> Any:
    response = await session.send(request)
    try:
        return response.json()
    except ValueError:
        return json.loads(response.body, parse_int=_number)


def _number(digits: str) -> int | Decimal:
    """`int` refuses thousands of digits. One stream's attributes must not fail the whole page."""
    try:
        return int(digits)
    except ValueError:
        return Decimal(digits)

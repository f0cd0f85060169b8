"""Which streams a projection has to look at: from the change feed, or from a long listing."""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any, NamedTuple

from .._errors import HeadwaterError, foreign
from .._http import Request
from .._http.retries import Retries
from .._read.changes import ChangeFeed
from .._session import Session

# An answer of the feed has no pages, so more streams than this come from the listing.
MAX_LISTING = 10_000
# Until the first page, a failure can also mean that a proxy does not pass on listings.
FIRST_PAGE_RETRY_SECONDS = 5.0

Entry = dict[str, Any]


class FeedPage(NamedTuple):
    """All streams that exist are in the pages from `begins_listing` to `ends_listing`."""

    streams: list[Entry]
    begins_listing: bool
    ends_listing: bool


async def feed_pages(
    session: Session, bucket: str, prefix: str, retries: Retries
) -> AsyncGenerator[FeedPage, None]:
    after: str | None = None
    max_listing: int | None = MAX_LISTING
    while True:
        feed = ChangeFeed(session, bucket, prefix, after, max_listing)
        try:
            while True:
                changes = await session.retry(feed.next_page, retries)
                yield FeedPage(changes["streams"], changes["complete"], changes["complete"])
        except HeadwaterError as error:
            if not (max_listing and error.status == 413):
                raise
        finally:
            feed.close()
        # The token is older than each page, so the feed has what changes during the listing.
        now = ChangeFeed(session, bucket, prefix, "now")
        after = (await session.retry(now.next_page, retries))["next"]
        try:
            async with aclosing(_listing(session, bucket, prefix, retries)) as pages:
                async for page in pages:
                    yield page
        except HeadwaterError:
            after = max_listing = None


async def _listing(
    session: Session, bucket: str, prefix: str, retries: Retries
) -> AsyncGenerator[FeedPage, None]:
    first_retries = Retries(min(FIRST_PAGE_RETRY_SECONDS, retries.seconds), is_background=True)
    cursor: str | None = ""
    while cursor is not None:
        request = Request("GET", f"/{bucket}/streams", {"prefix": prefix, "after": cursor})
        page = await session.json(request, retries if cursor else first_retries)
        if page.get("next_cursor", cursor) == cursor:
            raise foreign("the wrong page", 200)
        yield FeedPage(page["streams"], not cursor, page["next_cursor"] is None)
        cursor = page["next_cursor"]

"""Tells a success that a proxy has rewritten from that of a catch-all.

A probe is a request to the same URL that changes nothing: the server refuses it, and a catch-all
answers as before.
"""

import asyncio
import re
from contextlib import suppress

from httpx import URL

from .._errors import HeadwaterError
from .._retries import MAX_RETRY_AFTER_SECONDS
from . import PROBLEM, MockResponse, Prepared, Response, Transport
from .redirects import Redirects

# Web frameworks also call an empty body or `OK` HTML.
MIN_PAGE_BYTES = 3
# A busy gateway sends these, whatever is behind it.
INCONCLUSIVE = (408, 429, 503, 504)
# Without `Retry-After`, they wait 1, 2, 4 and 8 s.
MAX_RETRIES = 4
HEADER_OF_WRITE = re.compile(r"(content|if|stream|producer)-", re.I)


async def is_rewritten(transport: Transport, request: Prepared, response: Response) -> bool:
    """Whether a success that lacks its form still stands for the server's."""
    if _is_page(request, response):
        return False
    if _is_from_mock(request, response):
        return True
    is_empty = response.status == 204
    answer = await _send_with_retries(transport, _probe(request, is_empty))
    if answer is None:
        return False
    if answer.status >= 300:
        return answer.status >= 400
    return (_is_refusal(answer) and not _is_refusal(response)) or is_empty != (answer.status == 204)


def _is_refusal(response: Response) -> bool:
    """A route can hide the status of a refusal, and still pass on its content type."""
    return response.headers.get("Content-Type", "").startswith(PROBLEM)


async def _send_with_retries(transport: Transport, probe: Prepared) -> Response | None:
    delay = 0
    for retries in range(MAX_RETRIES + 1):
        await asyncio.sleep(delay)
        delay = 2**retries
        with suppress(HeadwaterError):
            answer = await Redirects(transport, probe).send()
            if answer.status not in INCONCLUSIVE:
                return answer
            if (asked := answer.headers.get("Retry-After", "")).isdecimal():
                delay = min(int(asked), MAX_RETRY_AFTER_SECONDS)
    return None


def _is_page(request: Prepared, response: Response) -> bool:
    """A web page, or a page of messages in answer to a write."""
    is_html = response.headers.get("Content-Type", "").startswith("text/html")
    is_web_page = is_html and (request.method == "HEAD" or len(response.body) >= MIN_PAGE_BYTES)
    return response.status == 200 and (is_web_page or "Stream-Up-To-Date" in response.headers)


def _is_from_mock(request: Prepared, response: Response) -> bool:
    """The application has made it, and would answer a probe in the same way."""
    headers = response.headers
    if "Date" in headers or "ETag" in headers:
        return False
    if isinstance(response, MockResponse) and request.method not in ("GET", "HEAD"):
        return True
    # A fixed response of HAProxy has only its length.
    is_bare = "Content-Type" not in headers and "Content-Length" not in headers
    return is_bare or "Stream-Next-Offset" in headers


def _probe(request: Prepared, is_empty: bool) -> Prepared:
    if request.method in ("GET", "HEAD"):
        url = URL(request.url).copy_merge_params({"offset": ",", "incarnation": ","})
        return request._replace(method="GET", url=str(url))
    kept = {name: text for name, text in request.headers.items() if not HEADER_OF_WRITE.match(name)}
    return request._replace(method="HEAD" if is_empty else "POST", headers=kept, body=None)

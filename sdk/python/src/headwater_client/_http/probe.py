"""Tells a success that a proxy has rewritten from that of a catch-all.

A probe is a request to the same URL that changes nothing: the server refuses it, and a catch-all
answers as before.
"""

import asyncio
import re
from contextlib import suppress
from dataclasses import replace
from functools import cache

from httpx import URL

from .._errors import HeadwaterError, foreign, log
from .._retries import MAX_RETRY_AFTER_SECONDS
from . import PROBLEM, MockResponse, Prepared, Request, Response, Transport
from .forms import can_be_of_read, foreign_error, has_form, has_method_probe, has_probe
from .redirects import Redirects

# Web frameworks also call an empty body or `OK` HTML.
MIN_PAGE_BYTES = 3
# A busy gateway sends these, whatever is behind it.
INCONCLUSIVE = (408, 429, 503, 504)
# Without `Retry-After`, they wait 1, 2, 4 and 8 s.
MAX_RETRIES = 4
# The server refuses `Producer-Id` alone, also if a route has given the probe a body.
HEADER_OF_WRITE = re.compile(r"(content|if|stream|producer(?!-id))-", re.I)
INVALID_QUERY = {"offset": ",", "incarnation": ",", "bytes": ","}
# The PUT of an existing stream ignores its body, but not its TTL.
INVALID_HEADERS = {"Content-Type": "application/json", "Stream-TTL": ","}
READS = ("GET", "HEAD")
ROUTES_WITHOUT_QUERY = ("/-/", "/v1/stream/__ds/")


def is_doubtful(request: Request, success: Response, *, is_strict: bool) -> bool:
    return not has_form(request, success) or can_be_of_read(request, success, is_strict=is_strict)


async def confirm(
    transport: Transport, request: Request, sent: Prepared, success: Response, *, is_strict: bool
) -> None:
    """Raises unless a doubtful success stands for the server's answer to the request."""
    if has_form(request, success):
        error = foreign("the response to a GET", success.status)
    else:
        error = foreign_error(success)
        is_refusal = request.method not in READS and _is_hidden_refusal(success)
        if not has_probe(request) or _is_page(sent, success) or is_refusal:
            raise error
    if _is_from_mock(sent, success):
        return
    if not await _probes_confirm(transport, request, sent, success, is_strict):
        raise error


async def _probes_confirm(
    transport: Transport, request: Request, sent: Prepared, response: Response, is_strict: bool
) -> bool:
    is_read = request.method in READS
    is_empty = response.status == 204
    read = _invalid(sent, "GET", request.path)
    probe = read if is_read else _emptied(sent, "HEAD" if is_empty else "POST")
    answer = await _send_with_retries(transport, probe)
    if is_read and answer:
        # The body of a read can be any content, so the probe's cannot be compared with it.
        answer = replace(answer, body=b"")
    if _is_refused(answer, response):
        return True
    if answer is None or answer.status >= 300:
        return False
    if is_empty != (answer.status == 204):
        return True
    if is_read or _is_problem(response) or is_strict:
        return False
    # A read gets no other status.
    can_be_read = response.status == 200
    if can_be_read and not await _keeps_method(transport, request, sent):
        return False
    # A route that hides the refusals of writes can still store them.
    _warn_once()
    return True


async def _keeps_method(transport: Transport, request: Request, write: Prepared) -> bool:
    """A route that follows a redirect can have turned the write into a read."""
    post = await _send_with_retries(transport, _invalid(write, "POST", request.path))
    if post is None or 300 <= post.status < 400:
        return False
    # The server refuses that query only in a read. The route itself may not know that path.
    if (post.status < 300 or post.status == 404) and not _is_problem(post):
        return True
    # After a 301, `fetch` changes only a POST. The first probe was a read, so the resource exists.
    if not has_method_probe(request):
        return write.method == "PUT"
    empty = _emptied(write, write.method)
    invalid = empty._replace(headers={**empty.headers, **INVALID_HEADERS}, body=b"?")
    answer = await _send_with_retries(transport, invalid)
    return answer is not None and (answer.status >= 400 or _is_problem(answer))


@cache
def _warn_once() -> None:
    log.warning(
        "headwater: writes may be lost, because something in front of the server also answers "
        "invalid writes with a success"
    )


def _is_refused(answer: Response | None, success: Response) -> bool:
    """A route can hide the status of a refusal, and still pass on its content type or body."""
    if answer is None:
        return False
    if answer.status >= 300:
        return answer.status >= 400
    return _is_problem(answer) and not _is_problem(success)


def _is_hidden_refusal(response: Response) -> bool:
    """The receipt of a stream can have the content type of refusals, but has no body."""
    is_receipt = not response.body and "Stream-Next-Offset" in response.headers
    return _is_problem(response) and not is_receipt


def _is_problem(response: Response) -> bool:
    has_type = response.headers.get("Content-Type", "").startswith(PROBLEM)
    return has_type or response.error_code() is not None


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
    has_text = request.method == "HEAD" or len(response.body) >= MIN_PAGE_BYTES
    is_web_page = is_html and has_text and "Stream-Next-Offset" not in response.headers
    return response.status == 200 and (is_web_page or _has_messages(response))


def _has_messages(response: Response) -> bool:
    headers = response.headers
    # The server sends this policy only with stored content.
    is_content = headers.get("Content-Security-Policy") == "sandbox"
    return (is_content and "Stream-Next-Offset" in headers) or "Stream-Up-To-Date" in headers


def _is_from_mock(request: Prepared, response: Response) -> bool:
    """The application has made it, and would answer a probe in the same way."""
    headers = response.headers
    if "Date" in headers or "ETag" in headers:
        return False
    if isinstance(response, MockResponse) and request.method not in READS:
        return True
    # A fixed response of HAProxy has only its length.
    is_bare = "Content-Type" not in headers and "Content-Length" not in headers
    return is_bare or "Stream-Next-Offset" in headers


def _emptied(request: Prepared, method: str) -> Prepared:
    kept = {name: text for name, text in request.headers.items() if not HEADER_OF_WRITE.match(name)}
    return request._replace(method=method, headers=kept, body=None)


def _invalid(request: Prepared, method: str, path: str) -> Prepared:
    """A request for the same resource that the server refuses, also as a read."""
    resource, _, query = request.url.partition("?")
    suffix = "/hw-probe" if path.startswith(ROUTES_WITHOUT_QUERY) else ""
    url = URL(f"{resource}{suffix}?{query}").copy_merge_params(INVALID_QUERY)
    return _emptied(request, method)._replace(url=str(url))

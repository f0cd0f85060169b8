"""Successes without the server's form: those that are errors, and the warning for the others."""

import threading

from .._errors import log
from . import PROBLEM, MockResponse, Request, Response
from .forms import foreign_error, has_form, is_raw_json_of_append, lacks_result, shows_no_effect

# Web frameworks also call an empty body or `OK` HTML.
MIN_PAGE_BYTES = 3
WARNING = (
    "headwater: writes may be lost, because the response to one is not the server's. "
    "Check the URL. If your route or mock has its own response, call silence_write_warning()"
)

# Only the first thread gets it, and none releases it.
_right_to_warn = threading.Lock()


def silence_write_warning() -> None:
    """Turns off the warning `writes may be lost` for all clients of this process."""
    _right_to_warn.acquire(blocking=False)


def judge(request: Request, success: Response, *, is_strict: bool) -> bool:
    """Raises if a success is foreign, or warns. Returns whether it needs a probe instead."""
    if has_form(request, success) and not shows_no_effect(request, success, is_strict=is_strict):
        return False
    if not is_raw_json_of_append(request, success):
        is_foreign = _is_page(request, success) or is_problem(success)
        if is_foreign or lacks_result(request, is_strict=is_strict):
            raise foreign_error(success)
        if request.method in ("GET", "HEAD"):
            return False
        if is_strict and not _is_exempt(success):
            return True
    if _right_to_warn.acquire(blocking=False):
        # Unlike `warnings.warn`, this does not raise under `-W error`.
        log.warning(WARNING)
    return False


def is_problem(response: Response) -> bool:
    """A route can hide the status of a refusal, and still pass on its content type or body."""
    has_type = response.headers.get("Content-Type", "").startswith(PROBLEM)
    return has_type or response.error_code() is not None


def _is_exempt(response: Response) -> bool:
    """Strict writes leave out a response without the headers of HTTP servers, as from a stub."""
    headers = response.headers
    # A fixed response of HAProxy has only its length.
    is_bare = "Content-Type" not in headers and "Content-Length" not in headers
    is_stub = isinstance(response, MockResponse) or is_bare or "Stream-Next-Offset" in headers
    return is_stub and "Date" not in headers


def _is_page(request: Request, response: Response) -> bool:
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

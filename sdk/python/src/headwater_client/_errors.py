"""Errors, and how responses and network failures become them."""

from collections.abc import Iterator
from contextlib import contextmanager

import httpx


class HeadwaterError(Exception):
    """A failed request. `status` is None without a response, `code` without an error body."""

    def __init__(self, detail: str, status: int | None = None, code: str | None = None) -> None:
        super().__init__(f"{code or status}: {detail}" if status else detail)
        self.status = status
        self.code = code
        self.retry_after = 0


class Conflict(HeadwaterError):
    """The stream does not end at the expected offset. Nothing was appended."""


def replaced() -> HeadwaterError:
    return HeadwaterError("another stream has this name now", 409, "STREAM_REPLACED")


def history_lost(offset: str) -> HeadwaterError:
    detail = f"retention has discarded the messages before {offset}, and no snapshot covers them"
    return HeadwaterError(f"the state cannot be loaded: {detail}", 410, "OFFSET_TRIMMED")


def raise_for_status(response: httpx.Response) -> None:
    if response.is_success:
        return
    response.read()
    if (response.request.method, response.status_code) == ("HEAD", 409):
        raise replaced()
    try:
        problem = response.json()
        code, detail = problem["code"], problem["detail"]
    except (ValueError, KeyError, TypeError):  # The answer to a HEAD, or of a proxy.
        code, detail = None, response.reason_phrase
    kind = Conflict if code == "OFFSET_MISMATCH" else HeadwaterError
    error = kind(detail, response.status_code, code)
    if (seconds := response.headers.get("Retry-After", "")).isdecimal():
        error.retry_after = int(seconds)
    raise error


@contextmanager
def network_errors() -> Iterator[None]:
    try:
        yield
    except httpx.LocalProtocolError:
        # Its text could show the token.
        raise ValueError("the token, content type or rule is not valid in a header") from None
    except httpx.RequestError as error:
        raise HeadwaterError(f"no complete answer from the server: {error!r}") from error


@contextmanager
def ignoring(*codes: str) -> Iterator[None]:
    try:
        yield
    except HeadwaterError as error:
        if error.code not in codes:
            raise

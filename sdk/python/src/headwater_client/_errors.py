"""The exceptions of the package."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TypeVar

log = logging.getLogger("headwater_client")

Failure = TypeVar("Failure", bound=Exception)

STREAM_ENDED = ("STREAM_NOT_FOUND", "STREAM_DELETED", "STREAM_REPLACED")


class HeadwaterError(Exception):
    """A failed request."""

    def __init__(self, detail: str, status: int | None = None, code: str | None = None) -> None:
        super().__init__(f"{code or status}: {detail}" if status else detail)
        self.status = status
        """The HTTP status, or `None` if no response has arrived."""
        self.code = code
        """The error code, such as `STREAM_NOT_FOUND`, or `None` if the response has none."""
        self.retry_after = 0
        """The seconds that the server has asked the client to wait."""
        # The number of the token that a 401 has refused, if a function can return a new one.
        self._refused_token: int | None = None
        # The number of the token that a 403 has refused.
        self._forbidden_token: int | None = None
        # A 401 has refused the token that a function has returned for this request alone.
        self._has_refused_uncached = False
        self._names_stream = False
        # If a redaction has caused a `STREAM_REPLACED`: the incarnation that the stream has now.
        self._redacted_incarnation: str | None = None


class Conflict(HeadwaterError):
    """The stream does not end at the expected offset. Nothing was appended or deleted."""


class TokenFailure(HeadwaterError):
    """A token function without a cache has failed. A single request raises its `own` error."""

    def __init__(self, own: Exception) -> None:
        super().__init__(f"the token function has failed: {type(own).__name__}")
        self.own = own


class Cancelled(Exception):
    """A `Cancellation` has ended the operation. An append may be stored."""


class ClientClosed(Cancelled, RuntimeError):
    """The client was closed before or during the operation."""

    def __init__(self, detail: str = "the client is closed") -> None:
        super().__init__(detail)


def refusal(detail: str, status: int, code: str | None, retry_after: int = 0) -> HeadwaterError:
    error = (Conflict if code == "OFFSET_MISMATCH" else HeadwaterError)(detail, status, code)
    error.retry_after = retry_after
    return error


def incomplete(cause: object) -> HeadwaterError:
    return HeadwaterError(f"no complete answer from the server: {cause}")


def foreign(content: str, status: int) -> HeadwaterError:
    """A success that cannot be the server's answer to the request."""
    body = content or "no content type"
    return HeadwaterError(f"something else has answered, with {body}: check the URL", status)


def of_write(error: HeadwaterError) -> HeadwaterError:
    """A foreign response does not show whether the server has got the request."""
    return with_remark(error, "the write may have been stored")


def with_remark(error: Failure, remark: str) -> Failure:
    """Extends the text of an error, which keeps its class and its code."""
    error.args = (f"{error} ({remark})",)
    return error


def naming_stream(error: HeadwaterError, name: str) -> HeadwaterError:
    """Adds the name of the stream to the text of an error, once."""
    if not error._names_stream:
        error._names_stream = True
        with_remark(error, f"stream {name}")
    return error


def without_offset(status: int) -> HeadwaterError:
    cause = "something else has answered, or a proxy drops that header"
    return HeadwaterError(f"the answer has no Stream-Next-Offset: {cause}", status)


def replaced(detail: str = "another stream has this name now") -> HeadwaterError:
    return HeadwaterError(detail, 409, "STREAM_REPLACED")


def has_ended(error: HeadwaterError) -> bool:
    """Whether the stream no longer exists. A redaction has only given it a new incarnation."""
    return error.code in STREAM_ENDED and not error._redacted_incarnation


def history_lost(stream: str, offset: str, may_skip: bool = True) -> HeadwaterError:
    detail = f"retention has discarded the messages before {offset}, and no snapshot covers them"
    advice = "a read that needs only the remaining messages takes skip_gaps=True"
    error = HeadwaterError(f"{detail}: {advice}" if may_skip else detail, 410, "OFFSET_TRIMMED")
    return naming_stream(error, stream)


@contextmanager
def ignoring(*codes: str) -> Iterator[None]:
    try:
        yield
    except HeadwaterError as error:
        if error.code not in codes:
            raise

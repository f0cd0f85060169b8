"""Requests, responses, and what the package needs from an HTTP library."""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from http.client import responses
from typing import Any, NamedTuple, Protocol

from .._errors import HeadwaterError, incomplete, refusal, replaced, without_offset
from .._messages import JSON, from_json, media_type, to_json
from .short_wait import ShortWait

PROBLEM = "application/problem+json"
# A refusal of the server has this text within its first `PROBLEM_TYPE_BYTES`.
PROBLEM_TYPE = re.compile(rb"urn:headwater:error:(\w*)")
PROBLEM_TYPE_BYTES = 1024
# The body of a request gets one more second for each of these.
SLOWEST_UPLOAD_BYTES = 16 << 10
MAX_CONNECT_SECONDS = 10


@dataclass(slots=True)
class Request:
    """`path` is percent-encoded. `bearer` replaces the client's credential, even if empty."""

    method: str
    path: str
    query: dict[str, str] = field(default_factory=dict)
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes | None = None
    bearer: str | None = field(default=None, repr=False)
    is_raw: bool = False
    # The client's credential, if the token function was called for this request already.
    token: str | None = field(default=None, repr=False)
    # Whether it serves several callers.
    is_shared: bool = False
    # Whether it waits for the streams of a pool.
    is_claim: bool = False

    @property
    def is_live(self) -> bool:
        """Whether the server holds it until something happens."""
        return self.is_claim or "live" in self.query


def upload_seconds(body: bytes | None) -> int:
    return len(body or b"") // SLOWEST_UPLOAD_BYTES


def json_request(method: str, path: str, value: object, bearer: str | None = None) -> Request:
    return Request(method, path, {}, {"Content-Type": JSON}, to_json(value), bearer)


@dataclass(frozen=True)
class Response:
    """A complete HTTP response."""

    status: int
    """The HTTP status."""
    headers: Mapping[str, str]
    """The headers, whose names are case-insensitive."""
    body: bytes
    """The whole body."""

    def json(self) -> Any:
        """The value of a JSON body. Raises `ValueError` if Python cannot hold that value."""
        if not media_type(self.headers.get("Content-Type", "")).endswith("+json"):
            require_type(self, JSON)
        try:
            return from_json(self.body)
        except (json.JSONDecodeError, UnicodeDecodeError):
            raise incomplete("the JSON breaks off") from None

    def error_code(self) -> str | None:
        """The code of the server's refusal, even if a proxy has wrapped it in its own JSON."""
        match = PROBLEM_TYPE.search(self.body, endpos=PROBLEM_TYPE_BYTES)
        return match[1].decode() if match else None


class Prepared(NamedTuple):
    """A request as it is sent. `timeout` is the longest silence in seconds."""

    method: str
    url: str
    headers: dict[str, str]
    body: bytes | None
    timeout: float
    # Only a request that is safe to repeat has one.
    short_wait: ShortWait | None = None


class OpenResponse(Protocol):
    """A response whose body is still arriving."""

    status: int
    headers: Mapping[str, str]

    async def read(self) -> bytes:
        """The next bytes, or none at the end."""

    def close(self) -> None:
        """Frees the connection. It can be called again, and during a read."""


class Transport(Protocol):
    """Network failures are a `HeadwaterError` without a status. Cancelling ends the request."""

    # True for the application's HTTP client.
    may_add_credentials: bool

    async def send(self, request: Prepared) -> Response: ...

    async def open(self, request: Prepared) -> OpenResponse: ...

    async def close(self) -> None:
        """Closes the HTTP client, unless it is the application's."""


def require_type(response: Response | OpenResponse, expected: str) -> None:
    if (received := media_type(response.headers.get("Content-Type", ""))) != expected:
        raise HeadwaterError(f"the answer is {received!r}, not {expected!r}", response.status)


def error_of(method: str, response: Response) -> HeadwaterError:
    """The error for a status that is no success."""
    is_problem = media_type(response.headers.get("Content-Type", "")) == PROBLEM
    if (method, response.status) == ("HEAD", 409):
        return replaced()
    try:
        problem = json.loads(response.body)
        code, detail = problem["code"], problem["detail"]
    except (ValueError, KeyError, TypeError):  # The answer to a HEAD, or of a proxy.
        if is_problem and method != "HEAD" and not response.body.rstrip().endswith(b"}"):
            return incomplete(f"the body of a {response.status} breaks off")
        problem, code, detail = {}, None, responses.get(response.status, "")
    seconds = response.headers.get("Retry-After", "")
    error = refusal(detail, response.status, code, int(seconds) if seconds.isdecimal() else 0)
    if problem.get("redacted"):
        error._redacted_incarnation = response.headers.get("Stream-Incarnation")
    return error


def number_in(response: Response, header: str) -> int | None:
    text = response.headers.get(header, "")
    return int(text) if text.isdecimal() else None


def next_offset(headers: Mapping[str, str]) -> str:
    """The offset in a successful response. A proxy can have dropped its header."""
    if (offset := headers.get("Stream-Next-Offset")) is None:
        raise without_offset(200)
    return offset

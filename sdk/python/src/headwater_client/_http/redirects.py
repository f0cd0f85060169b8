"""Which redirects a request follows, and what it takes along."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

from yarl import URL

from .._errors import HeadwaterError
from . import OpenResponse, Prepared, Response, Transport

MAX_REDIRECTS = 10
MAX_SNAPSHOT_ATTEMPTS = 20
STATUSES = (301, 302, 303, 307, 308)
# Any other header can be a credential.
PROTOCOL_HEADER = re.compile(
    r"(accept|accept-encoding|prefer|range|last-event-id)$|(content|if|stream|producer)-", re.I
)


class Redirects:
    """Sends one request, and follows its redirects."""

    def __init__(self, transport: Transport, request: Prepared) -> None:
        self._transport = transport
        self._first = self._request = request
        self._target: URL | None = None
        self._count = 0
        self._has_left_origin = False

    async def send(self) -> Response:
        for _ in range(MAX_SNAPSHOT_ATTEMPTS):
            self._request = self._first
            self._count = 0
            self._has_left_origin = False
            while _is_redirect(response := await self._transport.send(self._request)):
                self._follow(response)
            if response.status != 404 or not self._has_found_snapshot():
                break
        return response

    async def open(self) -> OpenResponse:
        while _is_redirect(response := await self._transport.open(self._request)):
            response.close()
            self._follow(response)
        return response

    @contextmanager
    def naming_target(self) -> Iterator[None]:
        """Adds the target to a failure, without its query, which can have a signed link."""
        try:
            yield
        except HeadwaterError as error:
            # A worker would take this code for the end of its wake.
            if self._has_left_origin and error.code == "TOKEN_INVALID":
                error.code = "UNAUTHORIZED"
                error.args = ("UNAUTHORIZED: the token of the wake is missing",)
            if self._target:
                shown = self._target.with_query(None)
                error.args = (f"{error} (redirected to {shown})",)
            raise

    def _has_found_snapshot(self) -> bool:
        """Whether the server has redirected to a snapshot, which a publish can replace."""
        if not self._count or not URL(self._first.url).path.endswith("/snapshot"):
            return False
        return re.search(r"/snapshot/\d+$", URL(self._request.url).path) is not None

    def _follow(self, response: Response | OpenResponse) -> None:
        source = URL(self._request.url, encoded=True)
        try:
            target = source.join(URL(response.headers["Location"]))
            target = self._target = target.with_user(None).with_fragment(None)
        except ValueError:
            raise HeadwaterError("the redirect has an invalid URL", response.status) from None
        self._count += 1
        self._has_left_origin |= _origin_of(target) != _origin_of(source)
        if obstacle := self._obstacle(response.status, source, target):
            raise HeadwaterError(f"{obstacle}: check the URL", response.status)
        headers = self._request.headers
        if self._has_left_origin:
            headers = {name: headers[name] for name in filter(PROTOCOL_HEADER.match, headers)}
            target = target.without_query_params("token")
        self._request = self._request._replace(url=str(target), headers=headers)

    def _obstacle(self, status: int, source: URL, target: URL) -> str | None:
        if self._request.method not in ("GET", "HEAD") and status not in (307, 308):
            return "a write follows only 307 and 308"
        if self._count > MAX_REDIRECTS:
            return "the redirects form a loop"
        if target.scheme not in (source.scheme, "https"):
            return f"a redirect from {source.scheme} to {target.scheme} is not followed"
        if self._has_left_origin and self._transport.may_add_credentials:
            return "the application's HTTP client could send its credentials to another origin"
        return None


def _origin_of(url: URL) -> tuple[str, str | None, int | None]:
    return url.scheme, url.raw_host, url.port


def _is_redirect(response: Response | OpenResponse) -> bool:
    return response.status in STATUSES and "Location" in response.headers

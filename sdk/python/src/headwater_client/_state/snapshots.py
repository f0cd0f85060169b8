"""The version of a stream's snapshot, and when a state replaces that snapshot."""

import json
import re
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Generic

from .._errors import HeadwaterError, ignoring
from .._http import Request
from .._http.retries import Retries
from .._messages import JSON, to_json
from .._read.bootstrap import OpenBootstrap
from .definition import State, StateDefinition
from .loader import BEGINNING
from .values import copy_of, is_same

if TYPE_CHECKING:
    from .._stream import AsyncStream

SNAPSHOT_TYPE = "Stream-Snapshot-Content-Type"
DIGEST = "Stream-Snapshot-Digest"
VERSION = re.compile(r';\s*state-version\s*=\s*"?([0-9]+)"?\s*(;|$)', re.IGNORECASE)
LOST_RACE = ("PRECONDITION_FAILED", "SNAPSHOT_STALE", "SNAPSHOT_CONFLICT")
DISCARDING_RULE = re.compile("max-(age|bytes|messages)")
# The credential or a proxy does not allow the request.
REFUSED_STATUSES = (403, 404)

MIN_EVENT_BYTES = 8 << 10
# The operation that waits for a publish has its result already.
PUBLISH_SECONDS = 10
SHORT_RETRIES = Retries(1)


@dataclass(frozen=True)
class Visible:
    """The snapshot that readers get. `version` is None if it has no state, or if that is hidden."""

    offset: int = 0
    size: int = 0
    digest: str | None = None
    version: int | None = None
    is_placeholder: bool = False


class Publisher(Generic[State]):
    """Publishes the snapshots of one incarnation."""

    def __init__(
        self,
        stream: "AsyncStream",
        definition: StateDefinition[State],
        visible: Visible,
        retention_rule: str | None,
    ) -> None:
        self._stream = stream
        self._definition = definition
        self._visible = visible
        # No attempt begins below this offset, while one runs and after it has failed.
        self._paused_until = 0
        self._retention_rule = retention_rule
        may_discard = retention_rule is None or bool(DISCARDING_RULE.search(retention_rule))
        self._must_check_rule = may_discard and visible == Visible()

    async def protect_from_rule(self) -> None:
        """Makes a retention rule wait for the first snapshot."""
        if not self._must_check_rule:
            return
        scheduler = self._stream._session.scheduler
        try:
            protecting = _protect(self._stream, self._retention_rule)
            self._visible = await scheduler.run(protecting, PUBLISH_SECONDS)
        except HeadwaterError as error:
            self._must_check_rule = error.status not in REFUSED_STATUSES
            raise
        self._must_check_rule = False

    async def publish_if_due(self, state: State, offset: str) -> None:
        if not self._is_due(int(offset)):
            return
        session = self._stream._session
        self._paused_until = int(offset) + self._threshold()
        body = await session.runtime.call(self._encode, state)
        self._paused_until = max(self._paused_until, int(offset) + len(body))
        self._visible = await session.scheduler.run(self._publish(body, offset), PUBLISH_SECONDS)
        self._paused_until = 0

    def _threshold(self) -> int:
        return max(MIN_EVENT_BYTES, self._visible.size)

    def _is_due(self, offset: int) -> bool:
        visible = self._visible
        if offset < self._paused_until:
            return False
        # A rule has discarded events, so no other reader can load the state.
        if visible.is_placeholder:
            return offset >= visible.offset
        if visible.version is None or visible.version == self._definition.version:
            return offset - visible.offset >= self._threshold()
        return visible.version < self._definition.version and offset > visible.offset

    def _encode(self, state: State) -> bytes:
        problem = "the state does not survive JSON: give its definition encode and decode that do"
        try:
            body = to_json(self._definition.encode(copy_of(state)))
        except (TypeError, ValueError) as error:
            raise ValueError(f"{problem} ({error})") from error
        if not is_same(state, self._definition.decode(json.loads(body))):
            raise ValueError(problem)
        return body

    async def _publish(self, body: bytes, offset: str) -> Visible:
        """Replaces only the snapshot whose version is known. Returns what is visible afterwards."""
        stream = self._stream
        version = self._definition.version
        digest = self._visible.digest
        headers = {"If-Match": f'"{digest}"'} if digest else {"If-None-Match": "*"}
        headers["Content-Type"] = f"{JSON}; state-version={version}"
        request = Request(
            "PUT", f"{stream._address.resources}/snapshot/{offset}", {}, headers, body
        )
        with ignoring(*LOST_RACE):
            response = await stream._session.request(request, SHORT_RETRIES, stream._pin)
            return Visible(int(offset), len(body), response.headers.get(DIGEST), version)
        return _snapshot_in(await _info_of(stream))


async def snapshot_of(stream: "AsyncStream", start: OpenBootstrap) -> Visible:
    """Describes the snapshot of a bootstrap whose messages are unread."""
    offset = int(start.position)
    digest = start.headers.get(DIGEST)
    if start.snapshot is None:
        return Visible(offset, 0, digest)
    size = len(start.snapshot)
    if content_type := start.headers.get(SNAPSHOT_TYPE):
        return Visible(offset, size, digest, _version_in(content_type))
    # A proxy has dropped that header.
    with suppress(HeadwaterError):
        visible = _snapshot_in(await _info_of(stream))
        if (visible.offset, visible.size) == (offset, size) and digest in (None, visible.digest):
            return visible
    return Visible(offset, size)


async def _protect(stream: "AsyncStream", rule: str | None) -> Visible:
    """A rule never passes the application's snapshot, so an empty one at offset 0 makes it wait."""
    info: dict[str, Any] = {"snapshot": None, "retention_rule": rule}
    if rule is None:
        info = await _info_of(stream)
    if not info["snapshot"] and DISCARDING_RULE.search(info.get("retention_rule", "")):
        # Below `/ds`, this would replace a concurrent snapshot, and end reads from `-1`.
        resources = re.sub("^/ds/", "/", stream._address.resources)
        request = Request("PUT", f"{resources}/snapshot/{BEGINNING}")
        with ignoring(*LOST_RACE):
            await stream._session.request(request, SHORT_RETRIES, stream._pin)
        info = await _info_of(stream)
    return _snapshot_in(info)


async def _info_of(stream: "AsyncStream") -> dict[str, Any]:
    request = Request("GET", f"{stream._address.resources}/info")
    return dict(await stream._session.json(request, SHORT_RETRIES, stream._pin))


def _snapshot_in(info: dict[str, Any]) -> Visible:
    if not (snapshot := info["snapshot"]):
        return Visible()
    has_state = not snapshot["placeholder"] and (snapshot["offset"] or snapshot["bytes"])
    version = _version_in(snapshot["content_type"]) if has_state else None
    return Visible(
        snapshot["offset"], snapshot["bytes"], snapshot["digest"], version, snapshot["placeholder"]
    )


def _version_in(content_type: str) -> int:
    return int(match[1]) if (match := VERSION.search(content_type)) else 0

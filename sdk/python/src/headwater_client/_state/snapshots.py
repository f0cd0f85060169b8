"""The label of a stream's snapshot, and when a state replaces that snapshot."""

import json
import os
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Generic

from .._address import BEGINNING
from .._endpoint import Endpoint
from .._errors import HeadwaterError, ignoring, with_remark
from .._http import Request
from .._http.retries import Retries, is_temporary
from .._messages import to_json
from .._read.bootstrap import OpenBootstrap
from .definition import State, StateDefinition, has_own_encode
from .folding import Folded
from .labels import Label, label_in, label_of
from .values import is_same

SNAPSHOT_TYPE = "Stream-Snapshot-Content-Type"
DIGEST = "Stream-Snapshot-Digest"
LOST_RACE = ("PRECONDITION_FAILED", "SNAPSHOT_STALE", "SNAPSHOT_CONFLICT")
DISCARDING_RULE = re.compile("max-(age|bytes|messages)")
# The credential or a proxy does not allow the request.
REFUSED_STATUSES = (403, 404)
UNPROTECTED = (
    "a retention rule would discard the events of this state: allow the action publish, or create "
    "the stream without the rule"
)

MIN_EVENT_BYTES = 8 << 10
# The operation that waits for a publish has its result already.
PUBLISH_SECONDS = 10
SHORT_RETRIES = Retries(1)


@dataclass(frozen=True)
class Visible:
    """The snapshot that readers get. `label` is None if it has no state, or if that is hidden."""

    offset: int = 0
    size: int = 0
    digest: str | None = None
    label: Label | None = None
    is_placeholder: bool = False


class Publisher(Generic[State]):
    """Publishes the snapshots of one incarnation."""

    def __init__(
        self,
        endpoint: Endpoint,
        definition: StateDefinition[State],
        visible: Visible,
        retention_rule: str | None,
    ) -> None:
        self._endpoint = endpoint
        self._definition = definition
        self._label = label_of(definition)
        self._visible = visible
        # Another's snapshot can lack what this state has, such as a purged secret. So the handle
        # has to load that snapshot before it publishes again.
        self.is_superseded = False
        self._event_count_at_attempt = 0
        self._was_refused = False
        # Set while an attempt runs. One of a parent process never ends in its child.
        self._publishing_process: int | None = None
        # After a failure, only the number of events causes an attempt below this offset.
        self._paused_until = 0
        self._retention_rule = retention_rule
        may_discard = retention_rule is None or bool(DISCARDING_RULE.search(retention_rule))
        self._must_check_rule = may_discard and visible == Visible()

    @property
    def foreign_label(self) -> Label | None:
        """The label of the visible snapshot, if it belongs to another state."""
        found = self._visible.label
        return found if found and found.is_foreign_to(self._label) else None

    @property
    def discarded_offset(self) -> str | None:
        """Up to where a rule has discarded events that no snapshot covers."""
        return f"{self._visible.offset:020}" if self._visible.is_placeholder else None

    async def protect_from_rule(self, retries: Retries) -> None:
        """Makes a retention rule wait for the first snapshot."""
        if not self._must_check_rule:
            return
        try:
            self._learn(await _protect(self._endpoint, self._retention_rule, retries))
        except HeadwaterError as error:
            if not is_temporary(error):
                with_remark(error, UNPROTECTED)
            raise
        self._must_check_rule = False

    async def try_to_protect(self) -> None:
        """For a call that has its result already. Raises only the first refusal."""
        session = self._endpoint.session
        # The next caller's credential may be allowed to publish.
        if not self._must_check_rule or (self._was_refused and not session.credential_varies):
            return
        try:
            await session.scheduler.run(self.protect_from_rule(SHORT_RETRIES), PUBLISH_SECONDS)
        except HeadwaterError as error:
            is_refused = error.status in REFUSED_STATUSES
            if not (is_refused and self._was_refused):
                self._was_refused |= is_refused
                raise

    async def publish_if_due(self, folded: Folded[State], offset: str, every: int | None) -> None:
        new_events = folded.event_count - self._event_count_at_attempt
        has_enough_events = every is not None and new_events >= every
        if not self._is_due(int(offset), has_enough_events):
            return
        session = self._endpoint.session
        self._event_count_at_attempt = folded.event_count
        self._paused_until = int(offset) + self._threshold()
        self._publishing_process = os.getpid()
        try:
            body = await session.runtime.call(self._encode, folded)
            self._paused_until = max(self._paused_until, int(offset) + len(body))
            await session.scheduler.run(self._publish(body, offset), PUBLISH_SECONDS)
        finally:
            self._publishing_process = None
        self._paused_until = 0

    def _learn(self, visible: Visible) -> None:
        """Takes note of a snapshot that the state does not descend from."""
        found = visible.label
        if found and self._label.may_replace(found) and conversion_of(self._definition, found):
            self.is_superseded = True
        else:
            self._visible = visible

    def _threshold(self) -> int:
        return max(MIN_EVENT_BYTES, self._visible.size)

    def _is_due(self, offset: int, has_enough_events: bool) -> bool:
        visible = self._visible
        if self.is_superseded or self._publishing_process == os.getpid():
            return False
        if offset < self._paused_until and not has_enough_events:
            return False
        # A rule has discarded events, so no other reader can load the state.
        if visible.is_placeholder:
            return offset >= visible.offset
        if offset <= visible.offset:
            return False
        if visible.label is None or visible.label == self._label:
            return has_enough_events or offset - visible.offset >= self._threshold()
        return self._label.may_replace(visible.label)

    def _encode(self, folded: Folded[State]) -> bytes:
        definition = self._definition
        # The application's `encode` may change its argument.
        state = folded.for_application() if has_own_encode(definition) else folded.state
        problem = "the state does not survive JSON: give its definition encode and decode that do"
        try:
            body = to_json(definition.encode(state))
        except (TypeError, ValueError) as error:
            raise ValueError(f"{problem} ({error})") from error
        if not is_same(folded.state, definition.decode(json.loads(body))):
            raise ValueError(problem)
        return body

    async def _publish(self, body: bytes, offset: str) -> None:
        """Replaces only the snapshot whose label is known."""
        endpoint = self._endpoint
        digest = self._visible.digest
        headers = {"If-Match": f'"{digest}"'} if digest else {"If-None-Match": "*"}
        headers["Content-Type"] = self._label.content_type()
        path = f"{endpoint.address.resources}/snapshot/{offset}"
        request = Request("PUT", path, {}, endpoint.address.write_headers(headers), body)
        with ignoring(*LOST_RACE):
            response = await endpoint.session.request(request, SHORT_RETRIES, endpoint.pin)
            self._visible = Visible(
                int(offset), len(body), response.headers.get(DIGEST), self._label
            )
            return
        self._learn(_snapshot_in(await _info_of(endpoint)))


def conversion_of(
    definition: StateDefinition[State], found: Label
) -> Callable[[Any], State] | None:
    """The function that makes a state from the JSON value of a snapshot of that version."""
    if found.version == definition.version:
        return definition.decode
    return definition.migrate.get(found.version)


async def snapshot_of(endpoint: Endpoint, start: OpenBootstrap) -> Visible:
    """Describes the snapshot of a bootstrap whose messages are unread."""
    offset = int(start.position)
    digest = start.headers.get(DIGEST)
    if start.snapshot is None:
        return Visible(offset, 0, digest)
    size = len(start.snapshot)
    if content_type := start.headers.get(SNAPSHOT_TYPE):
        return Visible(offset, size, digest, label_in(content_type))
    # A proxy has dropped that header.
    with suppress(HeadwaterError):
        visible = _snapshot_in(await _info_of(endpoint))
        if (visible.offset, visible.size) == (offset, size) and digest in (None, visible.digest):
            return visible
    return Visible(offset, size)


async def _protect(endpoint: Endpoint, rule: str | None, retries: Retries) -> Visible:
    """A rule never passes the application's snapshot, so an empty one at offset 0 makes it wait."""
    if rule is None:
        # A proxy has dropped that header.
        info = await _info_of(endpoint, retries)
        if not _is_exposed(info):
            return _snapshot_in(info)
    # Below `/ds`, this would replace a concurrent snapshot, and end reads from `-1`.
    resources = re.sub("^/ds/", "/", endpoint.address.resources)
    request = Request(
        "PUT", f"{resources}/snapshot/{BEGINNING}", {}, endpoint.address.write_headers()
    )
    try:
        response = await endpoint.session.request(request, retries, endpoint.pin)
    except HeadwaterError as error:
        if error.code in LOST_RACE:
            return _snapshot_in(await _info_of(endpoint, retries))
        if error.status == 403:
            # Since the bootstrap, somebody else may have published a snapshot, or removed the rule.
            with suppress(HeadwaterError):
                if not _is_exposed(info := await _info_of(endpoint, retries)):
                    return _snapshot_in(info)
        raise
    return Visible(digest=response.headers.get(DIGEST))


def _is_exposed(info: dict[str, Any]) -> bool:
    return not info["snapshot"] and bool(DISCARDING_RULE.search(info.get("retention_rule") or ""))


async def _info_of(endpoint: Endpoint, retries: Retries = SHORT_RETRIES) -> dict[str, Any]:
    request = Request("GET", f"{endpoint.address.resources}/info")
    return dict(await endpoint.session.json(request, retries, endpoint.pin))


def _snapshot_in(info: dict[str, Any]) -> Visible:
    if not (snapshot := info["snapshot"]):
        return Visible()
    has_state = not snapshot["placeholder"] and (snapshot["offset"] or snapshot["bytes"])
    label = label_in(snapshot["content_type"]) if has_state else None
    return Visible(
        snapshot["offset"], snapshot["bytes"], snapshot["digest"], label, snapshot["placeholder"]
    )

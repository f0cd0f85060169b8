"""The stream of a chat: which answer counts, what pages have changed since, and who may write.

Each record names the current answer. A turn also has `request` and `hides`. A record with `changes`
has those that a page made after the end of the answer. One with `announced` says that the page of
this request builds on the state at this record.
"""

import time
from collections.abc import Sequence
from dataclasses import dataclass

from .._errors import STREAM_ENDED, ignoring
from .._pin import repeat_if_redacted, revision_of
from .._stream import AsyncStream
from .changes import Json

# Enough to find the announcement of a request among the records of concurrent ones.
RECENT_RECORDS = 64
# No POST comes later after its announcement. One that the route has refused never comes.
LATE_POST_MS = 120_000


@dataclass
class Announced:
    """What has happened to a chat since a request was announced."""

    # The id of the request's first message.
    first: str | None = None
    # The answer had not ended yet.
    running: bool = False
    # A turn or an insertion has followed.
    is_stale: bool = False
    # The request was also announced before the last turn, and the POST can be that older one.
    is_ambiguous: bool = False
    # The changes that have followed. If it is None, any change since the last turn may have.
    missed: list[Json] | None = None
    # How often the chat and the answer had been redacted.
    redactions: int = 0


@dataclass
class ChatLog:
    """The newest records of a chat, at least back to its second last turn."""

    stream: AsyncStream
    records: list[Json]
    offset: str = "-1"
    incarnation: str | None = None

    @staticmethod
    async def read(chat: AsyncStream) -> "ChatLog":
        with ignoring(*STREAM_ENDED):
            return await repeat_if_redacted(lambda: ChatLog._read_recent(chat.with_incarnation()))
        return ChatLog(chat, [])

    @staticmethod
    async def _read_recent(stream: AsyncStream) -> "ChatLog":
        last = RECENT_RECORDS
        while True:
            log = ChatLog(stream, [])
            async for batch in stream.read(last=last):
                log.records += batch.messages
                log.offset = batch.offset
                log.incarnation = batch.incarnation
            if len(log.records) < last or len(log.turns) >= 2:
                return log
            last *= 8

    @property
    def turns(self) -> list[Json]:
        return [record for record in self.records if _is_turn(record)]

    @property
    def answer(self) -> str | None:
        return next((turn["answer"] for turn in reversed(self.turns)), None)

    @property
    def changes(self) -> list[Json]:
        """The changes since the last turn."""
        return changes_after(self.answer, self.records)

    def answer_to(self, request: str) -> str | None:
        """The newest answer to this request."""
        turns = [turn for turn in self.turns if turn.get("request") == request]
        return turns[-1]["answer"] if turns else None

    def announcement_of(self, request: str) -> Announced | None:
        """Returns nothing if the request has no announcement, or one that is used up or lapsed."""
        own: list[int] = []
        for index, record in enumerate(self.records):
            if record.get("announced") == request:
                own.append(index)
            elif record.get("request") == request:
                own.clear()
        if not own:
            is_overtaken = bool(self.turns) and self.turns[-1].get("request") != request
            return (
                Announced(is_stale=True) if is_overtaken and self._has_late_post(request) else None
            )
        newest, *later = self.records[own[-1] :]
        has_insertion = any(change["type"] == "insert" for change in _changes_in(later))
        is_stale = has_insertion or any(map(_is_turn, later))
        if is_stale and "atMs" in newest and _has_lapsed(newest["atMs"]):
            return None
        # Two tabs or two attempts announce the same name, and the POST can be that of the oldest.
        since_oldest = self.records[own[0] :]
        is_ambiguous = any(map(_is_turn, since_oldest))
        # A running answer has its changes in its own stream.
        is_known = not is_ambiguous and not any("running" in record for record in since_oldest)
        return Announced(
            first=newest.get("first"),
            running="running" in newest,
            is_stale=is_stale,
            is_ambiguous=is_ambiguous,
            missed=_changes_in(since_oldest) if is_known else None,
            redactions=newest.get("redactions", 0),
        )

    def count_redactions(self, answer_incarnation: str | None) -> int:
        """How often the chat's stream and that of its current answer have been redacted."""
        return revision_of(self.incarnation) + revision_of(answer_incarnation)

    async def append(self, record: Json) -> bool:
        """Returns false if the chat has a newer record, or no stream."""
        with ignoring("OFFSET_MISMATCH", *STREAM_ENDED):
            await self.stream._unordered.append(record, expect_offset=self.offset)
            return True
        return False

    def _has_late_post(self, request: str) -> bool:
        """Whether two tabs or attempts have announced this request, and a POST can still come."""
        unused: list[Json] = []
        for record in self.records:
            if record.get("request") == request:
                unused = unused[:-1]
            elif record.get("announced") == request:
                # A page that corrects its first message has sent no POST yet.
                unused = [other for other in unused if other.get("first") == record.get("first")]
                unused.append(record)
        return any(not _has_lapsed(record.get("atMs", 0)) for record in unused)


def _has_lapsed(announced_at_ms: int) -> bool:
    return now_ms() - announced_at_ms >= LATE_POST_MS


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def changes_after(answer: str | None, records: Sequence[Json]) -> list[Json]:
    """The changes that pages have made after the end of this answer, and before the next turn."""
    return _changes_in([record for record in records if record.get("answer") == answer])


def _changes_in(records: Sequence[Json]) -> list[Json]:
    return [change for record in records for change in record.get("changes", [])]


def _is_turn(record: Json) -> bool:
    return "announced" not in record and "changes" not in record

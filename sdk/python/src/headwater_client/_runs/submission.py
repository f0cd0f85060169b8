"""The request that queues a run."""

import hashlib
from typing import NamedTuple

from .._address import checked_text, shared_path
from .._answers.interrupted import THREAD_ATTR
from .._http import Request
from .._messages import FRAMES, join_frames, to_json
from .._stream import AsyncStream
from .format import SUBMITTED_KEY_PREFIX, new_key


def submitted_key(key: str | None) -> str:
    """The key of a run: a hash of the application's idempotency key, or else a random one."""
    if key is None:
        return SUBMITTED_KEY_PREFIX + new_key()[:15]
    if not checked_text("a key", key):
        raise ValueError("a key must not be empty")
    return SUBMITTED_KEY_PREFIX + hashlib.sha256(key.encode()).hexdigest()[:15]


class Submission(NamedTuple):
    key: str
    input: bytes
    run: AsyncStream
    queue: AsyncStream
    ttl_seconds: int
    thread_ttl_seconds: int

    async def store(self, thread: AsyncStream, *, is_first: bool) -> None:
        """Appends to all three streams or to none. The server refuses it if the run exists.

        `is_first` says that the thread had no run, so a concurrent `start` could still take it.
        """
        appends = [
            _element(self.run, True, self.ttl_seconds),
            _element(thread, is_first, self.thread_ttl_seconds),
            _element(self.queue, False, None),
        ]
        ticket = new_key()
        frames = [
            to_json({"appends": appends, "atomic": True}),
            to_json({"type": "queued", "ticket": ticket}),
            to_json({"run": self.key}),
            b'{"run":%b,"ticket":%b,"input":%b}' % (to_json(self.key), to_json(ticket), self.input),
        ]
        address = self.run._address
        headers = address.write_headers({"Content-Type": FRAMES})
        path = shared_path("append", address.bucket)
        await self.run._session.json(Request("POST", path, {}, headers, join_frames(frames)))


def _element(stream: AsyncStream, must_be_empty: bool, ttl: int | None) -> dict[str, object]:
    append = stream._new_append([None])
    append.expect_offset = "-1" if must_be_empty else None
    # A bucket's retention rule could discard a waiting input, or the first events of a run.
    create = {"retention_rule": "none", "attrs": {THREAD_ATTR: True}}
    return append.entry(None) | {"create": create | ({"ttl_seconds": ttl} if ttl else {})}

"""Takes submitted runs from their queues through a pool, and decides which of them to execute."""

from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple, NoReturn

from .._bucket import AsyncBucket
from .._errors import STREAM_ENDED, HeadwaterError, has_ended, ignoring
from .._pin import repeat_if_redacted
from .._results import Batch
from .._stream import AsyncStream
from .._subscriptions.common import Handler
from .._subscriptions.failure import RetryAfter
from .attempt import Attempt
from .format import KEY_SEPARATOR, QUEUE_PREFIX, RUN_PREFIX, is_key
from .worker import report

POOL = "hw-runs"
LEASE_MS = 30_000
# Discards finished inputs, and an unused queue. Without the pool, it would take waiting ones.
QUEUE_RULE = "max-age=1s, delete-after=30d, max-unacked-age=3650d"
MAX_CRASHES = 5
# A run with so many crashes may be their cause, so a worker executes only one such run at once.
SUSPECT_CRASHES = 2
SUSPECT_DELAY_SECONDS = 1


class _History(NamedTuple):
    """What the earlier workers of a run have stored."""

    ticket: str | None
    attempts: int
    crashes: int
    closed: bool
    incarnation: str | None


class QueueWorker:
    """One call of `work`."""

    def __init__(
        self,
        bucket: AsyncBucket,
        agent: Callable[[str, str, Any], object],
        on_error: Callable[[Exception, str], object],
    ) -> None:
        if not callable(agent):
            raise TypeError("work takes a function that yields events")
        self._bucket = bucket
        self._agent = agent
        self._on_error = on_error
        self._has_suspect = False

    async def work(self, handler: Handler, concurrency: int) -> NoReturn:
        """`handler` is `handle`, in the form that the client's pools take."""
        pool = self._bucket.subscription(POOL)
        create = partial(pool.create, pattern=f"{QUEUE_PREFIX}*", pool=True)
        try:
            await create(lease_ms=LEASE_MS)
        except HeadwaterError as error:
            if error.code != "SUBSCRIPTION_ALREADY_EXISTS":
                raise
            # An operator may have changed the lease.
            await create()
        await pool.work(handler, concurrency=concurrency, max_batch=1)

    async def handle(self, queue: str, batch: Batch) -> None:
        """Returns only if the run has ended or is gone, since the pool then acknowledges it."""
        thread_id = queue.removeprefix(QUEUE_PREFIX)
        for entry in batch.messages:
            if not (isinstance(entry, dict) and is_key(str(entry.get("run")))):
                raise ValueError(f"the stream {queue} has a message that is not of a run store")
            await self._execute(thread_id, entry, batch)
        if not batch.record:
            with ignoring(*STREAM_ENDED):
                leased = self._bucket.with_lease(batch.lease)
                await leased.stream(queue).set_retention_rule(QUEUE_RULE)

    async def _execute(self, thread_id: str, entry: dict[str, Any], batch: Batch) -> None:
        run_id = thread_id + KEY_SEPARATOR + entry["run"]
        run = self._bucket.stream(RUN_PREFIX + run_id)
        history, failure = None, None
        with ignoring(*STREAM_ENDED):
            history = await repeat_if_redacted(partial(_history_of, run))
        if not history or history.ticket != entry.get("ticket"):
            failure = await self._expiry(thread_id, batch)
        elif not history.closed:
            leased = self._bucket.with_lease(batch.lease).stream(RUN_PREFIX + run_id)
            agent = partial(self._agent, thread_id, run_id, entry.get("input"))
            leased = leased.with_incarnation(history.incarnation)
            failure = await self._continue(run, leased, history, agent)
        if failure:
            await report(run._session, lambda error: self._on_error(error, run_id), failure)

    async def _continue(
        self, run: AsyncStream, leased: AsyncStream, history: _History, agent: Callable[[], object]
    ) -> Exception | None:
        """Returns the error that has ended the run."""
        if history.crashes >= MAX_CRASHES:
            with ignoring("STREAM_CLOSED", *STREAM_ENDED):
                await leased._unordered.close({"type": "end", "reason": "interrupted"})
                return RuntimeError(f"the worker of the run has crashed {history.crashes} times")
            return None
        is_suspect = history.crashes >= SUSPECT_CRASHES
        if is_suspect and self._has_suspect:
            # A wait would hold a slot, and keep the run from the other workers.
            raise RetryAfter(SUSPECT_DELAY_SECONDS)
        self._has_suspect |= is_suspect
        try:
            return await Attempt(run, leased, history.attempts, agent).execute()
        finally:
            if is_suspect:
                self._has_suspect = False

    async def _expiry(self, thread_id: str, batch: Batch) -> Exception | None:
        """The error for a missing run, unless a deletion has taken its queue too."""
        queue = self._bucket.stream(QUEUE_PREFIX + thread_id)
        try:
            await queue.with_incarnation(batch.incarnation).attrs()
        except HeadwaterError as error:
            if has_ended(error):
                return None
            if not error._redacted_incarnation:
                raise
        detail = "the run has expired while it waited, so its input is dropped"
        return HeadwaterError(detail, 404, "STREAM_NOT_FOUND")


async def _history_of(run: AsyncStream) -> _History:
    ticket, counts = None, Counter[str]()
    async for batch in run.read():
        for message in batch.messages:
            match message:
                case {"type": "queued", "ticket": str(found)}:
                    ticket = found
                case {"type": "start" | "resumed" | "paused" as kind}:
                    counts[kind] += 1
    attempts = counts["start"] + counts["resumed"]
    return _History(ticket, attempts, attempts - counts["paused"], batch.closed, batch.incarnation)

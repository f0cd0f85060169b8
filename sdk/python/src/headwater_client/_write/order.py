"""A client stores a stream's appends, and its close, in the order of the calls.

The calls wait in a queue. The first one, the leader, sends a round for itself and for the calls
behind it, and retries it. When the leader has ended, the next call that has no result leads.
"""

import asyncio
import time
from collections import OrderedDict
from copy import copy

from .._errors import HeadwaterError
from .._http.retries import Retries, is_temporary
from .._http.short_wait import end_of_retries
from .._results import Appended
from .._scheduler import Signal
from .._session import Session
from .append import Append
from .round import Call, next_round, send_round
from .shared_appends import MAX_REQUEST_APPENDS, Outcome, SharedAppends, store

# The bucket, the name and the lease.
StreamKey = tuple[str, str, str]
# The token is there only if the client asks each caller for one.
QueueKey = tuple[StreamKey, str | None]


class OrderedAppends:
    def __init__(self, session: Session) -> None:
        self.session = session
        self.scheduler = session.scheduler
        self.shared = session.part(SharedAppends)
        # Only the queues that have a call.
        self.queues: dict[QueueKey, _Queue] = {}
        # Each is done when a stream's latest call, and all earlier ones, have entered their queues.
        self._admissions: dict[StreamKey, asyncio.Future[None]] = {}

    async def store(self, append: Append) -> Appended:
        """Stores an append after the earlier ones. It takes its place before it first waits."""
        session, address, call = self.session, append.address, Call(append)
        stream, token = (address.bucket, address.name, address.lease), None
        if session.credential_varies and not session.shares_appends:
            if session.credentials.is_per_request:
                token = await self._admit(stream)
            if not token and session.own_pool_size is not None:
                # The application's HTTP client may add each caller's credential.
                return await store(session, append)
        if not (queue := self.queues.get((stream, token))):
            queue = self.queues[stream, token] = _Queue(self, (stream, token))
        return await queue.run(call)

    async def _admit(self, stream: StreamKey) -> str:
        """Returns the caller's token. Token functions end in any order, so the calls take turns."""
        session, scheduler = self.session, self.scheduler
        earlier = self._admissions.get(stream)
        admission = self._admissions[stream] = scheduler.loop.create_future()

        def admit_next(_: object = None) -> None:
            admission.set_result(None)
            if self._admissions.get(stream) is admission:
                del self._admissions[stream]

        try:
            token = await session.retry(lambda: session.credentials.get(scheduler, session.timeout))
            if earlier and not earlier.done():
                earlier.add_done_callback((ended := Signal()).notify)
                # Nothing can interrupt the token function of a blocking caller.
                seconds = session.single.seconds + session.timeout
                if not await scheduler.until(ended, earlier.done, seconds):
                    earlier = None
            return token
        finally:
            if earlier and not earlier.done():
                earlier.add_done_callback(admit_next)
            else:
                admit_next()


class _Queue:
    """The calls of one stream, lease and token."""

    _leader: Call | None = None
    # The most calls in one round. It is halved each time a round is refused as a whole, so that the
    # call that causes the refusal ends up alone, and does not make the others fail.
    _max_calls = MAX_REQUEST_APPENDS
    # Whether another call has waited while the present leader was leading.
    _had_several_calls = False

    def __init__(self, owner: OrderedAppends, key: QueueKey) -> None:
        self._owner, self._key, self._token = owner, key, key[1]
        # The calls that have no result, in their order.
        self._calls: OrderedDict[Call, None] = OrderedDict()
        # The calls of the last round that can be retried, with their errors.
        self._failures: dict[Call, HeadwaterError] = {}

    async def run(self, call: Call) -> Appended:
        session = self._owner.session
        retries = Retries(session.single.seconds, since=call.called_at)
        call.append.retried_until = end_of_retries(retries)
        self._calls[call] = None
        try:
            if self._leader:
                self._had_several_calls, call.changed = True, Signal()
                await self._owner.scheduler.until(
                    call.changed, lambda: call.result or self._leader is call
                )
            else:
                self._leader = call
            if not call.result:
                await session.retry(lambda: self._lead(call), retries)
        except HeadwaterError as error:
            if error is self._failures.get(call) and not is_temporary(error):
                # The server has refused a new token too, and the whole round has used it.
                for other, failure in self._failures.items():
                    self._finish(other, failure)
            raise
        finally:
            self._calls.pop(call, None)
            call.end(self._owner.shared)
            if self._leader is call and self._had_several_calls:
                # The callers of a round tend to append again, and can then share the next one.
                self._owner.scheduler.loop.call_soon(self._hand_over)
            elif self._leader is call:
                self._hand_over()
        if isinstance(call.result, HeadwaterError):
            raise call.result
        assert call.result
        return call.result

    def _hand_over(self) -> None:
        self._leader = next(iter(self._calls), None)
        self._had_several_calls = len(self._calls) > 1
        if not self._leader:
            del self._owner.queues[self._key]
        elif self._leader.changed:
            self._leader.changed.notify()

    async def _lead(self, leader: Call) -> None:
        """One attempt of the leader. It raises a failure that may be retried."""
        has_led, leader.has_led = leader.has_led, True
        # If the call has failed in the previous leader's round, its retry is not due yet.
        if not has_led and leader in self._failures:
            raise self._failures[leader]
        while not leader.result:
            if self._failures and self._token is not None:
                await self._renew_token()
            calls = next_round(self._owner.shared, self._calls, self._max_calls)
            self._failures.clear()
            self._settle(calls, await send_round(self._owner.shared, calls, self._token))
            if leader in self._failures:
                raise self._failures[leader]

    async def _renew_token(self) -> None:
        # Callers without a token can be different users, of whom only the leader has signed in.
        if self._token or len(self._calls) == 1:
            session = self._owner.session
            self._token = await session.credentials.get(self._owner.scheduler, session.timeout)

    def _settle(self, calls: list[Call], outcomes: list[Outcome]) -> None:
        """A call without an outcome is sent again at once, in a smaller round."""
        is_overtaken = is_refused = False
        for call, outcome in zip(reversed(calls), reversed(outcomes), strict=True):
            if outcome is None:
                is_refused = True
            elif isinstance(outcome, Appended):
                is_overtaken = True
            # The server can refuse a key for now and store later calls. A retry would follow them.
            elif not is_overtaken and (is_temporary(outcome) or outcome._refused_token is not None):
                self._failures[call] = outcome if call is self._leader else _copy(outcome)
        for call, outcome in zip(calls, outcomes, strict=True):
            if outcome and call not in self._failures:
                self._finish(call, outcome)
        if is_refused:
            self._max_calls = (len(calls) + 1) // 2
        elif is_overtaken and self._max_calls < MAX_REQUEST_APPENDS:
            self._max_calls = min(2 * self._max_calls, MAX_REQUEST_APPENDS)
        if self._failures:
            self._end_overdue_calls(next(iter(self._failures.values())))

    def _end_overdue_calls(self, failure: HeadwaterError) -> None:
        """In an outage, a call does not wait beyond its own time for those before it."""
        if not is_temporary(failure) or failure.status == 429:
            return
        session = self._owner.session
        # A call without retries waits as long for its attempt as it would for a response.
        latest = time.monotonic() - (session.single.seconds or session.timeout)
        for call in [each for each in self._calls if each.called_at <= latest]:
            if call is not self._leader:
                self._finish(call, failure)

    def _finish(self, call: Call, result: Appended | HeadwaterError) -> None:
        self._calls.pop(call, None)
        if isinstance(result, HeadwaterError) and call is not self._leader:
            result = _copy(result)
        call.result = result
        if call.changed:
            call.changed.notify()


def _copy(error: HeadwaterError) -> HeadwaterError:
    """Each call raises an error of its own, which has its own traceback."""
    own = copy(error)
    own.__cause__ = error.__cause__
    return own

"""A round is the calls at the front of a stream's queue that go into one request.

If all of them are plain JSON appends, they are joined into one append. Otherwise each is an append
of its own, and the server processes these in their order.
"""

import time
from collections.abc import Iterable

from .._errors import HeadwaterError
from .._messages import is_json_type
from .._results import Appended
from .._scheduler import Signal
from .append import Append
from .joined import JoinedAppend
from .shared_appends import MAX_REQUEST_BYTES, Outcome, SharedAppends


class Call:
    """A call of `append` or `close`."""

    # From its first attempt on, a call stays in one append, whose producer stores it once.
    joined: JoinedAppend | None = None
    result: Appended | HeadwaterError | None = None
    # Tells a call that waits that it has its result, or that it leads.
    changed: Signal | None = None
    has_led = False

    def __init__(self, append: Append) -> None:
        self.append = append
        self.called_at = time.monotonic()
        self._has_key = append.producer is not None

    def can_join(self, first: "Call") -> bool:
        append = self.append
        is_plain = append.can_join and bool(append.messages) and is_json_type(append.content_type)
        has_producer = append.producer or self.joined
        return is_plain and not has_producer and append.content_type == first.append.content_type

    def can_share(self) -> bool:
        # A closed stream refuses even the retry of an append that it has stored.
        return not self.append.closes and self.append.fits_shared_request

    def leave_joined(self, shared: SharedAppends) -> None:
        if joined := self.joined:
            self.joined = None
            joined.calls -= 1
            if not joined.calls:
                shared.give_back_producer(joined.append)

    def end(self, shared: SharedAppends) -> None:
        self.leave_joined(shared)
        if not self._has_key:
            shared.give_back_producer(self.append)


def next_round(shared: SharedAppends, queue: Iterable[Call], max_calls: int) -> list[Call]:
    """Takes at least one call. A joined append is repeated whole, whatever `max_calls` is."""
    waiting = iter(queue)
    calls = [first := next(waiting)]
    size, can_join_all, can_share_all = 0, True, True
    for call in waiting:
        if first.joined:
            belongs = call.joined is first.joined
        else:
            if len(calls) == 1:
                size, can_join_all = first.append.size, first.can_join(first)
                can_share_all = first.can_share() and shared.is_open(first.append.address)
            size += call.append.size
            can_join_all = can_join_all and call.can_join(first)
            can_share_all = can_share_all and call.can_share()
            has_room = len(calls) < max_calls and size <= MAX_REQUEST_BYTES
            belongs = has_room and (can_join_all or can_share_all)
        if not belongs:
            break
        calls.append(call)
    return calls


async def send_round(shared: SharedAppends, calls: list[Call], token: str | None) -> list[Outcome]:
    """One attempt. Calls get no outcome if they were refused together, perhaps for one of them."""
    first = calls[0]
    if len(calls) > 1 and all(call.can_join(first) for call in calls):
        new = JoinedAppend(first.append, len(calls))
        for call in calls:
            call.joined = new
    joined = first.joined
    if len(calls) > 1 and not joined:
        return await shared.attempt_together([call.append for call in calls], token)
    try:
        if not joined:
            return [await shared.attempt(first.append, token)]
        parts = [call.append for call in calls]
        whole = await shared.attempt(joined.next_attempt(parts), token)
        return [*joined.results_of(parts, whole)]
    except HeadwaterError as error:
        if not (joined and len(calls) > 1 and joined.can_be_of_one_call(error)):
            return [error] * len(calls)
    for call in calls:
        call.leave_joined(shared)
    return [None] * len(calls)

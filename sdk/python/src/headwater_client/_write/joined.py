"""Concurrent appends to one JSON stream that have no condition, stored as one append."""

from collections.abc import Awaitable, Callable

from .._errors import HeadwaterError
from .._http.retries import is_temporary
from .._messages import is_json_type, size_of
from .._pin import Pin
from .._results import Appended
from .._session import Session
from .append import Append
from .tickets import Ticket

MAX_JOINED_BYTES = 256 << 10
# One message, or the size of all, can be the cause.
STATUSES_OF_CONTENT = (400, 413)


def groups_of(tickets: list[Ticket]) -> list[list[Ticket]]:
    """The tickets that can be joined are in one list, and each other one is in its own."""
    groups: list[list[Ticket]] = []
    # The last group of each stream, and its bytes.
    last: dict[object, tuple[list[Ticket], int]] = {}
    for ticket in tickets:
        append, stream = ticket.append, ticket.append.address.name
        # An append that has had an attempt has to keep its producer.
        if not append.can_join or append.producer or not is_json_type(append.content_type):
            groups.append([ticket])
            # Later appends must not overtake it.
            last.pop(stream, None)
            continue
        group, size = last.get(stream, ([], MAX_JOINED_BYTES))
        if size + ticket.size > MAX_JOINED_BYTES:
            groups.append(group := [])
            size = 0
        group.append(ticket)
        last[stream] = group, size + ticket.size
    return groups


class JoinedFailure(Exception):
    """A joined append has failed after its retries. Its parts may be stored, so they end too."""

    def __init__(self, error: BaseException) -> None:
        self.error = error


class JoinedAppend:
    """Has one producer for all its attempts, and so is never joined with further appends."""

    def __init__(self, tickets: list[Ticket]) -> None:
        first = tickets[0].append
        self.append = Append(first.address, first.content_type, [], Pin())
        self.tickets = tickets
        self._is_in_doubt = False
        self._leave_out_abandoned()

    async def store(
        self, session: Session, first: Ticket, attempt: Callable[[Ticket], Awaitable[Appended]]
    ) -> None:
        """Gives each ticket its result, unless each has to be sent alone.

        `first` is the ticket of the attempt that has begun.
        """
        unused = [first]

        async def next_attempt() -> Appended:
            if not unused:
                self._leave_out_abandoned()
            ticket = unused.pop() if unused else Ticket(self.append)
            try:
                return await attempt(ticket)
            except HeadwaterError as error:
                self._is_in_doubt |= not is_refusal(error)
                raise
            finally:
                self._is_in_doubt |= ticket.is_in_doubt

        try:
            self._share(await session.retry(next_attempt))
        except HeadwaterError as error:
            if not self._can_split(error):
                raise

    def _leave_out_abandoned(self) -> None:
        """If an earlier attempt is stored, the next one is a duplicate, whatever it contains."""
        self.tickets = [ticket for ticket in self.tickets if not ticket.is_done]
        self.append.messages = [each for ticket in self.tickets for each in ticket.append.messages]

    def _share(self, appended: Appended) -> None:
        """A duplicate has the end of the stream, and other servers' offsets do not count bytes."""
        first, after = self.append.first_record, self.append.next_record
        is_counted = first is not None and after == first + len(self.append.messages)
        if appended.duplicate or not (is_counted and appended.offset.isdecimal()):
            for ticket in self.tickets:
                ticket.appended = appended
            return
        end = int(appended.offset)
        for ticket in reversed(self.tickets):
            ticket.appended = Appended(f"{end:020}", False, appended.incarnation)
            end -= size_of(ticket.append.messages, True)

    def _can_split(self, error: HeadwaterError) -> bool:
        """Whether some appends may succeed alone, and no attempt can have stored them."""
        if error.code:
            # The server would have refused the earlier attempts too.
            return error.status in STATUSES_OF_CONTENT
        return not self._is_in_doubt and not is_temporary(error)


def is_refusal(error: HeadwaterError) -> bool:
    """Whether the request has certainly stored nothing."""
    return 400 <= (error.status or 0) < 500

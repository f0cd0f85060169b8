"""The plain JSON appends of several calls, stored as one append."""

from .._errors import HeadwaterError
from .._http.retries import is_temporary
from .._messages import size_of
from .._pin import Pin
from .._results import Appended
from .append import Append

# One message, or the size of all, can be the cause.
STATUSES_OF_CONTENT = (400, 413)


class JoinedAppend:
    """Has one producer for all its attempts, and so is never joined with further calls."""

    def __init__(self, first: Append, calls: int) -> None:
        self.append = Append(first.address, first.content_type, [], Pin())
        # The first call is the oldest.
        self.append.retried_until = first.retried_until
        # How many of its calls have not ended.
        self.calls = calls
        self._attempts = 0

    def next_attempt(self, parts: list[Append]) -> Append:
        """A retry leaves out the calls that have ended. The server stores only one attempt."""
        self._attempts += 1
        self.append.messages = [message for part in parts for message in part.messages]
        return self.append

    def results_of(self, parts: list[Append], whole: Appended) -> list[Appended]:
        """A duplicate has the end of the stream, and other servers' offsets do not count bytes."""
        first, after = self.append.first_record, self.append.next_record
        has_all = first is not None and after == first + len(self.append.messages)
        if whole.duplicate or not (has_all and whole.incarnation and whole.offset.isdecimal()):
            return [whole] * len(parts)
        results, end = [], int(whole.offset)
        for part in reversed(parts):
            results.append(Appended(f"{end:020}", False, whole.incarnation))
            end -= size_of(part.messages, True)
        return results[::-1]

    def can_be_of_one_call(self, error: HeadwaterError) -> bool:
        """Whether a message or the total size can have caused this refusal, and nothing is stored.

        The server would have refused earlier attempts too, but a proxy may have let one through.
        """
        if error.code:
            return error.status in STATUSES_OF_CONTENT
        is_refusal = 400 <= (error.status or 0) < 500 and not is_temporary(error)
        return is_refusal and self._attempts == 1

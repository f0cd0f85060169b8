"""Appends to streams of one bucket, of which the server stores all or none."""

from contextlib import ExitStack

from .._http.retries import Retries
from .._http.short_wait import end_of_retries
from .._results import Appended
from .._session import Session
from .append import Append, attempt_atomically
from .shared_appends import store


async def store_atomically(
    session: Session, appends: list[Append], retries: Retries
) -> list[Appended]:
    """Stores the appends once. Only the first one may come with a producer, which is a key.

    The others then get none: a server can store an append with a new producer beside a repeated
    one. Without a key, each append gets a temporary producer, so that the retry of a stored request
    repeats all of them, and succeeds.
    """
    if len(appends) == 1:
        return [await store(session, appends[0], retries)]
    for append in appends:
        append.retried_until = end_of_retries(retries)
    pool = session.state.producers
    with ExitStack() as taken:
        if not appends[0].producer:
            for append in appends:
                append.producer = pool.take(append.address)
                taken.callback(pool.give_back, append.address, append.producer)
        results = await session.retry(lambda: attempt_atomically(session, appends), retries)
    return [append.shared_result(result) for append, result in zip(appends, results, strict=True)]

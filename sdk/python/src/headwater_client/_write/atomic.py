"""Appends to streams of one bucket, of which the server stores all or none."""

from contextlib import ExitStack
from typing import Any

from .._address import shared_path
from .._http import Request
from .._http.retries import Retries
from .._messages import FRAMES, join_frames, to_json
from .._results import Appended
from .._session import Session
from .append import Append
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
    pool = session.state.producers
    with ExitStack() as taken:
        if not appends[0].producer:
            for append in appends:
                append.producer = pool.take(append.address)
                taken.callback(pool.give_back, append.address, append.producer)
        results = await session.retry(lambda: _attempt(session, appends), retries)
    return [append.shared_result(result) for append, result in zip(appends, results, strict=True)]


async def _attempt(session: Session, appends: list[Append]) -> Any:
    path = shared_path("append", appends[0].address.bucket)
    # The age of a retry must include the waits for the token and for a slot.
    token = await session.credentials.get(session.scheduler, session.timeout)
    async with session.slot_for(Request("POST", path), token):
        entries = [append.entry(append.producer) for append in appends]
        messages = [message for append in appends for message in append.messages]
        body = join_frames([to_json({"appends": entries, "atomic": True}), *messages])
        own_token = token if session.credentials.is_per_request else None
        request = Request("POST", path, {}, {"Content-Type": FRAMES}, body, token=own_token)
        return (await session.send(request)).json()["results"]

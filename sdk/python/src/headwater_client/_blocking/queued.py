"""Queues the writes of code that cannot wait for them.

The garbage collector runs finalizers in any thread, also in those that the write would wait for.
"""

import asyncio
from collections.abc import Coroutine
from typing import Any

from .._errors import ClientClosed, log
from .._session import Session
from .._write.outbox import MAX_MESSAGES_WITHOUT_WAIT
from .callers import empty_context, working_for
from .calls import refuse
from .threads import has_stopped, is_on_loop, threads


def cannot_wait(session: Session) -> bool:
    """Whether the requests of the session need the present thread."""
    return not has_stopped() and (is_on_loop() or working_for.get() is session.runtime)


def queue(session: Session, write: Coroutine[Any, Any, object], what: str) -> None:
    """Starts a write after the earlier calls, and logs its failure.

    The end of the program waits for it, and so does that of the client, as for a writer.
    """
    owner = threads()
    if len(owner.queued) >= MAX_MESSAGES_WITHOUT_WAIT:
        write.close()
        refuse(f"{MAX_MESSAGES_WITHOUT_WAIT} writes are queued already")

    def start() -> None:
        try:
            task = session.scheduler.spawn(write)
        except ClientClosed as error:
            write.close()
            end(error)
        else:
            session.scheduler.finish_before_close(task)
            task.add_done_callback(lambda _: end(_error_of(task)))

    def end(error: BaseException | None) -> None:
        if error:
            log.error("%s was queued, and may be missing: %s", what, error)
        owner.queued.discard(write)
        owner.exit_guard.remove(write)

    owner.queued.add(write)
    owner.exit_guard.add(write)
    # The present context belongs to the interrupted call, and can have another user's token.
    owner.loop.call_soon_threadsafe(start, context=empty_context())


def _error_of(task: asyncio.Task[object]) -> BaseException | None:
    return ClientClosed() if task.cancelled() else task.exception()

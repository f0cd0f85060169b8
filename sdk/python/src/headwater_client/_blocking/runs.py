"""The blocking operations on the runs of agents."""

from collections.abc import Callable, Generator, Iterable
from typing import Any, Literal, NoReturn

from .._messages import JSON, encode
from .._results import Link
from .._runs.format import EndReason, RunEnd, RunEvent, RunResumed
from .._runs.queue_worker import QueueWorker
from .._runs.run import AsyncRun
from .._runs.store import DAY_SECONDS, AsyncRunStore
from .bucket import Bucket
from .calls import iterate, run


class Run:
    """One turn of an agent, from a `RunStore`. `AsyncRun` describes the methods in full.

    Attributes:
        id: Identifies the run in its bucket: see `RunStore.get`.
    """

    def __init__(self, wrapped: AsyncRun) -> None:
        """@private"""
        self.id = wrapped.id
        self._run = wrapped

    def follow(self) -> Generator[RunEvent | RunResumed | RunEnd, None, None]:
        """Yields all events from the first one on, waits for new ones, and then yields the end."""
        return iterate(self._run.follow())

    def wait(self) -> EndReason:
        """Waits until the run has ended, and returns why."""
        return run(self._run.wait())

    def status(self) -> EndReason | Literal["queued", "open"]:
        """Returns why the run has ended, `queued` if no worker has begun it, or else `open`."""
        return run(self._run.status())

    def stop(self) -> None:
        """Ends the run if it is queued or open."""
        run(self._run.stop())

    def link(self, expires_in_seconds: int = 900) -> Link:
        """Has the server sign a link. A client with the link's `token` can read only this run."""
        return run(self._run.link(expires_in_seconds))


class RunStore:
    """The runs of agents in a bucket. It has the methods of `AsyncRunStore`, except `start`.

    ```python
    from headwater_client import RunStore

    run = RunStore(bucket).submit("support-8", "Where is it?", key="message-1")
    print(run.status())  # queued
    ```

    `AsyncRunStore` describes the arguments.
    """

    def __init__(
        self,
        bucket: Bucket,
        *,
        ttl_seconds: int = DAY_SECONDS,
        on_error: Callable[[Exception, str], object] | None = None,
    ) -> None:
        if not isinstance(bucket, Bucket):
            raise TypeError("a RunStore needs a bucket of a Headwater")
        self._store = AsyncRunStore(bucket._bucket, ttl_seconds=ttl_seconds, on_error=on_error)

    def submit(self, thread_id: str, input: object, *, key: str | None = None) -> Run:
        """Queues a run for `work`, and returns when its input is stored.

        `AsyncRunStore.submit` describes the arguments and errors.
        """
        return Run(run(self._store._submit(thread_id, encode([input], JSON)[0], key)))

    def work(
        self, agent: Callable[[str, str, Any], Iterable[object]], *, concurrency: int = 1
    ) -> NoReturn:
        """Executes the submitted runs of the bucket, until a `Cancellation` ends the call.

        The agent's generator runs in another thread, which cannot be interrupted. So after a stop
        of its run or of this worker, it goes on until it yields its next event.

        `AsyncRunStore.work` describes the arguments.
        """
        worker = QueueWorker(self._store._bucket, agent, self._store._on_error)
        run(worker.work(lambda queue, batch: run(worker.handle(queue, batch)), concurrency))

    def newest(self, thread_id: str) -> Run | None:
        """Finds the thread's newest run. Returns None if it has none, or if that has expired."""
        found = run(self._store.newest(thread_id))
        return Run(found) if found else None

    def get(self, run_id: str) -> Run:
        """A handle of the run in the stream `run-ID`. Sends no request."""
        return Run(self._store.get(run_id))

    def stop(self, thread_id: str) -> None:
        """Stops the thread's open run, and all its queued ones."""
        run(self._store.stop(thread_id))

    def delete(self, thread_id: str) -> None:
        """Deletes the thread, its queue and its runs, which cancels them. Repeat a failed call."""
        run(self._store.delete(thread_id))

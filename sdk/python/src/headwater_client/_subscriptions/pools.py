"""The pools that have one name, in all buckets."""

from typing import NoReturn

from .._address import segment
from .._session import Session
from .common import DEFAULT_MAX_BATCH, ErrorHandler, Handler, Processing, default_name


class AsyncPools:
    """The pools that have one name, from `AsyncHeadwater.pools`. Each bucket has its own."""

    def __init__(self, session: Session, name: str) -> None:
        """@private"""
        self._session = session
        self._name = name
        self._path = f"/-/pools/{segment(name)}"

    async def work(
        self,
        handler: Handler,
        *,
        on_error: ErrorHandler | None = None,
        name: str | None = None,
        concurrency: int = 1,
        max_batch: int = DEFAULT_MAX_BATCH,
    ) -> NoReturn:
        """Like `AsyncSubscription.work`, for the pools of all buckets, which take turns.

        `Pools.work` describes the differences.
        """
        # A program starts faster without the modules that it does not use.
        from .pools_worker import PoolsWorker

        processing = Processing(handler, on_error, concurrency, max_batch)
        name = name or default_name()
        await PoolsWorker(self._session, self._name, self._path, name, processing).run()

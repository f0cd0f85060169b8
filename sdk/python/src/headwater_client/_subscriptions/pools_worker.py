"""Claims from the pools of one name in all buckets, in each cluster that splits have made."""

import asyncio
import math
from collections import defaultdict, deque
from functools import partial
from typing import Any

from .._errors import ClientClosed, HeadwaterError
from .._http.retries import FIRST_DELAY_SECONDS, LIVE, ONCE_IN_BACKGROUND, backoff, is_temporary
from .._scheduler import Signal
from .._session import Session
from .common import Processing, subscription_path
from .failure import report
from .pool_turn import Pool
from .pool_worker import SlotWorker


class PoolsWorker(SlotWorker):
    """Its acks claim nothing, so that the buckets take turns."""

    def __init__(
        self, session: Session, pool_name: str, path: str, name: str, processing: Processing
    ) -> None:
        super().__init__(session, path, name, processing)
        self._pool_name = pool_name
        self._neighbors: defaultdict[str, set[str]] = defaultdict(set)
        # The loop of each cluster. That of `None` runs until a response names a cluster.
        self._loops: dict[str | None, asyncio.Task[None]] = {}
        # The clusters that have a ready stream, in the order in which they get free slots.
        self._in_line: deque[str | None] = deque()
        self._refusing: set[str] = set()
        self._has_claimed = Signal()

    async def _claim_until_stopped(self) -> None:
        try:
            self._start(None)
            await self._scheduler.until(
                self._has_claimed, lambda: self._is_stopping and not self._claimed_at
            )
        finally:
            for loop in self._loops.values():
                loop.cancel()

    def _stop(self) -> None:
        super()._stop()
        self._has_claimed.notify()

    def _start(self, cluster: str | None) -> None:
        self._loops[cluster] = loop = self._scheduler.spawn(
            self._serve(cluster) if cluster else self._serve_unsplit()
        )
        loop.add_done_callback(self._on_loop_end)

    def _on_loop_end(self, loop: asyncio.Task[None]) -> None:
        if not loop.cancelled() and (error := loop.exception()):
            self._fail(error)
        self._has_claimed.notify()

    async def _serve_unsplit(self) -> None:
        while not (self._neighbors or self._is_stopping):
            await self._session.retry(partial(self._claim, None, True), LIVE)

    async def _serve(self, cluster: str) -> None:
        delays, is_ready, has_failed = backoff(), False, False
        while not self._is_stopping:
            try:
                attempt = partial(self._claim, cluster, is_ready)
                is_ready = await self._session.retry(attempt, ONCE_IN_BACKGROUND)
            except ClientClosed:
                raise
            except HeadwaterError as error:
                self._refusing.discard(cluster)
                if error.status in (401, 403):
                    self._refusing.add(cluster)
                if len(self._refusing) == len(self._neighbors):
                    raise
                # Each failover ends a waiting claim once.
                if has_failed or not is_temporary(error):
                    await report(self._session, self._processing, cluster, None, error)
                is_ready, has_failed = False, True
                await self._scheduler.sleep(max(next(delays), error.retry_after))
            else:
                self._refusing.discard(cluster)
                delays, has_failed = backoff(), False

    async def _claim(self, cluster: str | None, takes_slots: bool) -> bool:
        """One attempt. Returns whether a stream is ready.

        Among several clusters, a claim either takes slots or waits, so that a cluster without work
        holds none.
        """
        limit = await self._reserve(cluster) if takes_slots else 0
        waits, began_at = not (cluster and takes_slots), self._scheduler.loop.time()
        try:
            if self._is_stopping:
                return False
            answer = await self._send_claim(limit, self._route_to(cluster), waits)
            self._receive_all(answer)
        finally:
            self._reserved -= limit
            self._has_room.notify()
            self._has_claimed.notify()
        for neighbor in answer["neighbors"]:
            self._connect(answer["cluster"], neighbor)
        if waits and not (answer["wakes"] or answer["ready"]):
            # A server that drains responds at once.
            await self._scheduler.sleep(
                began_at + FIRST_DELAY_SECONDS - self._scheduler.loop.time()
            )
        return bool(answer["ready"])

    async def _reserve(self, cluster: str | None) -> int:
        """No cluster gets more than its share of all slots, since its response may never come."""
        line = self._in_line
        line.append(cluster)
        try:
            await self._scheduler.until(
                self._has_room, lambda: (line[0] == cluster and self._room()) or self._is_stopping
            )
            share = min(self._room() / len(line), self._slots / max(len(self._neighbors), 1))
            self._reserved += math.ceil(share)
            return math.ceil(share)
        finally:
            line.remove(cluster)
            self._has_room.notify()

    def _receive_all(self, answer: dict[str, Any]) -> None:
        by_bucket = defaultdict(list)
        for wake in answer["wakes"]:
            by_bucket[wake["bucket_id"]].append(wake)
        in_use = {turn.pool.bucket: turn.pool for turn in self._turns}
        for bucket, wakes in by_bucket.items():
            pool = in_use.get(bucket) or self._open(bucket)
            self._receive(pool, wakes, answer["streams"].get(bucket, []), len(wakes))

    def _open(self, bucket: str) -> Pool:
        pool = self._new_pool(bucket, subscription_path(bucket, self._pool_name), None)
        return pool._replace(prefix=f"{bucket}/")

    def _connect(self, one: str, other: str) -> None:
        for cluster, neighbor in (one, other), (other, one):
            self._neighbors[cluster].add(neighbor)
            if cluster not in self._loops:
                self._start(cluster)

    def _route_to(self, cluster: str | None) -> dict[str, str]:
        """The query with that cluster, and then all others by their distance from it."""
        route = [cluster] if cluster else []
        # The loop also visits what it adds.
        for each in route:
            route.extend(self._neighbors[each].difference(route))
        return {"cluster": ",".join(route)} if route else {}

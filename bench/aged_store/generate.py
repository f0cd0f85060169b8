"""Writes a year of use into a data directory, through a server whose clock libfaketime sets back.

The server runs once in each period, so TTLs end, keys age and purges become due in between. Every
other run ends with a crash.
"""

import json
import os
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import closing
from itertools import chain, islice
from pathlib import Path

from tests.support import faketime
from tests.support.server import Server

from .client import Client, in_parallel, wait_until
from .plan import (
    BLOCKS_A_LONG_STREAM,
    EDITS_A_SNAPSHOT,
    LARGE_BUCKET,
    PERIODS,
    SMALL_BUCKET,
    Plan,
    Stream,
)

DAYS_A_PERIOD = 15
TTL_DAYS = {"expired": 1, "session": 400}
#: This many streams are written side by side, and a request has one append for each.
WRITERS = 1000
#: A subscription is created in each period with a multiple of this number. No worker claims it.
PERIODS_A_SUBSCRIPTION = 4


def generate(plan: Plan, directory: Path, *flags: str) -> None:
    for period in range(PERIODS):
        server = Server(str(directory), "--shutdown-delay=0s", *flags, environment=clock_of(period))
        try:
            with closing(Client(server.port)) as client:
                _write_period(client, plan, period)
            if period % 2:
                server.stop()
        finally:
            server.kill()
            faketime.clean_up(server.pid)


def clock_of(period: int) -> dict[str, str]:
    """The last period is some days ago, so that no purge is due at the next start."""
    return {
        **faketime.preload(),
        "FAKETIME": f"-{(PERIODS - 1 - period) * DAYS_A_PERIOD + 2}d",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        # With the uptime of Linux, the server would know that no time has passed between its runs.
        "HEADWATER_TEST_PORTABLE": "1",
        "HEADWATER_CONFIG": os.devnull,
    }


def _write_period(client: Client, plan: Plan, period: int) -> None:
    if period == 0:
        client.call("PUT", f"/{SMALL_BUCKET}")
        client.call("PUT", f"/{LARGE_BUCKET}/wakes", b"[]")
    blocks = plan.blocks_of(period)
    long_blocks = range(0, blocks[0], BLOCKS_A_LONG_STREAM)
    documents = [*plan.of_kind("doc", blocks), *(Stream(plan, it, "doc", 0) for it in long_blocks)]
    others = (plan.of_kind(kind, blocks) for kind in ("chat", "events", "deleted", *TTL_DAYS))
    streams = sorted(chain(documents, *others), key=lambda it: it.block)
    for bucket in (LARGE_BUCKET, SMALL_BUCKET):
        writers = (_appends(it, period) for it in streams if plan.bucket_of(it.block) == bucket)
        appends = _side_by_side(writers)
        while request := list(islice(appends, WRITERS)):
            client.append(bucket, request)
    in_parallel(lambda document: _publish(client, document, period), documents)
    in_parallel(lambda fork: _fork(client, fork), plan.of_kind("fork", blocks))
    if period % PERIODS_A_SUBSCRIPTION == 0:
        _subscribe(client, period)
    if period == PERIODS - 1:
        wait_until("the purge that was due", lambda: _is_purged(client))
    deleted = plan.blocks_of(period - 1) + (blocks if period == PERIODS - 1 else [])
    in_parallel(lambda it: client.call("DELETE", it.path), plan.of_kind("deleted", deleted))


def _side_by_side(writers: Iterable[Iterator[str]]) -> Iterator[str]:
    """One append of each running writer in turn. A new writer replaces one that has ended."""
    waiting = iter(writers)
    running = deque(islice(waiting, WRITERS))
    while running:
        writer = running.popleft()
        if append := next(writer, None):
            yield append
            running.append(writer)
        else:
            running.extend(islice(waiting, 1))


def _appends(stream: Stream, period: int) -> Iterator[str]:
    """What a stream gets in a period, one message at a time."""
    name = stream.name
    messages = stream.messages()
    numbers = range(len(messages))
    if stream.kind == "doc":
        end = EDITS_A_SNAPSHOT * _version(stream, period) + 1
        numbers = range(0 if _version(stream, period) == 1 else end - EDITS_A_SNAPSHOT, end)
    for at in numbers:
        if stream.kind == "events":
            options = f',"producer":{{"id":"event-{at}","epoch":0,"seq":0}}'
        else:
            options = f',"producer":{{"id":"hw-tmp-{name}","epoch":0,"seq":{at}}}'
        if at == 0:
            options += f',"create":{_settings(stream)}'
        if at == len(messages) - 1 and stream.kind == "chat":
            options += ',"close":true'
        yield f'{{"stream":"{name}","messages":[{messages[at]}]{options}}}'


def _settings(stream: Stream) -> str:
    if stream.kind in TTL_DAYS:
        return f'{{"ttl_seconds":{TTL_DAYS[stream.kind] * 86_400}}}'
    return f'{{"attrs":{{"user":"user-{stream.block}","title":"{stream.name}"}}}}'


def _version(document: Stream, period: int) -> int:
    return period - document.plan.period_of(document.block) + 1


def _publish(client: Client, document: Stream, period: int) -> None:
    """On `/ds`, a snapshot also discards the edits before it."""
    version = _version(document, period)
    path = f"{'/ds' if version > 1 else ''}{document.path}/snapshot"
    client.call("PUT", f"{path}?record={EDITS_A_SNAPSHOT * version}", document.snapshot(version))


def _fork(client: Client, fork: Stream) -> None:
    client.call("PUT", fork.path, Stream_Forked_From=fork.source.path)


def _subscribe(client: Client, period: int) -> None:
    body = json.dumps({"type": "pull-wake", "pattern": "events-*", "wake_stream": "wakes"})
    client.call("PUT", f"/-/subscriptions/{LARGE_BUCKET}/period-{period}", body.encode())


def _is_purged(client: Client) -> bool:
    status = client.get_json("/-/purge")
    is_due = (status["oldest_deletion_age_ms"] or 0) > status["deadline_ms"] // 2
    return status["phase"] is None and not is_due

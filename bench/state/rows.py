"""Each measurement prints a table with a column for each side. The sides take turns."""

import json
import secrets
import subprocess
from argparse import Namespace
from collections.abc import Iterable
from contextlib import AbstractContextManager, closing
from statistics import median

from bench.object_store.node import Node, serve
from bench.object_store.store import Store
from bench.object_store.table import heading, row
from tests.support.measurements import Metrics
from tests.support.relay import Relay

from .sides import HERE, Side, deposit, start

#: Of each account in a rebuild, and after a command.
EVENTS = 5
WAYS = {"new": "a new handle each", "kept": "kept handles"}
#: A small rebuild takes a fraction of a second, so each round has several.
REBUILDS_A_ROUND = 3
#: About as many as lie between two snapshots.
LONG_STREAM_COMMANDS = 200
#: A process is slow to start, so only one command in so many gets a new one.
NEW_PROCESS_INTERVAL = 20
#: With copies, a large state gets fewer updates: so many entries in all.
COPIED_ENTRIES = 500_000
#: How many commands run at a time in the row `extras`. The other rows have 16.
SUMMARY_WRITERS = 20
CONCURRENCIES = (1, 16)
ROOT_KEY = {"HEADWATER_ROOT_KEY": secrets.token_hex(32)}
STORE_GETS = 'store_requests_total{operation="get"}'


def commands(options: Namespace) -> None:
    def rate(side: Side, way: str) -> float:
        streams: int = options.streams
        bucket = side.accounts(streams, EVENTS - 1)
        return streams / side.seconds("commands", bucket, streams=streams, events=EVENTS, way=way)

    heading(f"commands a second on {options.streams:,} streams", *options.sides)
    rates: dict[str, list[list[float]]] = {way: [] for way in WAYS}
    with _server() as node, start(options.sides, node) as sides:
        for _ in range(options.rounds):
            # Emmett has one way: its command handler.
            rival = {side: rate(side, "") for side in sides if side.name == "emmett"}
            for way in WAYS:
                rates[way].append([rival.get(side) or rate(side, way) for side in sides])
    for way, title in WAYS.items():
        _medians(title, rates[way])


def rebuild(options: Namespace) -> None:
    heading(f"events a second in a rebuild of {options.streams:,} streams", *options.sides)
    with _server() as node, start(options.sides, node) as sides:
        buckets = {side: side.accounts(options.streams, EVENTS) for side in sides}

        def rates() -> Iterable[list[float]]:
            for _ in range(options.rounds * REBUILDS_A_ROUND):
                yield [_rebuild_rate(side, buckets[side], options.streams) for side in sides]

        _medians("defaults", rates())
        for side in sides:
            if side.name == "emmett":
                side.seconds("index", buckets[side])
                _medians("with an index in PostgreSQL", rates())
    for streams in options.large:
        heading(f"rebuild of {streams:,} streams", *_packages(options))
        with _server() as node, start(_packages(options), node) as sides:
            deposit(node, "demo", streams, EVENTS)
            rounds = range(options.rounds)
            _medians(
                "events a second",
                [[_rebuild_rate(side, "demo", streams) for side in sides] for _ in rounds],
            )
            _medians("peak MiB of the client", [[side.peak_mebibytes() for side in sides]])


def extras(options: Namespace) -> None:
    """The rates with a summary and with times, as shares of the rates without them."""
    streams: int = options.streams

    def with_attrs(side: Side) -> float:
        job = {"streams": streams, "events": EVENTS, "writers": SUMMARY_WRITERS}
        plain, extra = (
            side.seconds("commands", side.accounts(streams, EVENTS - 1), way=way, **job)
            for way in ("kept", "attrs")
        )
        return plain / extra

    def with_times(side: Side) -> float:
        bucket, events = side.accounts(streams, EVENTS), streams * EVENTS
        plain, extra = (
            side.seconds("rebuild", bucket, events=events, times=times) for times in (False, True)
        )
        return plain / extra

    heading(f"share of the plain rate on {streams:,} streams", *_packages(options))
    with _server() as node, start(_packages(options), node) as sides:
        for title, share in {"commands, attrs": with_attrs, "rebuild, times": with_times}.items():
            # The first round lets the runtime compile the code.
            _, *rounds = (list(map(share, sides)) for _ in range(options.rounds + 1))
            row(title, *(f"{median(shares):.2f}" for shares in zip(*rounds, strict=True)))


def store(options: Namespace) -> None:
    """Each rebuild has a new server with an empty data directory."""
    bucket = Store(options.latency_ms / 1000)
    relay = bucket.relay()

    def server(url: str) -> AbstractContextManager[Node]:
        return serve(relay, "--auth", "--durable-in", url, **ROOT_KEY)

    def measure(name: str, url: str, streams: int) -> tuple[float, float]:
        with server(url) as node, start([name], node) as (side,):
            node.await_ready()
            before = node.metric(STORE_GETS)
            rate = _rebuild_rate(side, "demo", streams)
            gets = node.metric(STORE_GETS) - before
            node.stop()
        return rate, gets

    for streams in options.large:
        url = bucket.fresh_url()
        with server(url) as node:
            node.await_ready()
            # So the events of an account are far apart in the log.
            for _ in range(EVENTS):
                deposit(node, "demo", streams, 1)
            node.stop()
        heading(f"rebuild of {streams:,} streams from the store", *_packages(options))
        rounds = [
            [measure(name, url, streams) for name in _packages(options)]
            for _ in range(options.rounds)
        ]
        _medians("events a second", ([rate for rate, _ in each] for each in rounds))
        _medians("GETs", ([gets for _, gets in each] for each in rounds))


def long_stream(options: Namespace) -> None:
    count = min(LONG_STREAM_COMMANDS, options.streams)

    def measure(side: Side, in_new_process: bool) -> list[float]:
        short = side.accounts(count, EVENTS - 1)
        long = side.accounts(1, options.events)
        pairs = []
        # The first command on the long stream publishes its snapshot.
        for number in range(count):
            is_sample = (count - 1 - number) % NEW_PROCESS_INTERVAL == 0
            seconds = side.seconds_in_new_process if in_new_process and is_sample else side.seconds
            pair = (
                seconds("command", short, account=number, events=EVENTS),
                seconds("command", long, account=0, events=options.events + number + 1),
            )
            if is_sample or not in_new_process:
                pairs.append(pair)
        return [1000 * median(times) for times in zip(*pairs, strict=True)]

    with _server() as node, start(_packages(options), node) as sides:
        for title, in_new_process in {"a new handle": False, "a new process": True}.items():
            times = [measure(side, in_new_process) for side in sides]
            heading(f"ms of the first command of {title}", *_packages(options))
            row(f"{EVENTS - 1} events", *(f"{short:.2f}" for short, _ in times))
            row(f"{options.events:,} events, with snapshots", *(f"{it:.2f}" for _, it in times))


def concurrent(options: Namespace) -> None:
    def requests(side: Side, way: str) -> float:
        bucket = side.accounts(1, 1)
        before = _total(side.node, "http_requests_total")
        side.seconds("concurrent", bucket, updates=options.updates, way=way)
        # One is the first request for the metrics.
        return _total(side.node, "http_requests_total") - before - 1

    heading(f"requests of {options.updates} concurrent updates", *_packages(options))
    with _server() as node, start(_packages(options), node) as sides:
        _medians("one handle", [[requests(side, "kept") for side in sides]])


def large_state(options: Namespace) -> None:
    """The fold takes constant time, and the handle publishes no snapshots."""

    def milliseconds(side: Side, way: str, immutable: bool, entries: int) -> float:
        updates: int = options.state_updates
        if not immutable:
            updates = min(updates, max(1, COPIED_ENTRIES // entries))
        job = {"way": way, "immutable": immutable, "entries": entries, "updates": updates}
        seconds = median(side.seconds("large", "demo", **job) for _ in range(options.rounds))
        return 1000 * seconds / updates

    with _server() as node, start(_packages(options), node) as sides:
        for side in sides:
            heading(f"{side.name}: processor ms by entries", *(f"{n:,}" for n in options.entries))
            for way in ("update", "follow"):
                # Lets the runtime compile the code.
                milliseconds(side, way, True, 1)
                for title, immutable in {"immutable": True, "with copies": False}.items():
                    times = (milliseconds(side, way, immutable, n) for n in options.entries)
                    row(f"{way}, {title}", *(f"{time:,.1f}" for time in times))


def live_lag(options: Namespace) -> None:
    if "typescript" not in options.sides:
        return
    heading("ms of a live projection's lag, at 30 orders a second and 40 ms", "typescript")
    with _server() as node:
        arguments = [node.url, *ROOT_KEY.values(), str(options.seconds)]
        lags = json.loads(subprocess.check_output(["node", f"{HERE}/live-lag.mjs", *arguments]))
    for name, milliseconds in lags.items():
        row(name, f"{milliseconds:,.0f}")


def workers(options: Namespace) -> None:
    """Each stream has one new event, and the handler takes no time."""
    streams: int = options.pending

    def rate(side: Side, concurrency: int) -> float:
        bucket = side.accounts(streams, 1)
        side.node.call("PUT", f"/{bucket}/wakes", b"", "application/json")
        body = json.dumps({"type": "pull-wake", "pattern": "account-*", "wake_stream": "wakes"})
        side.node.call("PUT", f"/-/subscriptions/{bucket}/jobs", body.encode(), "application/json")
        deposit(side.node, bucket, streams, 1)
        return streams / side.seconds("work", bucket, streams=streams, concurrency=concurrency)

    title = f"streams a second of a worker, at a round trip of {options.latency_ms:g} ms"
    heading(title, *_packages(options))
    with (
        _server() as node,
        closing(Relay(f"127.0.0.1:{node.port}", options.latency_ms / 1000)) as relay,
        start(_packages(options), node, f"http://{relay.host}") as sides,
    ):
        medians = []
        for concurrency in CONCURRENCIES:
            rates = [[rate(side, concurrency) for side in sides] for _ in range(options.rounds)]
            _medians(f"concurrency {concurrency}", rates)
            medians.append(list(map(median, zip(*rates, strict=True))))
    row("ratio", *(f"{many / one:.1f}" for one, many in zip(*medians, strict=True)))


def _server() -> AbstractContextManager[Node]:
    return Node.temporary("--auth", environment=ROOT_KEY)


def _packages(options: Namespace) -> list[str]:
    return [name for name in options.sides if name != "emmett"]


def _rebuild_rate(side: Side, bucket: str, streams: int) -> float:
    return streams * EVENTS / side.seconds("rebuild", bucket, events=streams * EVENTS)


def _medians(title: str, rounds: Iterable[list[float]]) -> None:
    row(title, *(f"{median(figures):,.0f}" for figures in zip(*rounds, strict=True)))


def _total(node: Node, metric: str) -> float:
    return Metrics(node.call("GET", "/-/metrics")[1]).total(f"headwater_{metric}")

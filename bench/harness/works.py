"""What is measured, and on which servers."""

from dataclasses import dataclass, replace

STORES = ("headwater", "ds-rust", "node")
DURABLE = (*STORES, "ceiling-fsync")
EVERY = (*DURABLE, "ceiling-cores", "ceiling")
OURS = ("headwater",)
#: The columns of the comparison.
COMPARED = (*STORES, "redis")
VERSIONS = (*OURS, "headwater-before")


@dataclass(frozen=True)
class Work:
    """One call of `headwater bench`, and the figures that its table shows.

    The first figure is the one whose ratios the table shows.
    """

    name: str
    title: str
    arguments: tuple
    figures: tuple
    servers: tuple
    takes_seconds: bool = True
    takes_warm_up: bool = False
    #: Then the server is stopped and started again on what it has: see `restarts.py`.
    restarts: bool = False
    #: Whether the streams are in a bucket, and not below `/v1/stream`.
    in_bucket: bool = False


CPU = "server_cpu_us_per_op"
APPEND_FIGURES = ("appends_per_s", "p50_ms", "p99_ms", CPU, "server_rss_mb", "failed")
CPU_FIGURES = (CPU, *(figure for figure in APPEND_FIGURES if figure != CPU))
DELIVERY_FIGURES = (
    *("p99_ms", "p50_ms", "max_ms", "deliveries"),
    *(CPU, "server_rss_mb", "lost", "doubled", "failed"),
)


def _append(name, title, streams, *more, size=256, connections=64, servers=DURABLE):
    load = ("--connections", connections, "--streams", streams, "--size", size)
    arguments = ("append", *load, *more)
    return Work(name, title, arguments, APPEND_FIGURES, servers, takes_warm_up=True)


def _many_appends(streams):
    return _append(
        f"append-{streams}",
        f"Append 256 B, 64 connections, {streams:,} stream{'s' if streams > 1 else ''}",
        streams,
        servers=(*EVERY, "headwater-before"),
    )


def _catch_up(readers):
    return Work(
        f"catch-up-{readers}",
        f"Write 256 MiB in 64 KiB appends, then read it all with {readers} at a time",
        ("catch-up", "--bytes", "256MiB", "--size", "64KiB", "--readers", readers),
        (
            "mb_per_s",
            "server_cpu_us_per_mb",
            "write_mb_per_s",
            "server_written_per_byte",
            "server_rss_mb",
            "failed",
        ),
        STORES,
    )


WORKS = {
    work.name: work
    for work in [
        _many_appends(1),
        _many_appends(64),
        _many_appends(1000),
        _append("append-16k", "Append 16 KiB, 64 connections, 64 streams", 64, size="16KiB"),
        _append("append-alone", "Append 256 B, one connection, one stream", 1, connections=1),
        Work(
            "open-loop",
            "Append 256 B at 5,000/s, latency from the scheduled time",
            ("open-loop", "--rate", 5000),
            ("p99_ms", "p50_ms", "p999_ms", "appends_per_s", CPU, "failed"),
            DURABLE,
            takes_warm_up=True,
        ),
        _append(
            "append-batch",
            "Append 256 B in batches of 100, 64 connections, 64 streams",
            64,
            "--batch",
            100,
            servers=OURS,
        ),
        Work(
            "append-many",
            "Append 256 B to 100 of 1,000 streams in each request or pipeline, one connection",
            ("append-many", "--connections", 1, "--streams", 1000, "--batch", 100, "--size", 256),
            CPU_FIGURES,
            (*OURS, "redis"),
            takes_warm_up=True,
            in_bucket=True,
        ),
        replace(
            _append("append-tls", "Append 256 B with TLS, HTTP/2 and a JWT, 64 connections", 64),
            figures=CPU_FIGURES,
            servers=(*OURS, "headwater-tls"),
            in_bucket=True,
        ),
        Work(
            "fan-out",
            "Deliver 10 messages/s to 1,000 SSE readers of one stream",
            ("fan-out", "--readers", 1000, "--rate", 10),
            DELIVERY_FIGURES,
            STORES,
            takes_warm_up=True,
        ),
        Work(
            "pairs",
            "Deliver 5 messages/s from each of 1,000 writers to its own reader",
            ("fan-out", "--streams", 1000, "--readers", 1, "--rate", 5),
            DELIVERY_FIGURES,
            (*OURS, "ds-rust", "redis"),
            takes_warm_up=True,
        ),
        _catch_up(1),
        _catch_up(8),
        Work(
            "replay",
            "Read 1,000 JSON streams of 1,000 messages of 100 B, each whole",
            ("replay", "--streams", 1000, "--messages", 1000, "--size", 100),
            ("streams_per_s", "mb_per_s", "p99_ms", CPU, "server_rss_mb", "failed"),
            STORES,
            takes_seconds=False,
        ),
        Work(
            "create",
            "Create streams, 64 connections",
            # The file-per-stream rivals have an open file for each.
            ("create", "--connections", 64, "--streams", 100_000),
            ("creates_per_s", "p50_ms", "p99_ms", CPU, "server_rss_mb", "failed"),
            STORES,
        ),
        Work(
            "idle",
            "10,000 idle streams, then 1,000 idle SSE readers",
            ("idle", "--streams", 10_000, "--readers", 1000),
            (
                "bytes_per_stream",
                "bytes_per_reader",
                "descriptors",
                "server_rss_with_readers_mb",
                "server_cores_idle",
            ),
            STORES,
            takes_seconds=False,
        ),
        Work(
            "restart",
            "Stop and start with 1,000,000 streams of one message",
            ("idle", "--streams", 1_000_000, "--readers", 0),
            (
                "log_start_s",
                "log_start_cpu_s",
                "checkpoint_start_s",
                "checkpoint_start_cpu_s",
                "stop_s",
            ),
            VERSIONS,
            takes_seconds=False,
            restarts=True,
        ),
        Work(
            "bootstrap",
            "Bootstrap: a snapshot and 100,000 messages of 1 KiB",
            ("bootstrap", "--messages", 100_000, "--size", "1KiB"),
            ("mb_per_s", "p50_ms", "server_rss_mb", "failed"),
            OURS,
        ),
        Work(
            "snapshots",
            "Append 256 B one by one, without and during 128 MiB snapshots back to back",
            ("snapshots", "--rounds", 5),
            ("p99_ratio", "quiet_p99_ms", "publishing_p99_ms", "publish_mb_per_s", "failed"),
            OURS,
        ),
    ]
}

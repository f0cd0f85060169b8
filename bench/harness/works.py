"""What is measured, and on which servers."""

from dataclasses import dataclass, field, replace

#: These do every work.
BUILDS = ("headwater", "headwater-release", "headwater-before")
#: The harness puts this file into the working directory of the client.
TRACE = "sveltecomponent.json"
CPU = "server_cpu_us_per_op"


@dataclass(frozen=True)
class Work:
    """One call of `headwater bench`, and the figures that the page shows."""

    name: str
    title: str
    arguments: str
    figures: tuple[str, ...]
    #: The servers besides `BUILDS`.
    others: tuple[str, ...] = ()
    #: For a server that has to do the work in another way.
    arguments_of: dict[str, str] = field(default_factory=dict)
    takes_seconds: bool = True
    takes_warm_up: bool = False
    #: Then the server is stopped and started again on what it has: see `restarts.py`.
    restarts: bool = False
    #: Whether the streams are in a bucket, and not below `/v1/stream`.
    in_bucket: bool = False

    @property
    def servers(self) -> tuple[str, ...]:
        return (*BUILDS, *self.others)


RIVAL = ("ds-rust",)
RATE = ("appends_per_s",)


def _append(name: str, title: str, flags: str, others: tuple[str, ...] = RIVAL) -> Work:
    return Work(name, title, f"append {flags}", RATE, others, takes_warm_up=True)


def _with_gzip(work: Work, name: str, client: str, flags: str) -> Work:
    """The same read by a client that accepts gzip."""
    return replace(
        work,
        name=f"{work.name}-{name}",
        title=f"{work.title}, {client}",
        arguments=f"{work.arguments} {flags}",
        figures=work.figures[:1],
        arguments_of={server: f"{own} {flags}" for server, own in work.arguments_of.items()},
    )


def _reads(work: Work, proxied: Work | None = None) -> list[Work]:
    """A read without compression, by a nearby client, and by a client behind a proxy."""
    return [
        work,
        _with_gzip(work, "nearby", "gzip accepted nearby", "--gzip"),
        _with_gzip(proxied or work, "proxied", "gzip through a proxy", "--gzip --proxied"),
    ]


def _replay(rounds: int) -> Work:
    arguments = f"replay --streams 1000 --messages 1000 --size 100 --rounds {rounds}"
    title = "Replay 1,000 JSON streams"
    return Work("replay", title, arguments, ("streams_per_s",), RIVAL, takes_seconds=False)


def _catch_up(readers: int, size: int, figures: tuple[str, ...] = ("mb_per_s",)) -> Work:
    title = f"Read {size} MiB" + (f" with {readers} readers" if readers > 1 else "")
    arguments = f"catch-up --bytes {size}MiB --size 64KiB --readers {readers}"
    return Work(f"catch-up-{readers}", title, arguments, figures, RIVAL)


WORKS = {
    work.name: work
    for work in [
        Work(
            "append-64",
            "Append 256 B to 64 streams, 64 connections",
            "append --connections 64 --streams 64 --size 256",
            RATE,
            (*RIVAL, "node", "redis", "ceiling", "ceiling-fsync", "ceiling-cores"),
            {"redis": "append-many --connections 64 --streams 64 --size 256 --batch 1"},
            takes_warm_up=True,
        ),
        _append("append-1", "To one stream", "--connections 64 --streams 1 --size 256"),
        _append("append-1000", "To 1,000 streams", "--connections 64 --streams 1000 --size 256"),
        _append("append-16k", "Append 16 KiB", "--connections 64 --streams 64 --size 16KiB"),
        _append("append-alone", "One connection", "--connections 1 --streams 1 --size 256"),
        _append(
            "append-batch",
            "Batches of 100",
            "--connections 64 --streams 64 --size 256 --batch 100",
            others=(),
        ),
        Work(
            "append-tls",
            "Append in a bucket",
            "append --connections 64 --streams 64 --size 256",
            RATE,
            ("headwater-tls",),
            takes_warm_up=True,
            in_bucket=True,
        ),
        Work(
            "append-many",
            "Append to 100 streams in each request or pipeline",
            "append-many --connections 1 --streams 1000 --batch 100 --size 256",
            RATE,
            ("redis",),
            takes_warm_up=True,
            in_bucket=True,
        ),
        Work(
            "open-loop",
            "5,000 appends a second, on schedule",
            "open-loop --rate 5000",
            ("p99_ms",),
            RIVAL,
            takes_warm_up=True,
        ),
        Work(
            "create",
            "Create streams",
            "create --connections 64 --streams 100000",
            ("creates_per_s",),
            (*RIVAL, "node"),
        ),
        Work(
            "fan-out",
            "Deliver to 1,000 SSE readers of one stream",
            "fan-out --readers 1000 --rate 10",
            ("p99_ms",),
            RIVAL,
            takes_warm_up=True,
        ),
        Work(
            "pairs",
            "1,000 writers with a reader each",
            "fan-out --streams 1000 --readers 1 --rate 5",
            ("p99_ms",),
            (*RIVAL, "redis"),
            takes_warm_up=True,
        ),
        *_reads(
            Work(
                "document",
                "Open a real document: its history as a JSON snapshot, and 100 edits",
                f"document --trace {TRACE} --messages 100",
                ("readers_per_s",),
                ("nginx",),
            )
        ),
        *_reads(
            Work(
                "newcomer",
                "A newcomer gets a real document: bootstrap against replay",
                f"newcomer --trace {TRACE} --snapshot-before 500",
                ("p50_ms",),
                RIVAL,
                {"ds-rust": f"newcomer --trace {TRACE}"},
                takes_seconds=False,
            )
        ),
        # Compressed reads take far longer, so they read less.
        *_reads(_replay(rounds=20), proxied=_replay(rounds=2)),
        *_reads(_catch_up(1, 256, ("mb_per_s", "server_written_per_byte")), _catch_up(1, 16)),
        *_reads(_catch_up(8, 256), proxied=_catch_up(8, 16)),
        *_reads(
            Work(
                "bootstrap",
                "Bootstrap of 100 MB",
                "bootstrap --messages 100000 --size 1KiB",
                ("mb_per_s",),
            )
        ),
        Work(
            "snapshots",
            "Append while snapshots of 128 MiB are published",
            "snapshots --rounds 2",
            ("publishing_p99_ms",),
        ),
        Work(
            "idle",
            "10,000 idle streams, 1,000 idle SSE readers",
            "idle --streams 10000 --readers 1000",
            ("bytes_per_stream", "bytes_per_reader"),
            RIVAL,
            takes_seconds=False,
        ),
        Work(
            "restart",
            "Start with a million streams",
            "idle --streams 1000000 --readers 0",
            ("log_start_s", "checkpoint_start_s"),
            takes_seconds=False,
            restarts=True,
        ),
    ]
}

"""What is measured, and on which servers."""

from dataclasses import dataclass, field, replace

from .ordinary import ORDINARY, Ordinary

#: These do every work.
BUILDS = ("headwater", "headwater-before")
#: The harness puts this file into the working directory of the client.
TRACE = "sveltecomponent.json"
CPU = "server_cpu_us_per_op"
MEMORY = "server_anonymous_mb"
REQUEST_RATE = "requests_per_s"
#: The harness replaces `STORE`. The short window lets it write faster than in real time.
DURABLE_IN = "--durable-in STORE --store-window 1ms --store-timeout 1m"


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
    #: `busy_replay.py` is the client, and `arguments` are flags of Headwater's server.
    is_busy_replay: bool = False
    #: Whether the streams are in a bucket, and not below `/v1/stream`.
    in_bucket: bool = False
    #: With TLS and HTTP/2. Headwater also checks a JWT.
    has_tls: bool = False
    #: The first page has a row for each of these.
    leading_rivals: tuple[str, ...] = ()
    #: The first page shows this many of the figures.
    leading_figure_count: int = 1
    #: Unless `--rounds` is given.
    rounds: int = 3

    @property
    def is_ordinary(self) -> bool:
        """Whether `ordinary.py` has its requests. The first page has a table of these works."""
        return self.name in ORDINARY

    @property
    def servers(self) -> tuple[str, ...]:
        return (*BUILDS, *self.others)

    @property
    def leading_figures(self) -> tuple[str, ...]:
        return self.figures[: self.leading_figure_count] if self.leading_rivals else ()


RIVAL = ("ds-rust",)
#: The rival has neither TLS nor compression.
PROXIED_RIVAL = ("ds-rust+nginx",)
#: The profile-guided build does the ordinary requests, and the works of the README's figures.
GUIDED_BUILD = "headwater-pgo"
RATE = ("appends_per_s",)


def _append(name: str, title: str, flags: str, others: tuple[str, ...] = RIVAL) -> Work:
    return Work(name, title, f"append {flags}", RATE, others, takes_warm_up=True)


def _remote(work: Work, is_leading: bool = False) -> Work:
    """The same read by a remote client, which accepts gzip."""
    flags = "--gzip --proxied"

    def proxied(server: str) -> str:
        return PROXIED_RIVAL[0] if server in RIVAL else server

    return replace(
        work,
        name=f"{work.name}-proxied",
        title=f"{work.title}, with gzip",
        arguments=f"{work.arguments} {flags}",
        figures=work.figures[:1],
        others=tuple(map(proxied, work.others)),
        arguments_of={proxied(name): f"{own} {flags}" for name, own in work.arguments_of.items()},
        leading_rivals=PROXIED_RIVAL if is_leading else (),
    )


def _leading(work: Work) -> Work:
    return replace(work, leading_rivals=RIVAL)


def _replay(rounds: int) -> Work:
    arguments = f"replay --streams 1000 --messages 1000 --size 100 --rounds {rounds}"
    title = f"Replay 1,000 JSON streams of 100 kB, {rounds} times each"
    return Work("replay", title, arguments, ("streams_per_s",), RIVAL, takes_seconds=False)


def _chat(rounds: int) -> Work:
    arguments = f"replay --streams 50 --messages 500 --tokens --rounds {rounds}"
    title = f"Replay chats that were written token by token, {rounds} times each"
    return Work("chat", title, arguments, ("streams_per_s",), RIVAL, takes_seconds=False)


def _busy_chat(name: str, setting: str, flags: str) -> Work:
    title = f"First replay of a recent chat while 300 others are written{setting}"
    figures = (CPU, "median_cpu_us", "worst_cpu_us")
    # One round has 90 samples, and takes a minute or two.
    return Work(name, title, flags, figures, RIVAL, is_busy_replay=True, rounds=1)


def _catch_up(readers: int, size: int, figures: tuple[str, ...] = ("mb_per_s",)) -> Work:
    title = f"Read {size} MiB repeatedly" + (f" with {readers} readers" if readers > 1 else "")
    arguments = f"catch-up --bytes {size}MiB --size 64KiB --readers {readers}"
    return Work(f"catch-up-{readers}", title, arguments, figures, RIVAL)


def _ordinary(row: Ordinary) -> Work:
    figure = REQUEST_RATE if row.connections else CPU
    return _leading(Work(row.name, row.title, "", (figure,), (*RIVAL, GUIDED_BUILD)))


DOCUMENT = Work(
    "document",
    "Open a real document repeatedly: its history as a JSON snapshot, and 100 edits",
    f"document --trace {TRACE} --messages 100",
    ("readers_per_s",),
    ("nginx", GUIDED_BUILD),
)
NEWCOMER = Work(
    "newcomer",
    "Load a real document repeatedly by bootstrap (the rival replays it)",
    f"newcomer --trace {TRACE} --snapshot-before 500",
    ("p50_ms",),
    RIVAL,
    {"ds-rust": f"newcomer --trace {TRACE} --clients 100"},
    takes_seconds=False,
)
BOOTSTRAP = Work(
    "bootstrap",
    "Bootstrap 100 MB repeatedly",
    "bootstrap --messages 100000 --size 1KiB",
    ("mb_per_s",),
)

WORKS = {
    work.name: work
    for work in [
        Work(
            "append-64",
            "Append 256 B to 64 streams, 64 connections",
            "append --connections 64 --streams 64 --size 256",
            RATE,
            (*RIVAL, GUIDED_BUILD, "redis"),
            {"redis": "append-many --connections 64 --streams 64 --size 256 --batch 1"},
            takes_warm_up=True,
            leading_rivals=(*RIVAL, "redis"),
        ),
        # Long enough to include checkpoints and compaction.
        Work(
            "append-sustained",
            "The same appends for 60 s",
            "append --connections 64 --streams 64 --size 256 --seconds 60",
            (*RATE, "max_ms"),
            RIVAL,
            takes_seconds=False,
            takes_warm_up=True,
            leading_rivals=RIVAL,
            leading_figure_count=2,
        ),
        _leading(_busy_chat("busy-chat", "", "")),
        _leading(_busy_chat("busy-chat-store", ", with --durable-in", DURABLE_IN)),
        _append(
            "append-1", "Append 256 B to one stream", "--connections 64 --streams 1 --size 256"
        ),
        _append(
            "append-1000",
            "Append 256 B to 1,000 streams",
            "--connections 64 --streams 1000 --size 256",
        ),
        _append("append-16k", "Append 16 KiB", "--connections 64 --streams 64 --size 16KiB"),
        _append(
            "append-alone",
            "Append 256 B over one connection",
            "--connections 1 --streams 1 --size 256",
        ),
        _append(
            "append-batch",
            "Append 256 B in batches of 100",
            "--connections 64 --streams 64 --size 256 --batch 100",
            others=(GUIDED_BUILD,),
        ),
        Work(
            "append-tls",
            "Append 256 B with TLS, HTTP/2 and a JWT",
            "append --connections 64 --streams 64 --size 256",
            RATE,
            PROXIED_RIVAL,
            takes_warm_up=True,
            in_bucket=True,
            has_tls=True,
            leading_rivals=PROXIED_RIVAL,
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
            "Append at a fixed rate of 5,000 a second",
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
            RIVAL,
            leading_rivals=RIVAL,
        ),
        Work(
            "fan-out",
            "Deliver to 1,000 SSE readers of one stream",
            "fan-out --readers 1000 --rate 10",
            ("p99_ms",),
            (*RIVAL, GUIDED_BUILD),
            takes_warm_up=True,
            leading_rivals=RIVAL,
        ),
        Work(
            "pairs",
            "1,000 writers with a reader each",
            "fan-out --streams 1000 --readers 1 --rate 5",
            ("p99_ms",),
            (*RIVAL, "redis"),
            takes_warm_up=True,
            leading_rivals=RIVAL,
            # Its result varies the most.
            rounds=7,
        ),
        DOCUMENT,
        _remote(DOCUMENT),
        NEWCOMER,
        _remote(NEWCOMER, is_leading=True),
        # Compressed reads take far longer, so they read less.
        _leading(_chat(rounds=200)),
        _remote(_chat(rounds=100), is_leading=True),
        _replay(rounds=20),
        _remote(_replay(rounds=2)),
        _leading(_catch_up(1, 256, ("mb_per_s", "server_written_per_byte"))),
        _remote(_catch_up(1, 16)),
        _catch_up(8, 256),
        _remote(_catch_up(8, 16)),
        BOOTSTRAP,
        _remote(BOOTSTRAP),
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
            "Start with a million new, idle streams",
            "idle --streams 1000000 --readers 0",
            ("log_start_s", "checkpoint_start_s"),
            takes_seconds=False,
            restarts=True,
        ),
        *map(_ordinary, ORDINARY.values()),
    ]
}

#: Names for several works: those of the first page's two tables, and the rest.
PARTS = {
    "leading": [it.name for it in WORKS.values() if it.leading_rivals and not it.is_ordinary],
    "ordinary": list(ORDINARY),
    "others": [work.name for work in WORKS.values() if not work.leading_rivals],
}

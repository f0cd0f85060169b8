//! `headwater bench`: measures a server from the client side.
//!
//! The interface is [`Args`] and [`run`]. Each benchmark has a file with its arguments, its code
//! and its report. Shared parts: `session` (streams, workers, Ctrl-C), `request_counts` and
//! `latency` (results of requests), `meter` (resources that the server used), `checker`
//! (consistency of responses), `report`, and `connection` over `wire`. The last two are a minimal
//! HTTP client, since client and server often share a machine; `redis` is the same for Redis.
//! Everything runs on one thread.

#![expect(clippy::cast_precision_loss, reason = "figures for people have three digits")]

mod append;
mod append_many;
mod bootstrap;
mod catch_up;
mod checker;
mod comparison;
mod connection;
mod create;
mod deliveries;
mod descriptors;
mod document;
mod endpoint;
mod failure;
mod fan_out;
mod http2;
mod idle;
mod latency;
mod load;
mod meter;
mod newcomer;
mod open_loop;
mod pages;
mod platform;
mod progress;
mod redis;
mod replay;
mod report;
mod request_counts;
mod session;
mod snapshots;
mod target;
mod trace;
mod window;
mod wire;

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use headwater_core::units::{SIZE_EXPECTED, SIZES};
use tokio::runtime::Builder;
use tokio::sync::watch;
use tokio::task::LocalSet;

pub use self::failure::{Exit, Failure, Outcome};
pub use self::report::Report;
use self::session::Session;
use self::target::ServerUrl;
use self::window::Window;

/// Measure a server: appends, live delivery, reads, snapshots.
///
/// Works with any Durable Streams server, except where a benchmark needs a Headwater extension.
/// Streams are created below --url and deleted at the end. Ctrl-C ends a benchmark early and prints
/// the results so far.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub struct Args {
    #[command(subcommand)]
    work: Work,
}

#[derive(Debug, clap::Subcommand)]
enum Work {
    Append(append::Args),
    AppendMany(append_many::Args),
    OpenLoop(open_loop::Args),
    FanOut(fan_out::Args),
    CatchUp(catch_up::Args),
    Replay(replay::Args),
    Create(create::Args),
    Bootstrap(bootstrap::Args),
    Newcomer(newcomer::Args),
    Document(document::Args),
    Idle(idle::Args),
    Snapshots(snapshots::Args),
}

/// Arguments of all benchmarks.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Server")]
pub(crate) struct Common {
    /// Prefix of stream URLs: /v1/stream (the default for a URL without a path) or a bucket.
    #[arg(
        long,
        env = "STREAM_URL",
        hide_env_values = true,
        value_name = "URL",
        default_value = "http://127.0.0.1:4437"
    )]
    url: ServerUrl,

    /// Value of the Authorization header, for example "Bearer TOKEN".
    #[arg(long, env = "STREAM_AUTH", value_name = "VALUE", hide_env_values = true)]
    auth: Option<String>,

    /// PEM file with the trusted CAs [default: the CAs that browsers trust].
    #[arg(long, env = "STREAM_CA", value_name = "FILE")]
    ca: Option<PathBuf>,

    /// Process ID of the server on this machine. Its resource usage is then reported.
    #[arg(long, value_name = "PID")]
    pid: Option<u32>,

    /// Process ID of a proxy, whose usage under load is added to the server's. Can be repeated.
    #[arg(long, value_name = "PID", requires = "pid")]
    proxy_pid: Vec<u32>,

    /// Keep the streams after the benchmark.
    #[arg(long)]
    keep: bool,

    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// How long to measure.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct Timing {
    /// How long to measure.
    #[arg(long, value_name = "SECONDS", default_value_t = 10.0, value_parser = positive)]
    seconds: f64,

    /// Warm-up time before the measurement.
    #[arg(long, value_name = "SECONDS", default_value_t = 1.0, value_parser = not_negative)]
    warm_up: f64,
}

const EXAMPLES: &str = "\
Examples:
  headwater bench append
  headwater bench fan-out --readers 1000 --pid $(pidof headwater)
  headwater bench catch-up --url http://127.0.0.1:4437/demo --json";

/// One day. Longer durations are considered typing errors.
const SECONDS_MAX: f64 = 86_400.0;
/// Range of rates and durations. Their inverses also fit into a duration.
const POSITIVE: RangeInclusive<f64> = 0.001..=1e7;

/// Runs the benchmark to its end, or until `interrupted` is true. Returns its results, and whether
/// its streams could be deleted.
pub fn run(args: Args, interrupted: watch::Receiver<bool>) -> Result<(Report, Outcome), Failure> {
    let failed = |error| Failure::because(Exit::Failed, "cannot start the runtime", &error);
    let runtime = Builder::new_current_thread().enable_all().build().map_err(failed)?;
    LocalSet::new().block_on(&runtime, args.work.measure(interrupted))
}

impl Args {
    /// Whether `--json` is set.
    pub fn json(&self) -> bool {
        self.work.common().json
    }
}

impl Work {
    fn common(&self) -> &Common {
        match self {
            Self::Append(args) => &args.common,
            Self::AppendMany(args) => &args.common,
            Self::OpenLoop(args) => &args.common,
            Self::FanOut(args) => &args.common,
            Self::CatchUp(args) => &args.common,
            Self::Replay(args) => &args.common,
            Self::Create(args) => &args.common,
            Self::Bootstrap(args) => &args.common,
            Self::Newcomer(args) => &args.common,
            Self::Document(args) => &args.common,
            Self::Idle(args) => &args.common,
            Self::Snapshots(args) => &args.common,
        }
    }

    /// Runs the benchmark and deletes its streams, even after an error.
    async fn measure(
        self,
        interrupted: watch::Receiver<bool>,
    ) -> Result<(Report, Outcome), Failure> {
        if self.common().url.is_redis() && !matches!(self, Self::AppendMany(_) | Self::FanOut(_)) {
            return Err(Failure::new(
                Exit::Usage,
                "only append-many and fan-out can measure Redis",
            ));
        }
        let session = Session::open(self.common().clone(), interrupted).await?;
        let report = match self {
            Self::Append(args) => append::run(args, &session).await,
            Self::AppendMany(args) => append_many::run(args, &session).await,
            Self::OpenLoop(args) => open_loop::run(args, &session).await,
            Self::FanOut(args) => fan_out::run(args, &session).await,
            Self::CatchUp(args) => catch_up::run(args, &session).await,
            Self::Replay(args) => replay::run(args, &session).await,
            Self::Create(args) => create::run(args, &session).await,
            Self::Bootstrap(args) => bootstrap::run(args, &session).await,
            Self::Newcomer(args) => newcomer::run(args, &session).await,
            Self::Document(args) => document::run(args, &session).await,
            Self::Idle(args) => idle::run(args, &session).await,
            Self::Snapshots(args) => snapshots::run(args, &session).await,
        };
        let clean_up = session.clean_up().await;
        Ok((report?, clean_up))
    }
}

impl Timing {
    /// The window that follows a warm-up from now.
    fn window(self) -> Window {
        Window::after(seconds(self.warm_up), seconds(self.seconds))
    }
}

/// Status codes with which servers answer requests for an unsupported extension.
fn refuse_unsupported(status: u16, extension: &str) -> Outcome {
    match status {
        200..300 => Ok(()),
        404 | 405 | 501 => {
            let what = format!("the server does not support {extension}: it answered {status}");
            let hint = "this benchmark needs an extension of Headwater; use a Headwater server, or \
                        choose another benchmark";
            Err(Failure::new(Exit::Failed, what).hint(hint.to_owned()))
        }
        _ => Err(Failure::new(Exit::Failed, format!("{extension}: the server answered {status}"))),
    }
}

/// Converts a validated number of seconds.
fn seconds(number: f64) -> Duration {
    Duration::from_secs_f64(number.clamp(0.0, SECONDS_MAX))
}

/// Parses a rate or a duration.
fn positive(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(number) if POSITIVE.contains(&number) => Ok(number),
        _ => Err("expected a number from 0.001 to 10000000, like 10 or 0.5".to_owned()),
    }
}

fn not_negative(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(number) if (0.0..=SECONDS_MAX).contains(&number) => Ok(number),
        _ => Err("expected a number from 0 on, like 1 or 0.5".to_owned()),
    }
}

/// Parses a number of bytes, such as `64MiB`.
fn size(text: &str) -> Result<u64, &'static str> {
    SIZES.parse(text).ok_or(SIZE_EXPECTED)
}

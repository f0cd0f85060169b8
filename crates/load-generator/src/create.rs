//! `headwater bench create`: throughput of stream creation.

use tokio::time::Instant;

use crate::failure::Failure;
use crate::load::{Content, at_least_one};
use crate::report::{Report, per_second};
use crate::session::{Job, Session};
use crate::{Common, seconds};

/// Measure the creation of streams.
///
/// Ends after --seconds or --streams, whichever comes first.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Connections, each with one request in flight.
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = at_least_one)]
    connections: usize,

    /// Maximum number of streams.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = at_least_one)]
    streams: usize,

    /// How long to measure.
    #[arg(long, value_name = "SECONDS", default_value_t = 10.0, value_parser = crate::positive)]
    seconds: f64,

    #[command(flatten)]
    pub(crate) common: Common,
}

const EXAMPLES: &str = "\
Examples:
  headwater bench create
  headwater bench create --streams 10000 --connections 1";

pub(crate) async fn run(args: Args, session: &Session) -> Result<Report, Failure> {
    Session::make_room(args.connections)?;
    let first = session.reserve(args.streams).start;
    let media_type = Content::Bytes.media_type();
    let meter = session.meter()?;
    let begun = Instant::now();
    let job = Job {
        what: "create streams",
        count: args.streams,
        connections: args.connections,
        until: Some(begun + seconds(args.seconds)),
    };
    let tally = session.put_streams(job, first, media_type, b"").await?;
    let elapsed = begun.elapsed();

    let tally = tally.borrow();
    // Each connection may have created one more stream when it was interrupted.
    let answered = usize::try_from(tally.done() + tally.failed).unwrap_or(usize::MAX);
    session.release(first + answered + args.connections);
    tally.any_succeeded(job.what)?;
    let mut report = Report::new("create");
    report.add("connections", args.connections);
    report.number("seconds", Some(elapsed.as_secs_f64()), 3);
    report.add("creates", tally.done());
    report.number("creates_per_s", per_second(tally.done() as f64, elapsed), 1);
    report.latency(&tally.latency);
    tally.add_to(&mut report);
    report.extend(meter.report(tally.done(), 0));
    Ok(report)
}

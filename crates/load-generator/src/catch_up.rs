//! `headwater bench catch-up`: writes one long stream and reads it back.

use std::rc::Rc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::connection::LARGE_BUFFER;
use crate::failure::{Exit, Failure};
use crate::load::{Content, MessageSize, at_least_one, words};
use crate::pages::{ReadHeaders, Reads};
use crate::progress::{Position, Progress, millis};
use crate::report::{Report, mb_per_second};
use crate::request_counts::SharedTally;
use crate::session::{Job, Session};
use crate::{Common, seconds};

/// Measure writing a long stream and reading it back.
///
/// Writes one stream. Then readers read it from the beginning to the end repeatedly for the given
/// time, at least once. With --pid, it also reports the bytes that the server wrote per appended
/// byte.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Length of the stream.
    #[arg(long, value_name = "SIZE", default_value = "256MiB", value_parser = crate::size)]
    bytes: u64,

    /// Size of an append.
    #[arg(long, value_name = "SIZE", default_value_t = MessageSize(64 << 10))]
    size: MessageSize,

    /// Writing connections.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = at_least_one)]
    connections: usize,

    /// Readers, each with one connection.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = at_least_one)]
    readers: usize,

    /// How long to read.
    #[arg(long, value_name = "SECONDS", default_value_t = 10.0, value_parser = crate::positive)]
    seconds: f64,

    #[command(flatten)]
    headers: ReadHeaders,

    #[command(flatten)]
    pub(crate) common: Common,
}

const EXAMPLES: &str = "\
Examples:
  headwater bench catch-up
  headwater bench catch-up --bytes 1GiB --readers 8";

pub(crate) async fn run(args: Args, session: &Session) -> Result<Report, Failure> {
    let size = args.size.bytes();
    let appends = args.bytes / size;
    if appends == 0 {
        return Err(Failure::new(Exit::Usage, "--bytes is less than one append of --size"));
    }
    Session::make_room(args.connections + args.readers)?;
    let stream = session.create(1, Content::Bytes.media_type()).await?.start;
    let path = session.target.stream(stream);
    let mut report = Report::new("catch-up");
    report.add("bytes", appends * size);
    report.add("size", size);

    let message = words(args.size.0);
    let request = session.target.with_body("POST", &path, Content::Bytes.media_type(), &message);
    let job = Job {
        what: "append",
        count: usize::try_from(appends).unwrap_or(usize::MAX),
        connections: args.connections,
        until: None,
    };
    let meter = session.meter()?;
    let begun = Instant::now();
    let written = session.each(job, move |_| request.clone()).await?;
    written.borrow().all_succeeded(job.what)?;
    let stored = written.borrow().done() * size;
    let elapsed = begun.elapsed();
    let usage = meter.report(written.borrow().done(), stored);
    report.number("write_mb_per_s", mb_per_second(stored, elapsed), 1);
    report.number("write_p99_ms", written.borrow().latency.quantile_ms(0.99), 3);
    report.add_from(&usage, "server_cpu_us_per_op", "write_cpu_us_per_append");
    report.add_from(&usage, "server_written_mb", "server_written_mb");
    report.add_from(&usage, "server_written_per_byte", "server_written_per_byte");

    read(&args, session, path, stored, &mut report).await?;
    Ok(report)
}

async fn read(
    args: &Args,
    session: &Session,
    path: String,
    stored: u64,
    report: &mut Report,
) -> Result<(), Failure> {
    let reads = Reads::new(&session.target, args.headers);
    let tally = SharedTally::default();
    let meter = session.meter()?;
    let begun = Instant::now();
    let workers = start_readers(args, session, path, stored, &reads, &tally).await?;
    let _bar = bar(&tally, begun, seconds(args.seconds));
    session.finish(workers, None).await;
    let elapsed = begun.elapsed();

    let tally = tally.borrow();
    tally.any_succeeded("read")?;
    report.add("readers", args.readers);
    report.number("seconds", Some(elapsed.as_secs_f64()), 3);
    report.add("reads", tally.done());
    report.number("mb_per_s", mb_per_second(tally.bytes, elapsed), 1);
    reads.add_to(report, tally.done());
    report.latency(&tally.latency);
    tally.add_to(report);
    let usage = meter.report(tally.bytes / 1_000_000, 0);
    report.add_from(&usage, "server_cpu_us_per_op", "server_cpu_us_per_mb");
    for name in ["server_cores", "server_rss_mb", "server_anonymous_mb", "client_cores"] {
        report.add_from(&usage, name, name);
    }
    Ok(())
}

async fn start_readers(
    args: &Args,
    session: &Session,
    path: String,
    stored: u64,
    reads: &Rc<Reads>,
    tally: &SharedTally,
) -> Result<JoinSet<()>, Failure> {
    let until = Instant::now() + seconds(args.seconds);
    let mut workers = JoinSet::new();
    for _ in 0..args.readers {
        let mut connection = session.connect(LARGE_BUFFER).await?;
        let reads = Rc::clone(reads);
        let path = path.clone();
        let tally = Rc::clone(tally);
        workers.spawn_local(async move {
            loop {
                let begun = Instant::now();
                // Bytes count as they arrive, so that an interrupted read is reported, too.
                let count = |piece: &[u8]| tally.borrow_mut().bytes += piece.len() as u64;
                let read = reads.whole_stream(&path, &mut connection, count).await;
                let mut tally = tally.borrow_mut();
                match read {
                    Ok(bytes) if bytes == stored => tally.succeeded(begun.elapsed(), 0),
                    Ok(bytes) => tally.failed(format!("{bytes} bytes of {stored} were read")),
                    Err(error) => return tally.failed(error),
                }
                if Instant::now() >= until {
                    return;
                }
            }
        });
    }
    Ok(workers)
}

fn bar(tally: &SharedTally, begun: Instant, length: Duration) -> Progress {
    let tally = Rc::clone(tally);
    Progress::show("read", millis(length), move || {
        let rate = mb_per_second(tally.borrow().bytes, begun.elapsed()).unwrap_or(0.0);
        Position { at: millis(begun.elapsed()), text: format!("{rate:.0} MB/s") }
    })
}

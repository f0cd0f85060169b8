//! `headwater bench idle`: resource usage of idle streams and readers.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::Common;
use crate::connection::Connection;
use crate::failure::{Exit, Failure};
use crate::load::Content;
use crate::meter::{Usage, descriptors, server_usage};
use crate::report::{Report, per, per_second};
use crate::session::{Job, Session};

/// Measure the resource usage of idle streams and readers (needs --pid).
///
/// Creates streams with one message each, then connects readers that wait for data. Reports the
/// growth of the server's memory and open files.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, mut_arg("pid", |pid| pid.required(true)))]
pub(crate) struct Args {
    /// Streams to create.
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    streams: usize,

    /// SSE readers to connect, all to one stream.
    #[arg(long, value_name = "N", default_value_t = 1000)]
    readers: usize,

    #[command(flatten)]
    pub(crate) common: Common,
}

const EXAMPLES: &str = "\
Examples:
  headwater bench idle --pid $(pidof headwater)
  headwater bench idle --pid 4242 --streams 1000000 --readers 0";

/// Wait before measuring, since the server may still be working on the last requests.
const SETTLING: Duration = Duration::from_secs(1);
const CREATING_CONNECTIONS: usize = 64;
/// An idle reader receives response headers and little else.
const READER_BUFFER: usize = 1024;

pub(crate) async fn run(args: Args, session: &Session) -> Result<Report, Failure> {
    Session::make_room(args.readers + CREATING_CONNECTIONS)?;
    let Some(pid) = args.common.pid else {
        return Err(Failure::new(Exit::Usage, "--pid is missing"));
    };
    let mut report = Report::new("idle");
    let before = server_usage(pid)?;

    let begun = Instant::now();
    let created = create(args.streams, session).await?;
    let elapsed = begun.elapsed();
    session.wait_for(sleep(SETTLING)).await;
    let with_streams = server_usage(pid)?;
    report.add("streams", created);
    report.number("creates_per_s", per_second(created as f64, elapsed), 1);
    report.number("bytes_per_stream", growth(before, with_streams, created), 0);
    report.add("descriptors", descriptors(pid));
    with_streams.add_memory_to(&mut report);

    let readers = connect(args.readers, session).await?;
    session.wait_for(sleep(SETTLING)).await;
    let with_readers = server_usage(pid)?;
    let connected = readers.len() as u64;
    report.add("readers", connected);
    report.number("bytes_per_reader", growth(with_streams, with_readers, connected), 0);
    report.add("descriptors_with_readers", descriptors(pid));
    report.number("server_rss_with_readers_mb", Some(with_readers.resident_bytes as f64 / 1e6), 1);
    session.wait_for(sleep(SETTLING)).await;
    let idle = server_usage(pid)?.cpu.saturating_sub(with_readers.cpu).as_secs_f64();
    report.number("server_cores_idle", per_second(idle, SETTLING), 3);
    drop(readers);
    Ok(report)
}

/// Creates streams. Returns their number, which is smaller after an interrupt.
async fn create(streams: usize, session: &Session) -> Result<u64, Failure> {
    let first = session.reserve(streams).start;
    let message = Content::Text.message(100);
    let job = Job {
        what: "create streams",
        count: streams,
        connections: CREATING_CONNECTIONS,
        until: None,
    };
    let tally = session.put_streams(job, first, Content::Text.media_type(), &message).await?;
    let tally = tally.borrow();
    tally.all_succeeded(job.what)?;
    Ok(tally.done())
}

/// Opens connections and waits for their SSE response headers.
async fn connect(count: usize, session: &Session) -> Result<Vec<Connection>, Failure> {
    let mut readers = Vec::new();
    if count == 0 || session.is_interrupted() {
        return Ok(readers);
    }
    let stream = session.create(1, Content::Text.media_type()).await?.start;
    let path = format!("{}?offset=-1&live=sse", session.target.stream(stream));
    let request = session.target.request("GET", &path);
    while readers.len() < count && !session.is_interrupted() {
        let mut connection = session.connect(READER_BUFFER).await?;
        let broken = |error| Failure::because(Exit::Unavailable, "cannot open a reader", &error);
        connection.send(&request).await.map_err(broken)?;
        let head = connection.head().await.map_err(broken)?;
        if head.status != 200 {
            let what = format!("cannot open a reader: the server answered {}", head.status);
            return Err(Failure::new(Exit::Failed, what));
        }
        readers.push(connection);
    }
    Ok(readers)
}

fn growth(before: Usage, after: Usage, count: u64) -> Option<f64> {
    per(after.resident_bytes.saturating_sub(before.resident_bytes) as f64, count)
}

//! `headwater bench newcomer`: the time until a new client has a real document.

use std::io;
use std::path::PathBuf;

use tokio::time::Instant;

use crate::Common;
use crate::connection::{Connection, LARGE_BUFFER};
use crate::failure::Failure;
use crate::load::{Content, at_least_one};
use crate::pages::{ReadHeaders, Reads};
use crate::report::Report;
use crate::request_counts::SharedTally;
use crate::session::Session;
use crate::trace::{Edit, Trace, apply, parse_bootstrap};

/// Measure the time until a new client has a document.
///
/// Appends each edit of a recorded editing session as a JSON message. Each client then connects,
/// reads the stream, applies the edits and compares the text with that of the recording.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// A sequential trace of ASCII text from github.com/josephg/editing-traces, uncompressed.
    #[arg(long, value_name = "FILE")]
    trace: PathBuf,

    /// Publish a snapshot before the last N edits, and read the bootstrap (an extension of
    /// Headwater) [default: replay all edits].
    #[arg(long, value_name = "N", value_parser = at_least_one)]
    snapshot_before: Option<usize>,

    /// Number of clients, one after another.
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = at_least_one)]
    clients: usize,

    #[command(flatten)]
    headers: ReadHeaders,

    #[command(flatten)]
    pub(crate) common: Common,
}

const EXAMPLES: &str = "\
Examples:
  headwater bench newcomer --trace sveltecomponent.json
  headwater bench newcomer --trace sveltecomponent.json --snapshot-before 500";

pub(crate) async fn run(args: Args, session: &Session) -> Result<Report, Failure> {
    let trace = Trace::load(&args.trace)?;
    let text_after = |edits: &[Edit]| {
        let mut text = Vec::new();
        apply(&mut text, edits).map(|()| text)
    };
    let stream = trace.write(session, args.snapshot_before, Content::Text, text_after).await?;
    let bootstrap_path = session.target.part(&stream, "bootstrap");

    let reads = Reads::new(&session.target, args.headers);
    let (tally, meter) = (SharedTally::default(), session.meter()?);
    for _ in (0..args.clients).take_while(|_| !session.is_interrupted()) {
        let begun = Instant::now();
        let (mut connection, mut text) = (session.connect(LARGE_BUFFER).await?, Vec::new());
        let read = match args.snapshot_before {
            Some(_) => bootstrap(&reads, &bootstrap_path, &mut connection, &mut text).await,
            None => replay(&reads, &stream, &mut connection, &mut text).await,
        };
        let mut tally = tally.borrow_mut();
        match read {
            Ok(bytes) if text == trace.end_content.as_bytes() => {
                tally.succeeded(begun.elapsed(), bytes);
            }
            Ok(_) => tally.failed("the text differs from that of the trace"),
            Err(error) => tally.failed(error),
        }
    }
    let tally = tally.borrow();
    tally.any_succeeded("read")?;
    let mut report = Report::new("newcomer");
    report.add("edits", trace.txns.len());
    report.add("clients", tally.done());
    report.add("bytes_per_client", tally.bytes / tally.done());
    reads.add_to(&mut report, tally.done());
    report.latency(&tally.latency);
    tally.add_to(&mut report);
    report.extend(meter.report(tally.done(), 0));
    Ok(report)
}

/// Builds `text` from all edits. Returns the bytes that it has read.
async fn replay(
    reads: &Reads,
    stream: &str,
    connection: &mut Connection,
    text: &mut Vec<u8>,
) -> io::Result<u64> {
    let mut arrays = Vec::new();
    let keep = |piece: &[u8]| arrays.extend_from_slice(piece);
    let bytes = reads.whole_stream(stream, connection, keep).await?;
    for edits in serde_json::Deserializer::from_slice(&arrays).into_iter::<Vec<Edit>>() {
        apply(text, &edits?)?;
    }
    Ok(bytes)
}

/// Builds `text` from the parts of a multipart bootstrap. Returns the bytes that it has read.
async fn bootstrap(
    reads: &Reads,
    path: &str,
    connection: &mut Connection,
    text: &mut Vec<u8>,
) -> io::Result<u64> {
    let mut body = Vec::new();
    reads.get(path, connection, |piece| body.extend_from_slice(piece)).await?;
    let (snapshot, later) = parse_bootstrap(&body)?;
    text.extend(snapshot.bytes());
    apply(text, &later)?;
    Ok(body.len() as u64)
}

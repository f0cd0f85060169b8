//! `headwater bench newcomer`: the time until a new client has a real document.

use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::connection::{Connection, LARGE_BUFFER};
use crate::failure::{Exit, Failure};
use crate::load::{Content, at_least_one};
use crate::pages::read_whole;
use crate::report::Report;
use crate::request_counts::SharedTally;
use crate::session::Session;
use crate::target::Target;
use crate::{Common, refuse_unsupported};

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
    pub(crate) common: Common,
}

const EXAMPLES: &str = "\
Examples:
  headwater bench newcomer --trace sveltecomponent.json
  headwater bench newcomer --trace sveltecomponent.json --snapshot-before 500";

const EDITS_PER_APPEND: usize = 20;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Trace {
    end_content: String,
    txns: Vec<Edit>,
}

#[derive(Deserialize, Serialize)]
struct Edit {
    patches: Vec<Patch>,
}

/// A position, the number of characters to delete there, and the text to insert.
#[derive(Deserialize, Serialize)]
struct Patch(usize, usize, String);

pub(crate) async fn run(args: Args, session: &Session) -> Result<Report, Failure> {
    let trace = load(&args.trace).map_err(|error| {
        Failure::because(Exit::Usage, format!("cannot use {}", args.trace.display()), &error)
    })?;
    let target = &session.target;
    let stream = target.stream(session.create(1, Content::Json.media_type()).await?.start);
    let covered = args.snapshot_before.map_or(0, |last| trace.txns.len().saturating_sub(last));
    let (before, after) = trace.txns.split_at(covered);
    let failed = |error| Failure::because(Exit::Failed, "cannot write the document", &error);
    let mut connection = session.connect(LARGE_BUFFER).await?;
    if let Some(offset) = append(target, &stream, &mut connection, before).await.map_err(failed)? {
        let mut text = Vec::new();
        apply(&mut text, before).map_err(failed)?;
        let snapshot = target.part(&stream, &format!("snapshot/{offset}"));
        let publish = target.with_body("PUT", &snapshot, "text/plain", &text);
        let (head, _) = connection.exchange(&publish).await.map_err(failed)?;
        refuse_unsupported(head.status, "snapshot")?;
    }
    append(target, &stream, &mut connection, after).await.map_err(failed)?;

    let (tally, meter) = (SharedTally::default(), session.meter()?);
    for _ in (0..args.clients).take_while(|_| !session.is_interrupted()) {
        let begun = Instant::now();
        let (mut connection, mut text) = (session.connect(LARGE_BUFFER).await?, Vec::new());
        let read = match args.snapshot_before {
            Some(_) => bootstrap(target, &stream, &mut connection, &mut text).await,
            None => replay(target, &stream, &mut connection, &mut text).await,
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
    report.latency(&tally.latency);
    tally.add_to(&mut report);
    report.extend(meter.report(tally.done(), 0));
    Ok(report)
}

fn load(path: &Path) -> io::Result<Trace> {
    let trace: Trace = serde_json::from_slice(&std::fs::read(path)?)?;
    let mut text = Vec::new();
    apply(&mut text, &trace.txns)?;
    let is_valid = text == trace.end_content.as_bytes();
    is_valid.then_some(trace).ok_or_else(|| io::Error::other("its edits do not give its text"))
}

fn apply(text: &mut Vec<u8>, edits: &[Edit]) -> io::Result<()> {
    for Patch(at, deleted, inserted) in edits.iter().flat_map(|edit| &edit.patches) {
        let end = at.checked_add(*deleted).filter(|end| *end <= text.len());
        let end = end.ok_or_else(|| io::Error::other("an edit is outside of the text"))?;
        text.splice(*at..end, inserted.bytes());
    }
    Ok(())
}

/// Returns the offset after the last edit, if there is one.
async fn append(
    target: &Target,
    stream: &str,
    connection: &mut Connection,
    edits: &[Edit],
) -> io::Result<Option<String>> {
    let mut offset = None;
    for edits in edits.chunks(EDITS_PER_APPEND) {
        let body = serde_json::to_vec(edits)?;
        let request = target.with_body("POST", stream, Content::Json.media_type(), &body);
        let (head, _) = connection.exchange(&request).await?;
        if !head.is_success() {
            return Err(head.unexpected());
        }
        offset = head.next_offset;
    }
    Ok(offset)
}

/// Builds `text` from all edits. Returns the bytes that it has read.
async fn replay(
    target: &Target,
    stream: &str,
    connection: &mut Connection,
    text: &mut Vec<u8>,
) -> io::Result<u64> {
    let mut arrays = Vec::new();
    let keep = |piece: &[u8]| arrays.extend_from_slice(piece);
    let bytes = read_whole(target, stream, connection, keep).await?;
    for edits in serde_json::Deserializer::from_slice(&arrays).into_iter::<Vec<Edit>>() {
        apply(text, &edits?)?;
    }
    Ok(bytes)
}

/// Builds `text` from the parts of a multipart bootstrap. Returns the bytes that it has read.
async fn bootstrap(
    target: &Target,
    stream: &str,
    connection: &mut Connection,
    text: &mut Vec<u8>,
) -> io::Result<u64> {
    connection.send(&target.request("GET", &target.part(stream, "bootstrap"))).await?;
    let (head, body) = connection.whole_answer().await?;
    if !head.is_success() {
        return Err(head.unexpected());
    }
    let parts = str::from_utf8(&body).map_err(io::Error::other)?;
    let (boundary, parts) = parts.split_once("\r\n").unwrap_or_default();
    let delimiter = format!("\r\n{boundary}");
    let mut contents = parts.split(&delimiter).filter_map(|it| Some(it.split_once("\r\n\r\n")?.1));
    text.extend(contents.next().unwrap_or_default().bytes());
    for edit in contents {
        apply(text, &[serde_json::from_str(edit)?])?;
    }
    Ok(body.len() as u64)
}

//! `headwater bench bootstrap`: reads a snapshot and all later messages in one response.

use std::io;

use tokio::time::Instant;

use crate::connection::{Connection, LARGE_BUFFER, SMALL_BUFFER};
use crate::failure::{Exit, Failure};
use crate::load::{Content, MessageSize, at_least_one, frames, words};
use crate::pages::{ReadHeaders, Reads};
use crate::progress::Progress;
use crate::report::{Report, mb_per_second};
use crate::request_counts::SharedTally;
use crate::session::{Job, Session};
use crate::window::Window;
use crate::{Common, refuse_unsupported, seconds};

/// Measure bootstraps (an extension of Headwater).
///
/// Publishes a small snapshot and appends messages after it. Then reads the bootstrap repeatedly
/// for the given time, at least once.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Messages after the snapshot.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = at_least_one)]
    messages: usize,

    /// Size of a message.
    #[arg(long, value_name = "SIZE", default_value_t = MessageSize(1024))]
    size: MessageSize,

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
  headwater bench bootstrap
  headwater bench bootstrap --messages 1000 --size 64KiB --url http://127.0.0.1:4437/demo";

/// Approximate size of a batch.
const BATCH_BYTES: usize = 1 << 20;
/// Maximum frames of a batch (`protocol.md` §19).
const FRAMES_MAX: usize = 4096;

pub(crate) async fn run(args: Args, session: &Session) -> Result<Report, Failure> {
    let MessageSize(size) = args.size;
    let media_type = Content::Bytes.media_type();
    let stream = session.create(1, media_type).await?.start;
    let path = session.target.stream(stream);
    publish_first(session, &path).await?;
    append(&args, session, &path, size).await?;

    let tally = SharedTally::default();
    let mut connection = session.connect(LARGE_BUFFER).await?;
    let reads = Reads::new(&session.target, args.headers);
    let path = session.target.part(&path, "bootstrap");
    let meter = session.meter()?;
    let begun = Instant::now();
    let until = begun + seconds(args.seconds);
    let window = Window { from: begun, until };
    let bar = Progress::timed("bootstrap", window, &tally);
    let expected = (args.messages * size) as u64;
    let all = read_all(&mut connection, &reads, &path, until, expected, &tally);
    session.wait_for(all).await;
    let elapsed = begun.elapsed();
    drop(bar);

    let tally = tally.borrow();
    tally.any_succeeded("bootstrap")?;
    let mut report = Report::new("bootstrap");
    report.add("messages", args.messages);
    report.add("size", size);
    report.number("seconds", Some(elapsed.as_secs_f64()), 3);
    report.add("bootstraps", tally.done());
    report.number("mb_per_s", mb_per_second(tally.bytes, elapsed), 1);
    reads.add_to(&mut report, tally.done());
    report.latency(&tally.latency);
    tally.add_to(&mut report);
    report.extend(meter.report(tally.done(), 0));
    Ok(report)
}

/// Appends a message and publishes a snapshot that covers it.
async fn publish_first(session: &Session, path: &str) -> Result<(), Failure> {
    let target = &session.target;
    let mut connection = session.connect(SMALL_BUFFER).await?;
    let lost =
        |_| Failure::new(Exit::Unavailable, "cannot publish a snapshot: the connection broke");
    let append = target.with_body("POST", path, Content::Bytes.media_type(), b"covered");
    let (head, _) = connection.exchange(&append).await.map_err(lost)?;
    let Some(offset) = head.next_offset.filter(|_| (200..300).contains(&head.status)) else {
        let what = format!("cannot append: the server answered {}", head.status);
        return Err(Failure::new(Exit::Failed, what));
    };
    let snapshot = target.part(path, &format!("snapshot/{offset}"));
    let publish = target.with_body("PUT", &snapshot, Content::Bytes.media_type(), &[0; 1024]);
    let (head, _) = connection.exchange(&publish).await.map_err(lost)?;
    refuse_unsupported(head.status, "snapshot")
}

async fn append(args: &Args, session: &Session, path: &str, size: usize) -> Result<(), Failure> {
    let per_batch = (BATCH_BYTES / size).clamp(1, FRAMES_MAX).min(args.messages);
    let batches = args.messages.div_ceil(per_batch);
    let last = args.messages - (batches - 1) * per_batch;
    let text = words(per_batch * size);
    let batch_path = session.target.part(path, "append-batch");
    let batch = |count| {
        let messages = text.chunks(size).take(count);
        let body: Vec<u8> = messages.flat_map(|message| frames(message, 1)).collect();
        session.target.with_body("POST", &batch_path, Content::Bytes.media_type(), &body)
    };
    let (full, rest) = (batch(per_batch), batch(last));
    let job = Job::preparing("append batches", batches);
    let request = move |n| if n == batches - 1 { rest.clone() } else { full.clone() };
    session.each(job, request).await?.borrow().all_succeeded(job.what)
}

/// Counts bytes as they arrive, so that an interrupted bootstrap is reported, too.
async fn read_all(
    connection: &mut Connection,
    reads: &Reads,
    path: &str,
    until: Instant,
    expected: u64,
    tally: &SharedTally,
) {
    loop {
        let begun = Instant::now();
        match read(connection, reads, path, tally).await {
            Ok(bytes) if bytes > expected => tally.borrow_mut().succeeded(begun.elapsed(), 0),
            Ok(bytes) => {
                let what = format!("{bytes} bytes are too few for {expected} bytes of messages");
                tally.borrow_mut().failed(what);
            }
            Err(error) => return tally.borrow_mut().failed(error),
        }
        if Instant::now() >= until {
            return;
        }
    }
}

async fn read(
    connection: &mut Connection,
    reads: &Reads,
    path: &str,
    tally: &SharedTally,
) -> io::Result<u64> {
    let before = tally.borrow().bytes;
    reads.get(path, connection, |piece| tally.borrow_mut().bytes += piece.len() as u64).await?;
    Ok(tally.borrow().bytes - before)
}

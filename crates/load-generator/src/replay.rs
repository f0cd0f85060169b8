//! `headwater bench replay`: reads many small streams completely, like many clients that start.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;

use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::Common;
use crate::connection::LARGE_BUFFER;
use crate::failure::{Exit, Failure};
use crate::load::{Content, JSON_BYTES_MIN, MessageSize, WORD_BYTES_MAX, at_least_one, words};
use crate::pages::{ReadHeaders, Reads};
use crate::progress::Progress;
use crate::report::{Report, mb_per_second, per_second};
use crate::request_counts::SharedTally;
use crate::session::{Job, Session};

/// Measure replaying many small streams.
///
/// Fills JSON streams with small messages, up to 250 per request. Then reads each stream from its
/// beginning to its end.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Number of streams.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = at_least_one)]
    streams: usize,

    /// Messages in each stream.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = at_least_one)]
    messages: usize,

    /// Size of a message.
    #[arg(long, value_name = "SIZE", default_value_t = MessageSize(100))]
    size: MessageSize,

    /// Write each stream like the answer of a language model: one append for each token.
    #[arg(long, conflicts_with = "size")]
    tokens: bool,

    /// Number of reads per stream.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = at_least_one)]
    rounds: usize,

    /// Reading connections.
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = at_least_one)]
    connections: usize,

    #[command(flatten)]
    headers: ReadHeaders,

    #[command(flatten)]
    pub(crate) common: Common,
}

const EXAMPLES: &str = "\
Examples:
  headwater bench replay
  headwater bench replay --streams 100 --messages 10000 --json
  headwater bench replay --streams 100 --messages 500 --tokens";

/// Messages per append.
const MESSAGES_PER_APPEND: usize = 250;

pub(crate) async fn run(args: Args, session: &Session) -> Result<Report, Failure> {
    let MessageSize(size) = args.size;
    if size < JSON_BYTES_MIN {
        return Err(Failure::new(Exit::Usage, "--size is too small for a JSON string"));
    }
    Session::make_room(args.connections)?;
    let streams = session.create(args.streams, Content::Json.media_type()).await?;
    let begun = Instant::now();
    let bodies = if args.tokens { tokens(args.messages) } else { arrays(args.messages, size) };
    // Of an append's two brackets, at least one becomes a separator or a bracket of a page.
    let expected: usize = bodies.iter().map(|body| body.len() - 1).sum();
    fill(session, streams.clone(), bodies).await?;
    let filled = begun.elapsed();

    let reads = Reads::new(&session.target, args.headers);
    let tally = SharedTally::default();
    let meter = session.meter()?;
    let begun = Instant::now();
    let workers =
        start_readers(&args, session, streams.start, expected as u64, &reads, &tally).await?;
    let bar = Progress::counting("replay", (args.streams * args.rounds) as u64, &tally);
    session.finish(workers, None).await;
    let elapsed = begun.elapsed();
    drop(bar);

    let tally = tally.borrow();
    tally.any_succeeded("read")?;
    let messages = (args.streams * args.messages) as f64;
    let mut report = Report::new("replay");
    report.add("streams", args.streams);
    report.add("messages", args.messages);
    report.add("size", expected / args.messages - 1);
    report.add("rounds", args.rounds);
    report.add("connections", args.connections);
    report.number("write_messages_per_s", per_second(messages, filled), 0);
    report.number("seconds", Some(elapsed.as_secs_f64()), 3);
    report.number("streams_per_s", per_second(tally.done() as f64, elapsed), 1);
    report.number("mb_per_s", mb_per_second(tally.bytes, elapsed), 1);
    reads.add_to(&mut report, tally.done());
    report.latency(&tally.latency);
    tally.add_to(&mut report);
    report.extend(meter.report(tally.done(), 0));
    Ok(report)
}

/// The appends of a stream with `count` strings of `size` bytes.
fn arrays(count: usize, size: usize) -> Vec<Vec<u8>> {
    let array = |messages: &[u8]| {
        // The quotes take the place of two bytes.
        let strings = messages.chunks(size).map(|message| [b"\"", &message[2..], b"\""].concat());
        [b"[", &*strings.collect::<Vec<_>>().join(&b','), b"]"].concat()
    };
    words(count * size).chunks(MESSAGES_PER_APPEND * size).map(array).collect()
}

/// The appends of a stream with `count` words, each in a text delta of the AI SDK.
fn tokens(count: usize) -> Vec<Vec<u8>> {
    let delta = |word: &[u8]| {
        [br#"[{"type":"text-delta","id":"text-0","delta":""#, word, br#""}]"#].concat()
    };
    let text = words(count * WORD_BYTES_MAX);
    text.split_inclusive(|byte| *byte == b' ').take(count).map(delta).collect()
}

/// Sends all `bodies` to each stream. The streams grow side by side.
async fn fill(
    session: &Session,
    streams: Range<usize>,
    bodies: Vec<Vec<u8>>,
) -> Result<(), Failure> {
    let (target, first, streams) = (Rc::clone(&session.target), streams.start, streams.len());
    let job = Job::preparing("fill the streams", streams * bodies.len());
    let tally = session
        .each(job, move |n| {
            let body = &bodies[n / streams];
            let stream = target.stream(first + n % streams);
            target.with_body("POST", &stream, Content::Json.media_type(), body)
        })
        .await?;
    tally.borrow().all_succeeded(job.what)
}

async fn start_readers(
    args: &Args,
    session: &Session,
    first: usize,
    expected: u64,
    client: &Rc<Reads>,
    tally: &SharedTally,
) -> Result<JoinSet<()>, Failure> {
    let (next, streams, reads) = (Rc::new(Cell::new(0)), args.streams, args.streams * args.rounds);
    let mut workers = JoinSet::new();
    for _ in 0..args.connections.min(args.streams) {
        let mut connection = session.connect(LARGE_BUFFER).await?;
        let (target, next, tally) = (Rc::clone(&session.target), next.clone(), Rc::clone(tally));
        let client = Rc::clone(client);
        workers.spawn_local(async move {
            while next.get() < reads {
                let stream = target.stream(first + next.replace(next.get() + 1) % streams);
                let begun = Instant::now();
                let read = client.whole_stream(&stream, &mut connection, |_| {}).await;
                let took = begun.elapsed();
                let mut tally = tally.borrow_mut();
                match read {
                    Ok(bytes) if bytes >= expected => tally.succeeded(took, bytes),
                    Ok(bytes) => {
                        let what = format!("{bytes} bytes were read, at least {expected} expected");
                        tally.failed(what);
                    }
                    // The connection may still have the rest of the response.
                    Err(error) => return tally.failed(error),
                }
            }
        });
    }
    Ok(workers)
}

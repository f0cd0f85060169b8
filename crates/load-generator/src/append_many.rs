//! `headwater bench append-many`: messages to many streams in each request.

use std::io;
use std::ops::Range;
use std::rc::Rc;

use serde::Deserialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::connection::{Connection, LARGE_BUFFER};
use crate::failure::{Exit, Failure, Outcome};
use crate::load::{Content, JSON_BYTES_MIN, MessageSize, at_least_one};
use crate::progress::Progress;
use crate::redis::{self, EntryId, Reply};
use crate::report::Report;
use crate::request_counts::SharedTally;
use crate::session::{RESPONSE_TIMEOUT, Session};
use crate::target::Target;
use crate::window::Window;
use crate::{Common, Timing};

/// Measure appends to many streams in one request.
///
/// Each request has one JSON message for each of --batch streams (POST /-/append/BUCKET, an
/// extension of Headwater). With a redis:// URL it is a pipeline of XADD commands. Each result is
/// checked, and at the end the length of each stream.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Connections, each with one request in flight.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = at_least_one)]
    connections: usize,

    /// Number of streams, used in turn.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = at_least_one)]
    streams: usize,

    /// Messages in each request.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = at_least_one)]
    batch: usize,

    /// Size of a message.
    #[arg(long, value_name = "SIZE", default_value_t = MessageSize(256))]
    size: MessageSize,

    #[command(flatten)]
    timing: Timing,

    #[command(flatten)]
    pub(crate) common: Common,
}

const EXAMPLES: &str = "\
Examples:
  headwater bench append-many --url http://127.0.0.1:4437/demo
  headwater bench append-many --url redis://127.0.0.1:6379 --pid $(pidof redis-server)";

/// One connection and its streams. No other one writes to them, so each result is known in advance.
struct Writer {
    target: Rc<Target>,
    connection: Connection,
    streams: Vec<Stream>,
    /// Each request, with the indexes of its streams.
    requests: Vec<(Vec<u8>, Vec<usize>)>,
    /// Bytes per message in offsets.
    unit: u64,
}

/// What the server has acknowledged of a stream.
struct Stream {
    number: usize,
    messages: u64,
    /// With Redis, the id of the last message.
    last_id: EntryId,
}

#[derive(Deserialize)]
struct Results<'a> {
    #[serde(borrow)]
    results: Vec<AppendResult<'a>>,
}

#[derive(Deserialize)]
struct AppendResult<'a> {
    status: u16,
    next_offset: Option<&'a str>,
}

pub(crate) async fn run(args: Args, session: &Session) -> Result<Report, Failure> {
    args.check(&session.target)?;
    Session::make_room(args.connections)?;
    let names = session.create(args.streams, Content::Json.media_type()).await?;
    let tally = SharedTally::default();
    let mut writers = Vec::new();
    for first in names.clone().take(args.connections) {
        let connection = session.connect(LARGE_BUFFER).await?;
        writers.push(Writer::new(&args, &session.target, connection, first..names.end));
    }
    if !session.target.is_redis() {
        writers[0].refuse_without_route().await?;
    }
    let window = args.timing.window();
    let mut workers = JoinSet::new();
    for writer in writers {
        workers.spawn_local(writer.run(window, Rc::clone(&tally)));
    }
    let _bar = Progress::timed("append-many", window, &tally);

    let meter = session.measure(window).await?;
    let elapsed = window.elapsed();
    let messages = tally.borrow().done() * args.batch as u64;
    let bytes = messages * args.size.bytes();
    let usage = meter.report(messages, bytes);
    session.finish(workers, None).await;

    let tally = tally.borrow();
    tally.all_succeeded("append")?;
    let mut report = Report::new("append-many");
    report.add("connections", args.connections);
    report.add("streams", args.streams);
    report.add("size", args.size.0);
    report.add("batch", args.batch);
    report.appends(messages, bytes, elapsed);
    report.latency(&tally.latency);
    tally.add_to(&mut report);
    report.extend(usage);
    Ok(report)
}

impl Args {
    fn check(&self, target: &Target) -> Outcome {
        let refuse = |what: &str| Err(Failure::new(Exit::Usage, what));
        if self.size.0 < JSON_BYTES_MIN {
            return refuse("--size is too small for a JSON string");
        }
        if self.streams < self.connections * self.batch {
            return refuse("--streams must be at least --connections times --batch");
        }
        if !target.is_redis() && target.bucket().is_none() {
            return refuse("--url must name a bucket, like http://127.0.0.1:4437/demo");
        }
        Ok(())
    }
}

impl Writer {
    /// A writer of the first stream of `names`, and of its share of the others.
    fn new(args: &Args, target: &Rc<Target>, connection: Connection, names: Range<usize>) -> Self {
        let own = names.step_by(args.connections);
        let streams: Vec<Stream> =
            own.map(|number| Stream { number, messages: 0, last_id: (0, 0) }).collect();
        let message = Content::Json.message(args.size.0);
        let batch = |first: usize| {
            let indexes: Vec<usize> =
                (first..first + args.batch).map(|index| index % streams.len()).collect();
            let names = indexes.iter().map(|index| target.name(streams[*index].number));
            (request(target, names, &message), indexes)
        };
        let requests = (0..streams.len()).step_by(args.batch).map(batch).collect();
        let (target, unit) = (Rc::clone(target), args.size.bytes() + 1);
        Self { target, connection, streams, requests, unit }
    }

    /// Sends the first request, to distinguish a server without the route from a failing one.
    async fn refuse_without_route(&mut self) -> Outcome {
        let (request, indexes) = &self.requests[0];
        let answer = self.connection.exchange(request).await;
        let (head, _) =
            answer.map_err(|error| Failure::because(Exit::Unavailable, "cannot append", &error))?;
        for index in indexes {
            self.streams[*index].messages += 1;
        }
        crate::refuse_unsupported(head.status, "/-/append")
    }

    /// Appends until the end of the window, or until the first failure.
    async fn run(mut self, window: Window, tally: SharedTally) {
        let limit = window.until.saturating_duration_since(Instant::now()) + RESPONSE_TIMEOUT;
        let work = async {
            for turn in (0..self.requests.len()).cycle() {
                let sent = Instant::now();
                if sent >= window.until {
                    break;
                }
                self.append(turn).await?;
                let now = Instant::now();
                if (window.from..=window.until).contains(&now) {
                    tally.borrow_mut().succeeded(now - sent, 0);
                }
            }
            self.check_lengths().await
        };
        if let Err(error) = timeout(limit, work).await.unwrap_or_else(|late| Err(late.into())) {
            tally.borrow_mut().failed(error);
        }
    }

    /// Sends a request, and checks each of its results.
    async fn append(&mut self, turn: usize) -> io::Result<()> {
        let (request, indexes) = &self.requests[turn];
        self.connection.send(request).await?;
        if self.target.is_redis() {
            for index in indexes {
                let id = self.connection.next(Reply::parse).await?.entry_id()?;
                self.streams[*index].added(id)?;
            }
            return Ok(());
        }
        let (head, body) = self.connection.whole_answer().await?;
        if head.status != 200 {
            return Err(head.unexpected());
        }
        let Results { results } = serde_json::from_slice(&body)?;
        if results.len() != indexes.len() {
            return Err(io::Error::other("the server answered with another number of results"));
        }
        let mut pairs = indexes.iter().zip(results);
        pairs.try_for_each(|(index, result)| self.streams[*index].appended(&result, self.unit))
    }

    /// Checks that each stream has as many messages as were acknowledged.
    async fn check_lengths(&mut self) -> io::Result<()> {
        for Stream { number, messages, .. } in &self.streams {
            let name = self.target.name(*number);
            let is_complete = if self.target.is_redis() {
                let length = redis::command(&[b"XLEN", name.as_bytes()]);
                self.connection.command(&length).await?.integer()? == *messages
            } else {
                let tail = format!("{}?offset=now", self.target.stream(*number));
                let (head, _) =
                    self.connection.exchange(&self.target.request("GET", &tail)).await?;
                head.next_offset.and_then(|next| next.parse().ok()) == Some(messages * self.unit)
            };
            if !is_complete {
                return Err(io::Error::other(format!("{name} does not have {messages} messages")));
            }
        }
        Ok(())
    }
}

impl Stream {
    /// Counts a message that Redis has added.
    fn added(&mut self, id: EntryId) -> io::Result<()> {
        if id <= self.last_id {
            return Err(io::Error::other("the id of an entry is not after the one before"));
        }
        (self.messages, self.last_id) = (self.messages + 1, id);
        Ok(())
    }

    /// Counts a message that Headwater has appended.
    fn appended(&mut self, result: &AppendResult<'_>, unit: u64) -> io::Result<()> {
        if !(200..300).contains(&result.status) {
            return Err(io::Error::other(format!("an append has the status {}", result.status)));
        }
        self.messages += 1;
        if result.next_offset.and_then(|next| next.parse().ok()) != Some(self.messages * unit) {
            return Err(io::Error::other("the offset of an append does not follow the one before"));
        }
        Ok(())
    }
}

/// A request that appends `message` to each of the streams `names`.
fn request(target: &Target, names: impl Iterator<Item = String>, message: &[u8]) -> Vec<u8> {
    if target.is_redis() {
        return names.flat_map(|name| redis::xadd(&name, message)).collect();
    }
    let message = String::from_utf8_lossy(message);
    let appends: Vec<String> =
        names.map(|name| format!(r#"{{"stream":"{name}","messages":[{message}]}}"#)).collect();
    let body = format!(r#"{{"appends":[{}]}}"#, appends.join(","));
    let path = format!("/-/append/{}", target.bucket().unwrap_or_default());
    target.with_body("POST", &path, Content::Json.media_type(), body.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream() -> Stream {
        Stream { number: 0, messages: 0, last_id: (0, 0) }
    }

    #[test]
    fn a_result_must_be_a_success_at_the_next_offset() {
        let result = |status, next_offset| AppendResult { status, next_offset };
        let mut written = stream();
        written.appended(&result(204, Some("0010")), 10).unwrap();
        written.appended(&result(204, Some("0020")), 10).unwrap();
        for wrong in [result(409, Some("0010")), result(204, Some("0020")), result(204, None)] {
            assert!(stream().appended(&wrong, 10).is_err());
        }
    }

    #[test]
    fn the_ids_of_entries_must_ascend() {
        let mut written = stream();
        written.added((5, 1)).unwrap();
        written.added((6, 0)).unwrap();
        assert!(written.added((6, 0)).is_err());
        assert_eq!(written.messages, 2);
    }
}

//! `headwater tail`: follows a stream.
//!
//! It uses long-polls, which return the stored bytes. Server-sent events are UTF-8 text with
//! normalized line ends.

use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use ureq::http::Method;

use crate::address::StreamAddress;
use crate::client::{Answer, Client, Payload};
use crate::failure::{Failure, Outcome};
use crate::hint::shell;
use crate::interrupt;
use crate::json::{array_to_lines, is_json};
use crate::read::{NDJSON, PAGE_BYTES_MAX, no_json_lines};
use crate::retry;
use crate::screen::{end_line, print, say};
use crate::server_args::ServerArgs;

/// Follow a stream: print what is appended, as it is appended.
///
/// JSON streams are printed from the last 10 messages on, one message per line. Other streams are
/// printed from their end on. Reconnects at the last offset. Ends when the stream is closed, or
/// with Ctrl-C.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// BUCKET/STREAM, or a path under /v1/stream/ or /ds/.
    #[arg(value_name = "STREAM")]
    stream: StreamAddress,

    #[command(flatten)]
    start: Start,

    /// Print one JSON message per line. Fails if the stream is not JSON.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    server: ServerArgs,
}

/// Start position.
#[derive(Debug, Clone, clap::Args)]
#[group(multiple = false)]
struct Start {
    /// Start at this offset. -1 is the earliest available.
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    offset: Option<String>,

    /// Start at this record; JSON streams only.
    #[arg(long, value_name = "N")]
    record: Option<u64>,

    /// Start with the last K records; JSON streams only.
    #[arg(long, short = 'n', value_name = "K")]
    tail_records: Option<u64>,
}

const EXAMPLES: &str = "\
Examples:
  headwater tail demo/hello
  headwater tail demo/hello --offset -1
  headwater tail demo/events -n 100 | jq .kind";

/// Records of a JSON stream that are printed first by default.
const TAIL_RECORDS: u64 = 10;
/// Minimum interval between polls at the end of a stream, even with frequent appends.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) fn run(args: Args) -> Outcome {
    let client = Client::new(&args.server)?;
    let what = format!("follow {}", args.stream);
    let head = client.head(&args.stream, &args.stream.path(), &what)?;
    let content_type = head.promised("content-type")?;
    let json = is_json(content_type);
    if !json && (args.json || args.start.record.is_some() || args.start.tail_records.is_some()) {
        return Err(no_json_lines(&args.stream, content_type));
    }
    let position = match args.start {
        Start { offset: Some(offset), .. } => Position::Start("offset", offset),
        Start { record: Some(record), .. } => Position::Start("record", record.to_string()),
        Start { tail_records, .. } if json => {
            Position::Start("tail_records", tail_records.unwrap_or(TAIL_RECORDS).to_string())
        }
        // An offset instead of `now`, so that no append from here on is missed.
        Start { .. } => Position::Next(head.promised("stream-next-offset")?.to_owned()),
    };
    let mut follower = Follower {
        client,
        stream: args.stream,
        what,
        json,
        position: Shared::new(position),
        cursor: None,
    };
    follower.say_where_to_go_on_when_interrupted()?;
    follower.run()
}

/// Next position to read.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Position {
    /// At an offset from the server.
    Next(String),
    /// At the position from the command line: query parameter and value.
    Start(&'static str, String),
}

/// The next position. Everything before it was printed. Shared with the thread that handles SIGINT.
#[derive(Debug, Clone)]
struct Shared(Arc<Mutex<Position>>);

/// Follows one stream with repeated requests.
struct Follower {
    client: Client,
    stream: StreamAddress,
    what: String,
    json: bool,
    position: Shared,
    /// Cursor from the server, which is sent back, so that caches distinguish followers.
    cursor: Option<String>,
}

/// The last printed page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Printed {
    /// There are more pages.
    Page,
    /// The page reached the current end.
    All,
    /// The page reached the end of a closed stream.
    Last,
}

impl Follower {
    fn run(&mut self) -> Outcome {
        loop {
            let begun = Instant::now();
            match retry::while_unavailable(None, || self.print(self.ask()?))? {
                Printed::Page => {}
                Printed::All => thread::sleep(POLL_INTERVAL.saturating_sub(begun.elapsed())),
                Printed::Last => break,
            }
        }
        end_line()?;
        say(format_args!("{} is closed", self.stream));
        Ok(())
    }

    /// Requests the next page, and waits until there is one.
    fn ask(&self) -> Result<Answer, Failure> {
        let call = self
            .client
            .stream_call(Method::GET, self.stream.path(), &self.stream, &self.what)
            .header_if("accept", self.json.then_some(NDJSON));
        let call = match self.position.get() {
            Position::Next(offset) => call
                .query("offset", offset)
                .query("live", "long-poll")
                .query_if("cursor", self.cursor.as_deref()),
            // The server responds at once, with the next offset.
            Position::Start(name, value) => call.query(name, value),
        };
        call.send(Payload::none())
    }

    /// Prints a response after it was received completely. A response that was cut off is not
    /// printed but requested again.
    fn print(&mut self, answer: Answer) -> Result<Printed, Failure> {
        let next = answer.promised("stream-next-offset")?.to_owned();
        let cursor = answer.header("stream-cursor").map(str::to_owned);
        let at_end = answer.flag("stream-up-to-date");
        let closed = at_end && answer.flag("stream-closed");
        // Servers with only the base protocol return arrays.
        let is_array = self.json && answer.header("content-type").is_some_and(is_json);
        let stands_still =
            answer.nonsense(format_args!("the server returned no progress at offset {next}"));
        let no_array = answer.nonsense("a page of a JSON stream is not an array");
        let mut page = answer.into_bytes(PAGE_BYTES_MAX)?;
        if page.is_empty() && !at_end {
            return Err(stands_still);
        }
        if is_array {
            let array = std::mem::take(&mut page);
            array_to_lines(&array, &mut page).map_err(|_error| no_array)?;
        }
        print(&page)?;
        self.position.set(Position::Next(next));
        self.cursor = cursor;
        Ok(match (closed, at_end) {
            (true, _) => Printed::Last,
            (false, true) => Printed::All,
            (false, false) => Printed::Page,
        })
    }

    fn say_where_to_go_on_when_interrupted(&self) -> Outcome {
        let position = self.position.clone();
        let stream = shell(&self.stream.to_string());
        interrupt::exit_on_sigint(move || {
            if let Position::Next(offset) = position.get() {
                say(format_args!("\nnext: headwater tail {stream} --offset {offset}"));
            }
        })
    }
}

impl Shared {
    fn new(position: Position) -> Self {
        Self(Arc::new(Mutex::new(position)))
    }

    fn get(&self) -> Position {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, position: Position) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = position;
    }
}

//! `headwater tail`: follows a stream.
//!
//! It uses long-polls, which return the stored bytes. Server-sent events are UTF-8 text with
//! normalized line ends.

mod last;

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::Method;

use self::last::{Amount, Last, Part};
use crate::address::StreamAddress;
use crate::answer::{Chat, Joiner};
use crate::client::incarnation::Pin;
use crate::client::link::OrLink;
use crate::client::page::{PAGE_BYTES_MAX, Page, PageEnd, Pages, Position};
use crate::client::server_args::ServerArgs;
use crate::client::{Client, EARLIEST, retry, snapshot, snapshot_body};
use crate::commands::read::{OLDEST, OMIT_JSON, Start, earliest_page, not_json, without_records};
use crate::failure::hint::shell;
use crate::failure::{Exit, Failure, Outcome, unless_missing};
use crate::interrupt;
use crate::json::{array_to_lines, is_json, push_line};
use crate::output::screen::{end_line, print, say};
use crate::parallel::pipeline;
use crate::units::SizeArg;

/// Follow a stream: print what is appended, as it is appended.
///
/// A JSON stream starts with its last 10 messages, one per line. Other streams start at their end,
/// or with the last lines or bytes that -n or -c selects. Reconnects at the last offset. Ends when
/// the stream is closed, when the output pipe is closed, or with Ctrl-C.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES, mut_args(reword))]
pub(crate) struct Args {
    /// BUCKET/STREAM, a path under /v1/stream/ or /ds/, or a signed link.
    stream: OrLink<StreamAddress>,

    #[command(flatten)]
    start: Start,

    /// Start with the last bytes, such as 500 or 64KiB; not for JSON streams.
    #[arg(long, short = 'c', value_name = "SIZE", conflicts_with = "Start")]
    tail_bytes: Option<SizeArg>,

    /// Print the snapshot in place of discarded messages, and continue after it. Without a start
    /// position, also start with the snapshot. Fails if no snapshot covers them.
    #[arg(long)]
    bootstrap: bool,

    /// Print one JSON message per line. Fails if the stream is not JSON.
    #[arg(long)]
    json: bool,

    /// Print an AI answer or chat that Headwater's client packages wrote, as text and from its
    /// beginning. For a chat, each new answer is followed in turn.
    #[arg(long, conflicts_with_all = ["json", "bootstrap"])]
    join: bool,

    #[command(flatten)]
    pin: Pin,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater tail demo/hello
  headwater tail demo/hello --offset oldest
  headwater tail demo/build -n 20
  headwater tail demo/answer-1 --join
  headwater tail demo/doc --bootstrap
  headwater tail demo/events -n 100 | jq .kind";

/// Unlike `read`, this command goes on after the last records.
fn reword(arg: clap::Arg) -> clap::Arg {
    let help = "Start with the last K records of a JSON stream, or lines of another stream";
    if arg.get_id() == "tail_records" { arg.help(help) } else { arg }
}

/// Records of a JSON stream that are printed first by default.
const TAIL_RECORDS: u64 = 10;
/// Minimum interval between polls at the end of a stream, even with frequent appends.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) fn run(mut args: Args) -> Outcome {
    let client = args.stream.client(&args.server)?;
    interrupt::exit_on_closed_stdout();
    let chat = if args.join { Chat::open(&client, &args.stream, &args.pin)? } else { None };
    let Some(mut chat) = chat else { return start(client, args)?.run() };
    (args.stream, args.pin) = (chat.answer(&client)?.into(), Pin::default());
    let followed = start(client, args).and_then(|mut follower| follower.run_chat(&mut chat));
    followed.map_err(|failure| chat.explain(failure))
}

/// The follower at the position of the command line. It has printed the snapshot, if wanted.
fn start(client: Client, args: Args) -> Result<Follower, Failure> {
    let what = format!("follow {}", args.stream);
    let head = client.head(&args.stream, None, &args.pin, &what)?;
    let content_type = head.promised("content-type")?;
    let json = is_json(content_type);
    let start = args.start.parameter();
    let amount = amount(&args, json)?;
    if !json && amount.is_none() && args.start.needs_json() {
        let hint = without_records("tail", &args.stream);
        return Err(not_json(&args.stream, content_type).hint(hint));
    }
    if !json && args.json {
        return Err(not_json(&args.stream, content_type).hint(OMIT_JSON));
    }
    let at_snapshot = args.bootstrap && start.is_none() && amount.is_none();
    // An offset instead of `now`, so that no append from here on is missed.
    let end = || head.promised("stream-next-offset");
    let place = match (amount, start) {
        (Some(Amount::Lines(0) | Amount::Bytes(0)), _) => Place::next(Position::at(end()?)),
        (Some(amount), _) => Place::Last(Last::new(amount, end()?, &what)?),
        (None, Some((name, value))) => Place::Start(name, value),
        _ if at_snapshot || args.join => Place::Start("offset", EARLIEST.to_owned()),
        _ if json => Place::Start("tail_records", TAIL_RECORDS.to_string()),
        _ => Place::next(Position::at(end()?)),
    };
    let mut follower = Follower {
        client,
        joiner: (args.join && json).then(|| Joiner::new(&args.stream)),
        stream: StreamAddress::clone(&args.stream),
        pin: args.pin,
        what,
        json,
        bootstrap: args.bootstrap,
        place,
        is_closed: false,
    };
    follower.output(Vec::new()).print()?;
    interrupt::exit_on_sigint()?;
    if at_snapshot {
        follower.print_snapshot()?;
    }
    Ok(follower)
}

/// What `-n` or `-c` asks for, if the stream is not JSON.
fn amount(args: &Args, is_json: bool) -> Result<Option<Amount>, Failure> {
    match (args.tail_bytes, args.start.tail_records()) {
        (Some(_), _) if is_json => {
            let what = format!("-c would cut the JSON messages of {}", args.stream);
            Err(Failure::new(Exit::Usage, what).hint("-n starts with the last messages"))
        }
        (Some(SizeArg(bytes)), _) => Ok(Some(Amount::Bytes(bytes))),
        (None, Some(lines)) if !is_json && lines.has_plus => {
            let failure = Failure::new(Exit::Usage, "-n counts lines only from the end");
            Err(failure.hint("--offset oldest starts at the beginning"))
        }
        (None, lines) => Ok(lines.filter(|_| !is_json).map(|lines| Amount::Lines(lines.value))),
    }
}

/// Where the next page begins.
enum Place {
    /// At an offset from the server.
    Next(Position),
    /// At the position from the command line: query parameter and value.
    Start(&'static str, String),
    /// At the last lines or bytes.
    Last(Last),
}

impl Place {
    /// A long-poll responds at once if there are messages. So the command need not know that it is
    /// up to date, and follows through a proxy that drops that header.
    fn next(position: Position) -> Self {
        Self::Next(position.waiting())
    }

    /// The offset from the server.
    fn offset(&self) -> Option<&str> {
        let Self::Next(position) = self else { return None };
        position.offset()
    }
}

/// Follows one stream with repeated requests.
struct Follower {
    client: Client,
    stream: StreamAddress,
    pin: Pin,
    what: String,
    json: bool,
    bootstrap: bool,
    joiner: Option<Joiner>,
    /// Everything before it was printed.
    place: Place,
    /// Whether that is the end of a closed stream.
    is_closed: bool,
}

/// Bytes for stdout, and the command that continues after them.
#[derive(Default)]
struct Output {
    bytes: Vec<u8>,
    next_command: Option<String>,
}

/// Prints on another thread, once the previous output is complete.
type Printer<'a> = &'a dyn Fn(Output) -> Outcome;

impl Output {
    fn print(self) -> Outcome {
        print(&self.bytes)?;
        self.next_command.into_iter().for_each(interrupt::set_exit_note);
        Ok(())
    }
}

impl Follower {
    fn run(&mut self) -> Outcome {
        let follow = |printer: Printer<'_>| {
            while !self.is_closed {
                retry::follow_once(|| self.step(printer))?;
            }
            Ok(())
        };
        pipeline(follow, Output::print)?;
        if let Some(joiner) = &mut self.joiner {
            return joiner.finish();
        }
        end_line()?;
        say(format_args!("{} is closed", self.stream));
        Ok(())
    }

    /// Follows the current answer of `chat`, and then each later one.
    fn run_chat(&mut self, chat: &mut Chat) -> Outcome {
        self.run()?;
        while let Some(joiner) = &mut self.joiner
            && chat.wait_for_turn(&self.client, joiner)?
        {
            (self.stream, self.pin) = (chat.answer(&self.client)?, Pin::default());
            self.what = format!("follow {}", self.stream);
            (self.place, self.is_closed) = (Place::Start("offset", EARLIEST.to_owned()), false);
            // A chat keeps only its last two answers.
            if unless_missing(self.run())?.is_none() {
                say(format_args!("skipping {}, which no longer exists", self.stream));
            }
        }
        Ok(())
    }

    /// Prints the next page, or the snapshot in its place. Returns the least time from its request
    /// to the next one.
    fn step(&mut self, printer: Printer<'_>) -> Result<Option<Duration>, Failure> {
        match self.ask() {
            Ok(part) => self.print(part, printer),
            Err(failure) if failure.retained_offset().is_none() => Err(failure),
            Err(_discarded) if self.bootstrap => {
                printer(Output::default())?;
                self.print_snapshot().map(|()| Some(POLL_INTERVAL))
            }
            Err(discarded) if discarded.is_gap() => Err(discarded.hint(format!(
                "`headwater tail {} --offset oldest` follows the messages that are left",
                shell(&self.stream.to_string())
            ))),
            Err(discarded) => Err(discarded.hint(format!(
                "`headwater tail {} --bootstrap` prints the snapshot and continues after it",
                shell(&self.stream.to_string())
            ))),
        }
    }

    /// Requests the next page, and waits until there is one.
    fn ask(&self) -> Result<Part, Failure> {
        let Self { client, stream, pin, what, .. } = self;
        let as_lines = self.json && self.joiner.is_none();
        let pages = Pages { client, stream, pin, what, as_lines };
        let page = match &self.place {
            Place::Last(last) => return last.first_page(&pages),
            Place::Next(position) => pages.request_at(position),
            Place::Start(_, value) if value == OLDEST || (value == EARLIEST && !self.bootstrap) => {
                earliest_page(&pages)
            }
            // The server responds at once, with the next offset.
            Place::Start(name, value) => pages.request_start(name, value),
        };
        page.map(Part::from)
    }

    /// Prints the snapshot and moves to its offset. Does nothing if there is none, or if it was
    /// replaced during the request.
    fn print_snapshot(&mut self) -> Outcome {
        let call = self
            .client
            .stream_call(Method::GET, &self.stream, Some("snapshot"), &self.what)
            .pinned(&self.pin);
        let Some(mut response) = unless_missing(call.send())? else { return Ok(()) };
        let offset = response.promised("stream-snapshot-offset")?.to_owned();
        let is_json = is_json(response.promised("content-type")?);
        end_line()?;
        snapshot::refuse_placeholder(&response, &self.stream, &self.what)?;
        let info = self.client.stream_call(Method::GET, &self.stream, Some("info"), &self.what);
        let body = snapshot_body::receive(&mut response, info, PAGE_BYTES_MAX)?;
        if body.is_empty() {
            say(format_args!("skipping to offset {offset}, where the snapshot is empty"));
        } else {
            say(format_args!("the snapshot replaces the messages before offset {offset}"));
            print(&if self.json { snapshot_line(&body, is_json) } else { body })?;
        }
        self.place = Place::next(Position::at(&offset));
        self.output(Vec::new()).print()
    }

    /// Prints a response after it was received completely. A response that was cut off is not
    /// printed but requested again.
    fn print(&mut self, part: Part, printer: Printer<'_>) -> Result<Option<Duration>, Failure> {
        let Part { mut page, skipped_len } = part;
        let (end, interval) = match &self.place {
            Place::Next(position) => {
                let end = self.checked_end(&page, position)?;
                let interval = position.interval_after(&end);
                (end, interval)
            }
            Place::Start(..) | Place::Last(_) => (page.end()?, None),
        };
        // Servers with only the base protocol return arrays.
        let is_array = self.json && page.is_array();
        let mut body = page.receive(self.json)?;
        if body.is_empty() && !end.is_up_to_date {
            return Err(page.no_progress(&end));
        }
        if let Some(joiner) = &mut self.joiner {
            joiner.print(&std::mem::take(&mut body))?;
        } else if is_array {
            let array = std::mem::take(&mut body);
            array_to_lines(&array, &mut body).map_err(|_error| {
                page.response.protocol_error("a page of a JSON stream is not an array")
            })?;
        }
        body.drain(..skipped_len.min(body.len()));
        let at_end = end.is_up_to_date;
        self.is_closed = at_end && end.is_closed;
        self.place = Place::next(end.into());
        // While the stream has more pages, the next one arrives during the output of this one.
        if at_end || self.joiner.is_some() {
            printer(Output::default())?;
            self.output(body).print()?;
        } else {
            printer(self.output(body))?;
        }
        Ok(interval.or((at_end && !self.is_closed).then_some(POLL_INTERVAL)))
    }

    /// Where the stream goes on after `page`, which was requested at `position`.
    fn checked_end(&self, page: &Page, position: &Position) -> Result<PageEnd, Failure> {
        let (end, (_, offset)) = (page.end()?, position.parameter());
        match page.response.check_reaches(offset) {
            // It is the same stream, so the user waits for an offset beyond its end.
            Err(_shorter) if self.pin.incarnation().is_some() => {
                Ok(PageEnd { offset: offset.to_owned(), ..end })
            }
            checked => checked.map(|()| end),
        }
    }

    /// The output of `bytes` that end at the current position.
    fn output(&self, bytes: Vec<u8>) -> Output {
        let Some(offset) = self.place.offset() else {
            return Output { bytes, next_command: None };
        };
        let stream = shell(&self.stream.to_string());
        let pin = self.pin.incarnation().map(|id| format!(" --incarnation {}", shell(id)));
        let pin = pin.unwrap_or_default();
        let join = if self.joiner.is_some() { " --join" } else { "" };
        let next = format!("next: headwater tail {stream} --offset {offset}{pin}{join}");
        Output { bytes, next_command: Some(next) }
    }
}

/// A snapshot as one line of JSON. Other content becomes a string in base64.
fn snapshot_line(body: &[u8], is_json: bool) -> Vec<u8> {
    if !is_json {
        return format!("\"{}\"\n", BASE64.encode(body)).into_bytes();
    }
    let mut line = Vec::new();
    push_line(body.trim_ascii(), &mut line);
    line
}

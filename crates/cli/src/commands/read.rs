//! `headwater read`: reads a stream up to its current end.

use std::cell::LazyCell;
use std::num::ParseIntError;
use std::str::FromStr;

use headwater_offline_commands::WallTime;

use crate::address::StreamAddress;
use crate::answer::{Chat, Joiner};
use crate::client::incarnation::Pin;
use crate::client::link::OrLink;
use crate::client::page::{NDJSON, Page, Pages, Position, reaches};
use crate::client::server_args::ServerArgs;
use crate::client::{Client, EARLIEST, snapshot};
use crate::failure::hint::shell;
use crate::failure::{Exit, Failure, Outcome};
use crate::json::{elements, is_json, media_type};
use crate::output::screen::{print, say};
use crate::parallel::pipeline;
use crate::source::point_in_time::time;

/// Read a stream up to its current end.
///
/// Prints the stored bytes. A JSON stream is printed as one array, or with --json as one message
/// per line. If the beginning was discarded, the output starts at the retained offset. The
/// command ends even if a writer is faster than the reader of its output. Its last page can include
/// messages that were appended after it began.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// BUCKET/STREAM, a path under /v1/stream/ or /ds/, or a signed link.
    stream: OrLink<StreamAddress>,

    #[command(flatten)]
    start: Start,

    /// Print one message per line; JSON streams only.
    #[arg(long)]
    json: bool,

    /// Print an AI answer or chat that Headwater's client packages wrote, as text.
    #[arg(long, conflicts_with = "json")]
    join: bool,

    #[command(flatten)]
    pin: Pin,

    #[command(flatten)]
    server: ServerArgs,
}

/// Start position. The default is the earliest available byte.
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
pub(crate) struct Start {
    /// Start at this offset. `oldest` is the earliest available.
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    offset: Option<String>,

    /// Start at this record; JSON streams only.
    #[arg(long, value_name = "N")]
    record: Option<u64>,

    /// Read only the last K records; JSON streams only.
    #[arg(long, short = 'n', value_name = "K")]
    tail_records: Option<Count>,

    /// Start at a time, such as 2026-03-01T14:30:00Z, or a duration ago, such as 15m; JSON streams
    /// only.
    #[arg(long, value_name = "TIME", value_parser = time)]
    since: Option<WallTime>,
}

/// The value of `-n`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Count {
    pub(crate) value: u64,
    /// With a plus sign, the `tail` of Unix counts from the beginning.
    pub(crate) has_plus: bool,
}

impl FromStr for Count {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        Ok(Self { value: text.parse()?, has_plus: text.starts_with('+') })
    }
}

impl Start {
    pub(crate) fn tail_records(&self) -> Option<Count> {
        self.tail_records
    }

    /// Whether the position is one that only JSON streams have.
    pub(crate) fn needs_json(&self) -> bool {
        self.parameter().is_some_and(|(name, _)| name != "offset")
    }

    /// The query parameter for the position, if one is given.
    pub(crate) fn parameter(&self) -> Option<(&'static str, String)> {
        match self {
            Self { offset: Some(offset), .. } => Some(("offset", offset.clone())),
            Self { record: Some(record), .. } => Some(("record", record.to_string())),
            Self { since: Some(time), .. } => Some(("since", time.0.to_string())),
            Self { tail_records, .. } => Some(("tail_records", (*tail_records)?.value.to_string())),
        }
    }
}

const EXAMPLES: &str = "\
Examples:
  headwater read demo/hello
  headwater read demo/hello --offset 00000000000000000042
  headwater read demo/events --tail-records 10 --json | jq .kind
  headwater read demo/answer-1 --join";

/// The offset that stands for the retained offset. [`earliest_page`] resolves it on any server.
pub(crate) const OLDEST: &str = "oldest";

pub(crate) fn run(mut args: Args) -> Outcome {
    let client = args.stream.client(&args.server)?;
    let chat = if args.join { Chat::open(&client, &args.stream, &args.pin)? } else { None };
    let Some(mut chat) = chat else { return read(&client, &args, None) };
    (args.stream, args.pin) = (chat.answer(&client)?.into(), Pin::default());
    read(&client, &args, Some(&mut chat)).map_err(|failure| chat.explain(failure))
}

/// If the stream is the answer of `chat`, its changes follow.
fn read(client: &Client, args: &Args, chat: Option<&mut Chat>) -> Outcome {
    let what = format!("read {}", args.stream);
    let pages =
        Pages { client, stream: &args.stream, pin: &args.pin, what: &what, as_lines: args.json };
    let mut page = match args.start.parameter() {
        Some((name, value)) if value != EARLIEST && value != OLDEST => {
            pages.request_start(name, &value).map_err(|failure| match failure.code() {
                Some("RECORDS_NEED_JSON") => failure.hint(without_records("read", &args.stream)),
                _ => failure,
            })?
        }
        _ => earliest_page(&pages)?,
    };
    let content_type = pages.content_type(&page)?;
    if args.json && media_type(&content_type) != NDJSON {
        return Err(not_json(&args.stream, &content_type).hint(OMIT_JSON));
    }
    let mut joiner = (args.join && is_json(&content_type)).then(|| Joiner::new(&args.stream));
    // The arrays of all pages are joined into one, without changing the messages.
    let (is_array, mut has_begun) = (!args.json && is_json(&content_type), false);
    // Behind a faster writer, no page is up to date. If the first page is not the last, the tail
    // must be beyond it; any other is an old response from a cache.
    let mut end = page.end()?;
    let first_end = end.offset.clone();
    let tail = LazyCell::new(|| pages.tail().filter(|tail| !reaches(&first_end, tail)));
    let read_pages = |print_array: &dyn Fn(Vec<u8>) -> Outcome| loop {
        let (next, mut is_last) = (&end.offset, end.is_up_to_date);
        let mut compare_with_tail =
            || is_last = is_last || tail.as_deref().is_some_and(|tail| reaches(next, tail));
        if let Some(joiner) = &mut joiner {
            let body = page.receive(true)?;
            compare_with_tail();
            joiner.print(&body)?;
        } else if is_array {
            let body = page.receive(true)?;
            compare_with_tail();
            if elements(&body).is_none() {
                return Err(page
                    .response
                    .protocol_error("a page of a JSON stream is not an array"));
            }
            print_array(body)?;
        } else {
            page.print_after(compare_with_tail)?;
        }
        if is_last {
            return Ok(());
        }
        let position = Position::at(next);
        page = pages.request_at(&position)?;
        page.response.check_reaches(next)?;
        end = page.end_after(&position)?;
    };
    pipeline(read_pages, |array| {
        let Some(inner) = elements(&array).filter(|inner| !inner.is_empty()) else { return Ok(()) };
        print(if has_begun { b"," } else { b"[" })?;
        has_begun = true;
        print(inner)
    })?;
    if let Some(mut joiner) = joiner {
        chat.map_or(Ok(()), |chat| chat.print_changes(&mut joiner))?;
        joiner.finish()?;
    } else if is_array {
        print(if has_begun { b"]" } else { b"[]" })?;
    }
    Ok(())
}

/// Requests the first page that was not discarded.
pub(crate) fn earliest_page(pages: &Pages<'_>) -> Result<Page, Failure> {
    let mut offset = EARLIEST.to_owned();
    // A retention rule can move the boundary again between two requests.
    let page = loop {
        match pages.request(&[("offset", &offset)]) {
            Ok(page) => break page,
            Err(failure) => match failure.retained_offset() {
                Some(retained) if retained > offset.as_str() => retained.clone_into(&mut offset),
                _ => return Err(failure),
            },
        }
    };
    if offset != EARLIEST && snapshot::is_placeholder(&page.response) {
        say(format_args!(
            "starting at offset {offset}, since a retention rule has discarded earlier messages"
        ));
    } else if offset != EARLIEST {
        say(format_args!(
            "starting at offset {offset}, since earlier messages were discarded; `headwater \
             bootstrap {}` includes the snapshot",
            shell(&pages.stream.to_string())
        ));
    }
    Ok(page)
}

/// The error for a flag that needs a JSON stream.
pub(crate) fn not_json(stream: &StreamAddress, content_type: &str) -> Failure {
    let what = format!("{stream} has no JSON messages: its content type is {content_type}");
    Failure::new(Exit::Usage, what)
}

pub(crate) const OMIT_JSON: &str = "omit --json to get the bytes";

/// The hint for a position that only JSON streams have. `verb` is `read` or `tail`.
pub(crate) fn without_records(verb: &str, stream: &StreamAddress) -> String {
    let stream = shell(&stream.to_string());
    format!(
        "only JSON streams have records and times; `headwater {verb} {stream} --offset oldest` \
         starts at the beginning, and `headwater tail {stream} -n 10` at the last lines"
    )
}

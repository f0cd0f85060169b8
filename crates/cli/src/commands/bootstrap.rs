//! `headwater bootstrap`: the snapshot and all later messages, as one consistent state.

mod printer;

use std::io;

use http::Method;

use self::printer::Printer;
use crate::address::StreamAddress;
use crate::client::incarnation::Pin;
use crate::client::link::OrLink;
use crate::client::multipart::Parts;
use crate::client::page::FRAMES;
use crate::client::server_args::ServerArgs;
use crate::client::{Call, Client, Response, retry, snapshot};
use crate::copy::stream_reader::page::frames;
use crate::failure::{Exit, Failure, Outcome};
use crate::json::is_json;
use crate::output::screen::{Field, json_line, print};

/// Print the snapshot of a stream and all later messages.
///
/// Prints the bytes without separators; on a JSON stream, each part ends with a newline. With
/// --json, the first line has the response headers. Each further line has one part, in `text` if it
/// is UTF-8, else in `base64`. The member `part` is `head`, `snapshot` or `message`.
///
/// Exits with 3 if messages were discarded that no snapshot covers. `headwater read` prints the
/// messages that are left.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// BUCKET/STREAM, a path under /v1/stream/ or /ds/, or a signed link.
    stream: OrLink<StreamAddress>,

    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    pin: Pin,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater bootstrap demo/doc > doc.bin
  headwater bootstrap demo/events --json | jq -r 'select(.part == \"message\") | .text'";

/// Retries of each request after a cut. Together they wait for about half a minute.
const RETRIES_MAX: u64 = 12;

pub(crate) fn run(args: &Args) -> Outcome {
    let mut download = Download {
        client: args.stream.client(&args.server)?,
        args,
        what: format!("bootstrap {}", args.stream),
        printer: Printer::new(args.json),
        position: None,
    };
    let response = download.call(Some("bootstrap")).send()?;
    response.check_stream_headers()?;
    snapshot::refuse_placeholder(&response, &args.stream, &download.what)?;

    let head: [Field; 7] = [
        ("part", "head".into()),
        ("snapshot_offset", response.text("stream-snapshot-offset")),
        ("snapshot_digest", response.text("stream-snapshot-digest")),
        ("next_offset", response.text("stream-next-offset")),
        ("up_to_date", response.flag("stream-up-to-date").into()),
        ("closed", response.flag("stream-closed").into()),
        ("incarnation", response.text("stream-incarnation")),
    ];
    let extent = Extent::of(&response);
    let mut body = Body::open(response)?;
    if args.json {
        print(json_line(&head).as_bytes())?;
    }
    match (download.print_all(&mut body, &extent), extent.end) {
        (Err(cut), Some(end)) if cut.is_transient() => download.resume(&extent, end),
        (outcome, _) => outcome,
    }
}

/// What a bootstrap contains, according to its headers.
struct Extent {
    has_snapshot: bool,
    snapshot_digest: Option<String>,
    /// The offset of the first message.
    start: u64,
    /// The offset behind the last message, if the offsets of the server count bytes.
    end: Option<u64>,
}

impl Extent {
    fn of(response: &Response) -> Self {
        let offset = |name| response.number(name).as_u64();
        let start = offset("stream-snapshot-offset").or(offset("stream-retained-offset"));
        Self {
            has_snapshot: response.header("stream-snapshot-offset") != Some("-1"),
            snapshot_digest: response.header("stream-snapshot-digest").map(str::to_owned),
            start: start.unwrap_or(0),
            end: offset("stream-next-offset"),
        }
    }
}

/// The body of a bootstrap.
struct Body {
    parts: Parts<Box<dyn io::Read>>,
    lost: Box<dyn Fn(&io::Error) -> Failure>,
}

impl Body {
    fn open(response: Response) -> Result<Self, Failure> {
        let content_type = response.promised("content-type")?.to_owned();
        let protocol_error = response.protocol_error("the response is not multipart");
        let lost = Box::new(response.on_lost());
        let reader: Box<dyn io::Read> = Box::new(response.into_spool());
        Ok(Self { parts: Parts::new(reader, &content_type).ok_or(protocol_error)?, lost })
    }

    /// Gives the next part to `printer`, and returns its content type. `None` after the last one.
    fn copy_part(&mut self, printer: &mut Printer) -> Result<Option<String>, Failure> {
        let content_type = self.parts.next_part().map_err(|error| (self.lost)(&error))?;
        printer.begin_part();
        while let Some(piece) = self.parts.next_piece().map_err(|error| (self.lost)(&error))? {
            printer.push(piece)?;
        }
        Ok(content_type)
    }
}

/// Prints each byte of a bootstrap once, however often its responses are cut.
struct Download<'a> {
    client: Client,
    args: &'a Args,
    what: String,
    printer: Printer,
    /// The offset of the next message. `None` until the snapshot is printed.
    position: Option<u64>,
}

impl Download<'_> {
    fn call(&self, resource: Option<&str>) -> Call<'_> {
        let call = self.client.stream_call(Method::GET, &self.args.stream, resource, &self.what);
        call.pinned(&self.args.pin)
    }

    fn print_all(&mut self, body: &mut Body, extent: &Extent) -> Outcome {
        self.print_snapshot(body, extent)?;
        while let Some(content_type) = body.copy_part(&mut self.printer)? {
            self.end_message(&content_type)?;
        }
        Ok(())
    }

    fn print_snapshot(&mut self, body: &mut Body, extent: &Extent) -> Outcome {
        if let Some(content_type) = body.copy_part(&mut self.printer)?
            && (extent.has_snapshot || !self.args.json)
        {
            self.printer.end_part("snapshot", &content_type)?;
        }
        self.position = Some(extent.start);
        Ok(())
    }

    fn end_message(&mut self, content_type: &str) -> Outcome {
        // Offsets count a separator behind each JSON message.
        let stored_len = self.printer.part_len() as u64 + u64::from(is_json(content_type));
        self.position = self.position.map(|position| position + stored_len);
        self.printer.end_part("message", content_type)
    }

    /// Prints what the first response has left out, up to its `end`.
    fn resume(&mut self, extent: &Extent, end: u64) -> Outcome {
        let retries = Some(RETRIES_MAX);
        if self.position.is_none() {
            retry::while_unavailable(retries, || self.resume_snapshot(extent))?;
        }
        if !self.is_before(end) {
            return Ok(());
        }
        let head = retry::while_unavailable(retries, || {
            self.client.head(&self.args.stream, None, &self.args.pin, &self.what)
        })?;
        let content_type = head.promised("content-type")?;
        while self.is_before(end) {
            retry::while_unavailable(retries, || self.print_page(content_type, end))?;
        }
        Ok(())
    }

    fn is_before(&self, end: u64) -> bool {
        self.position.is_some_and(|position| position < end)
    }

    fn resume_snapshot(&mut self, extent: &Extent) -> Outcome {
        let response = self.call(Some("bootstrap")).send()?;
        let current = Extent::of(&response);
        if current.start != extent.start || current.snapshot_digest != extent.snapshot_digest {
            return Err(Failure::new(Exit::Conflict, format!("cannot {}", self.what))
                .causes(["the response was cut off, and the snapshot was replaced meanwhile"])
                .hint("discard the output, and run the command again"));
        }
        self.print_snapshot(&mut Body::open(response)?, extent)
    }

    /// Prints the messages of the next page that are before `end`.
    fn print_page(&mut self, content_type: &str, end: u64) -> Outcome {
        let start = self.position;
        let offset = format!("{:020}", start.unwrap_or_default());
        let response = self.call(None).query("offset", &offset).header("accept", FRAMES).send()?;
        let no_progress = response
            .protocol_error(format_args!("the server returned no progress at offset {offset}"));
        frames(response, Response::into_spool, &mut |message| {
            if !self.is_before(end) {
                return Ok(());
            }
            self.printer.begin_part();
            self.printer.push(message)?;
            self.end_message(content_type)
        })?;
        if self.position == start && self.is_before(end) { Err(no_progress) } else { Ok(()) }
    }
}

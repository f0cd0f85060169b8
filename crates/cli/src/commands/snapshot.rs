//! `headwater snapshot`: publishes, gets and shows the snapshot of a stream.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::os::fd::AsFd as _;

use headwater_client::escape;
use http::Method;

use crate::address::StreamAddress;
use crate::client::incarnation::Pin;
use crate::client::link::OrLink;
use crate::client::server_args::{RecordArgs, ServerArgs};
use crate::client::snapshot::{is_placeholder, refuse_placeholder};
use crate::client::snapshot_body::SnapshotBody;
use crate::client::upload::{Pipe, WholeFile};
use crate::client::{Client, Response};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{Field, Screen, pump};

/// Publish, get or show the snapshot of a stream.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum Verb {
    /// Publish a snapshot of the stream's state at an offset.
    ///
    /// For /ds/BUCKET/STREAM, the data up to that offset is also discarded. In that case, an empty
    /// input needs --yes.
    #[command(after_help = "Examples:\n  \
        headwater snapshot put demo/doc doc.bin --offset 00000000000000004096\n  \
        make-state | headwater snapshot put demo/events - --record 1000 \
        --content-type application/json")]
    Put(Put),
    /// Write the snapshot to stdout.
    #[command(after_help = "Example:\n  headwater snapshot get demo/doc > doc.bin")]
    Get(Get),
    /// Show the snapshot's offset, digest, type and size.
    #[command(after_help = "Example:\n  headwater snapshot show demo/doc --json | jq -r .offset")]
    Show(Show),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Put {
    /// BUCKET/STREAM, or a path under /v1/stream/ or /ds/.
    stream: StreamAddress,

    /// File to publish. `-` reads stdin.
    file: String,

    /// The snapshot covers the stream up to this offset.
    #[arg(long, value_name = "OFFSET", required_unless_present = "record")]
    offset: Option<String>,

    /// The snapshot covers the stream up to, not including, this record; JSON streams only.
    #[arg(long, value_name = "N", conflicts_with = "offset")]
    record: Option<u64>,

    /// Content type [default: application/octet-stream].
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,

    /// Publish only if the current snapshot has this digest.
    #[arg(long = "match", value_name = "DIGEST")]
    expected: Option<String>,

    /// Under /ds/, publish even an empty input.
    #[arg(long, short)]
    yes: bool,

    /// Print one JSON object.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    pin: Pin,

    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Get {
    /// BUCKET/STREAM, a path under /v1/stream/ or /ds/, or a signed link.
    stream: OrLink<StreamAddress>,

    /// Offset of the snapshot [default: the current one].
    #[arg(long, value_name = "OFFSET")]
    offset: Option<String>,

    #[command(flatten)]
    pin: Pin,

    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Show {
    /// BUCKET/STREAM, a path under /v1/stream/ or /ds/, or a signed link.
    stream: OrLink<StreamAddress>,

    #[command(flatten)]
    common: RecordArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater snapshot put demo/doc doc.bin --offset 00000000000000004096
  headwater snapshot get demo/doc > doc.bin";

pub(crate) fn run(verb: Verb, screen: Screen) -> Outcome {
    match verb {
        Verb::Put(args) => put(&args, screen),
        Verb::Get(args) => get(&args),
        Verb::Show(args) => show(&args, screen),
    }
}

fn put(args: &Put, screen: Screen) -> Outcome {
    let Input { file, length } = open(&args.file)?;
    let what = format!("publish a snapshot of {}", args.stream);
    let client = Client::new(&args.server)?;
    let mut reader = BufReader::new(file);
    // A failed program before a pipe leaves an empty input.
    if args.stream.publish_discards()
        && !args.yes
        && reader
            .fill_buf()
            .map_err(|error| unreadable(&args.file, &error))?
            .trim_ascii()
            .is_empty()
    {
        return Err(Failure::new(Exit::Failed, format!("cannot {what}"))
            .causes(["the input is empty, and the snapshot would discard the history before it"])
            .hint("check the program that makes the state; --yes publishes an empty snapshot"));
    }
    let call = client
        .stream_call(Method::PUT, &args.stream, Some(&resource(args.offset.as_deref())), what)
        .pinned(&args.pin)
        .query_if("record", args.record)
        .header_if("content-type", args.content_type.as_deref())
        .header_if("stream-snapshot-match", args.expected.as_deref());
    let response = match length {
        Some(_) => call.upload(WholeFile(reader.into_inner()), length)?,
        None => call.upload(Pipe::new(reader), None)?,
    };
    let fields: [Field; 4] = [
        ("offset", response.text("stream-snapshot-offset")),
        ("digest", response.text("stream-snapshot-digest")),
        ("retained_offset", response.text("stream-retained-offset")),
        ("next_offset", response.text("stream-next-offset")),
    ];
    screen.record(&fields, args.json)
}

fn resource(offset: Option<&str>) -> String {
    offset.map_or("snapshot".to_owned(), |offset| format!("snapshot/{}", escape(offset)))
}

struct Input {
    file: File,
    /// The length of a regular file. Stdin and pipes are sent in chunks.
    length: Option<u64>,
}

fn open(name: &str) -> Result<Input, Failure> {
    let unreadable = |error| unreadable(name, &error);
    if name == "-" {
        let stdin = io::stdin().as_fd().try_clone_to_owned().map_err(unreadable)?;
        return Ok(Input { file: stdin.into(), length: None });
    }
    let file = File::open(name).map_err(unreadable)?;
    let metadata = file.metadata().map_err(unreadable)?;
    if metadata.is_dir() {
        return Err(unreadable(io::ErrorKind::IsADirectory.into()));
    }
    Ok(Input { file, length: metadata.is_file().then_some(metadata.len()) })
}

fn unreadable(name: &str, error: &io::Error) -> Failure {
    Failure::because(Exit::Failed, format!("cannot read {name}"), error)
}

/// Without an offset, the server redirects to the current snapshot.
fn get(args: &Get) -> Outcome {
    let what = format!("get the snapshot of {}", args.stream);
    let client = args.stream.client(&args.server)?;
    let response = client
        .stream_call(Method::GET, &args.stream, Some(&resource(args.offset.as_deref())), &what)
        .pinned(&args.pin)
        .send()?;
    response.warn_without_stream_headers();
    refuse_placeholder(&response, &args.stream, &what)?;
    let lost = response.on_lost();
    let info = client.stream_call(Method::GET, &args.stream, Some("info"), &what);
    pump(&mut SnapshotBody::new(response, Some(info), Response::into_spool), lost, |_piece| {})
}

fn show(args: &Show, screen: Screen) -> Outcome {
    let client = args.stream.client(&args.common.server)?;
    let what = format!("look at the snapshot of {}", args.stream);
    let response = client.head(&args.stream, Some("snapshot"), &Pin::default(), &what)?;
    response.warn_without_stream_headers();
    let fields: [Field; 7] = [
        ("offset", response.text("stream-snapshot-offset")),
        ("digest", response.text("stream-snapshot-digest")),
        ("content_type", response.text("content-type")),
        ("bytes", response.number("content-length")),
        ("up_to_date", response.flag("stream-up-to-date").into()),
        ("placeholder", is_placeholder(&response).into()),
        ("incarnation", response.text("stream-incarnation")),
    ];
    screen.record(&fields, args.common.json)
}

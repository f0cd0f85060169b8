//! `headwater bootstrap`: the snapshot and all later messages, in one consistent response.

use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::Method;

use crate::address::StreamAddress;
use crate::client::incarnation::Pin;
use crate::client::multipart::Parts;
use crate::client::server_args::ServerArgs;
use crate::client::{Client, snapshot};
use crate::failure::{Failure, Outcome};
use crate::json::is_json;
use crate::output::screen::{Field, json_line, print};

/// Print the snapshot of a stream and all later messages.
///
/// Prints the bytes without separators; on a JSON stream, each part ends with a newline. With
/// --json, the first line has the response headers. Each further line has one part, in `text` if it
/// is UTF-8, else in `base64`. The member `part` is `head`, `snapshot` or `message`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// BUCKET/STREAM, or a path under /v1/stream/ or /ds/.
    stream: StreamAddress,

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

/// Maximum part with `--json`, which keeps a part in memory. The server's default limit for
/// snapshots is 128 MiB.
const PART_BYTES_MAX: usize = 1 << 30;

pub(crate) fn run(args: &Args) -> Outcome {
    let client = Client::new(&args.server)?;
    let what = format!("bootstrap {}", args.stream);
    let answer = client
        .stream_call(Method::GET, &args.stream, Some("bootstrap"), what)
        .pinned(&args.pin)
        .send()?;
    snapshot::report_placeholder(&answer);

    let head: [Field; 8] = [
        ("part", "head".into()),
        ("snapshot_offset", answer.text("stream-snapshot-offset")),
        ("snapshot_digest", answer.text("stream-snapshot-digest")),
        ("next_offset", answer.text("stream-next-offset")),
        ("up_to_date", answer.flag("stream-up-to-date").into()),
        ("closed", answer.flag("stream-closed").into()),
        ("snapshot_placeholder", snapshot::is_placeholder(&answer).into()),
        ("incarnation", answer.text("stream-incarnation")),
    ];
    let has_snapshot = answer.header("stream-snapshot-offset") != Some("-1");
    let content_type = answer.promised("content-type")?.to_owned();
    let protocol_error = answer.protocol_error("the response is not multipart");
    let lost = answer.on_lost();
    let mut parts = Parts::new(answer.into_reader(), &content_type).ok_or(protocol_error)?;

    if args.json {
        print(json_line(&head).as_bytes())?;
        print_objects(&mut parts, has_snapshot, &lost)
    } else {
        print_bytes(&mut parts, &lost)
    }
}

/// Converts an error while reading the response.
type Lost<'a> = &'a dyn Fn(&io::Error) -> Failure;

fn print_bytes(parts: &mut Parts<impl io::Read>, lost: Lost<'_>) -> Outcome {
    while let Some(content_type) = parts.next_part().map_err(|e| lost(&e))? {
        while let Some(piece) = parts.next_piece().map_err(|e| lost(&e))? {
            print(piece)?;
        }
        if is_json(&content_type) {
            print(b"\n")?;
        }
    }
    Ok(())
}

fn print_objects(parts: &mut Parts<impl io::Read>, has_snapshot: bool, lost: Lost<'_>) -> Outcome {
    let mut is_first = true;
    while let Some(content_type) = parts.next_part().map_err(|e| lost(&e))? {
        let mut body = Vec::new();
        while let Some(piece) = parts.next_piece().map_err(|e| lost(&e))? {
            if body.len() + piece.len() > PART_BYTES_MAX {
                return Err(lost(&io::Error::other("a part is larger than 1 GiB")));
            }
            body.extend_from_slice(piece);
        }
        let is_snapshot = std::mem::take(&mut is_first);
        if is_snapshot && !has_snapshot {
            continue;
        }
        let part = if is_snapshot { "snapshot" } else { "message" };
        let bytes: Field = match String::from_utf8(body) {
            Ok(text) => ("text", text.into()),
            Err(error) => ("base64", BASE64.encode(error.as_bytes()).into()),
        };
        let fields = [("part", part.into()), ("content_type", content_type.into()), bytes];
        print(json_line(&fields).as_bytes())?;
    }
    Ok(())
}

//! `headwater ls`: lists buckets, or the streams of a bucket.

use crate::address::encode;
use crate::client::Client;
use crate::failure::Outcome;
use crate::hint::Subject;
use crate::listing::{Column, Kind, Listing};
use crate::screen::Screen;
use crate::server_args::ServerArgs;

/// List buckets, or the streams of a bucket.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// List the streams of this bucket [default: list the buckets].
    #[arg(value_name = "BUCKET", conflicts_with = "base")]
    bucket: Option<String>,

    /// List only names with this prefix.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,

    /// List the streams under /v1/stream/, which are in no bucket.
    #[arg(long)]
    base: bool,

    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Columns of streams: stream_id (path with --base), status, content_type, tail_offset,
snapshot_offset, retained_offset, created_at_ms, last_write_at_ms, next_record
Columns of buckets: bucket_id, streams, created_at_ms

Examples:
  headwater ls
  headwater ls demo --prefix orders-
  headwater ls demo --json | jq -r 'select(.status == \"Closed\") | .stream_id'";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    // If the URL ends in `/v1/stream`, names are base-protocol paths.
    let is_of_base = args.server.url.is_of_base();
    let prefix = args.prefix.as_deref().unwrap_or_default();
    let below = args.bucket.as_ref().map(|names| format!("{names}/{prefix}"));
    let listing = match &args.bucket {
        _ if args.base || is_of_base => Listing {
            path: "/-/streams".to_owned(),
            entries: "streams",
            columns: BASE_STREAMS,
            prefix: below.as_deref().or(args.prefix.as_deref()),
            subject: Subject::default(),
            what: "list the streams of /v1/stream".to_owned(),
        },
        Some(bucket) => Listing {
            path: format!("/{}/streams", encode(bucket)),
            entries: "streams",
            columns: STREAMS,
            prefix: args.prefix.as_deref(),
            subject: Subject::bucket(bucket),
            what: format!("list the streams of {bucket}"),
        },
        None => buckets(args.prefix.as_deref()),
    };
    listing.print(&Client::new(&args.server)?, screen, args.json)
}

/// The listing of all buckets, also used by `headwater bucket ls`.
pub(crate) fn buckets(prefix: Option<&str>) -> Listing<'_> {
    Listing {
        path: "/-/buckets".to_owned(),
        entries: "buckets",
        columns: BUCKETS,
        prefix,
        subject: Subject::default(),
        what: "list the buckets".to_owned(),
    }
}

const BUCKETS: &[Column] = &[
    column("bucket_id", Kind::Text),
    column("streams", Kind::Number),
    column("created_at_ms", Kind::Time),
];

const STREAMS: &[Column] = &stream_columns("stream_id");
const BASE_STREAMS: &[Column] = &stream_columns("path");

const fn stream_columns(name: &'static str) -> [Column; 9] {
    [
        column(name, Kind::Text),
        column("status", Kind::Status),
        column("content_type", Kind::Text),
        column("tail_offset", Kind::Number),
        column("snapshot_offset", Kind::Number),
        column("retained_offset", Kind::Number),
        column("created_at_ms", Kind::Time),
        column("last_write_at_ms", Kind::Time),
        column("next_record", Kind::Number),
    ]
}

const fn column(member: &'static str, kind: Kind) -> Column {
    Column { member, kind }
}

//! `headwater ls`: lists buckets, or the streams of a bucket.

use crate::address::encode;
use crate::client::Client;
use crate::failure::Outcome;
use crate::hint::Subject;
use crate::listing::Listing;
use crate::screen::Screen;
use crate::server_args::ServerArgs;
use crate::table::{Column, Kind};

/// List buckets, or the streams of a bucket.
///
/// A terminal gets the columns that fit its width. Pipes and --json get all columns.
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
    Column::new("bucket_id", Kind::Text),
    Column::new("streams", Kind::Number),
    Column::new("created_at_ms", Kind::Time).optional(2),
];

const STREAMS: &[Column] = &stream_columns("stream_id");
const BASE_STREAMS: &[Column] = &stream_columns("path");

const fn stream_columns(name: &'static str) -> [Column; 9] {
    [
        Column::new(name, Kind::Text),
        Column::new("status", Kind::Status),
        Column::new("content_type", Kind::Text).optional(3),
        Column::new("tail_offset", Kind::Number),
        Column::new("snapshot_offset", Kind::Number).optional(5),
        Column::new("retained_offset", Kind::Number).optional(6),
        Column::new("created_at_ms", Kind::Time).optional(7),
        Column::new("last_write_at_ms", Kind::Time).optional(2),
        Column::new("next_record", Kind::Number).optional(4),
    ]
}

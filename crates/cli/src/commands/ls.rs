//! `headwater ls`: lists buckets, or the streams of a bucket.

use clap::builder::NonEmptyStringValueParser;
use derive_more::Display;
use headwater_contract::member;
use http::Method;

use crate::client::selection::{Namespace, Selection};
use crate::client::server_args::TableArgs;
use crate::client::{Call, Client};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::Screen;
use crate::output::table::{Column, Kind, Table};

/// List buckets, or the streams of a bucket.
///
/// A terminal gets the columns that fit its width. Pipes and --json get all columns.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// List the streams of this bucket, or with BUCKET/PREFIX those with that prefix [default: list
    /// the buckets].
    #[arg(value_name = "BUCKET", conflicts_with = "base")]
    bucket: Option<String>,

    /// List only names with this prefix.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,

    /// List only streams whose name contains this text, ignoring case.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    contains: Option<String>,

    /// List only streams with this attribute. Without NAME=, any attribute may have the value.
    #[arg(long, value_name = "NAME=VALUE", value_parser = NonEmptyStringValueParser::new())]
    attr: Option<String>,

    /// Order of the streams [default: name].
    #[arg(long, value_name = "ORDER")]
    order: Option<Order>,

    /// List at most this many.
    #[arg(long, value_name = "COUNT")]
    limit: Option<usize>,

    /// List the streams under /v1/stream/, which are in no bucket.
    #[arg(long)]
    base: bool,

    #[command(flatten)]
    common: TableArgs,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum, Display)]
#[display(rename_all = "snake_case")]
enum Order {
    Name,
    /// The newest first.
    #[value(alias = "last_write")]
    LastWrite,
    /// The most retained bytes first.
    Size,
}

const EXAMPLES: &str = "\
Columns of streams: stream_id (path with --base), status, content_type, tail_offset,
snapshot_offset, retained_offset, created_at_ms, last_write_at_ms, next_record, retention_rule,
retention_waits_for, and with --json incarnation and fork_offset

Columns of buckets: bucket_id, streams, created_at_ms, retention_rule, and with --json
failing_streams and oldest_pending_ms

Examples:
  headwater ls
  headwater ls demo/orders-
  headwater ls demo --contains acme --order size --limit 10
  headwater ls demo --attr customer=4182
  headwater ls demo --json | jq -r 'select(.status == \"Closed\") | .stream_id'";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let (client, url) = (Client::new(&args.common.server)?, &args.common.server.url);
    let prefix = args.prefix.as_deref();
    let (namespace, begun) = match args.bucket.as_deref().filter(|path| *path != "/") {
        Some(path) => split(path),
        None if args.base || url.is_of_base() => (Namespace::Base, ""),
        None if args.contains.is_some() || args.attr.is_some() || args.order.is_some() => {
            return Err(Failure::new(Exit::Usage, "only streams can be searched and ordered")
                .hint("name a bucket after `headwater ls`; without arguments, it lists them"));
        }
        None => {
            let table = Table::new(BUCKETS, screen, args.common.json);
            let listing = buckets(&client).query_if("prefix", prefix);
            return listing.print_first(args.limit, member!(BucketListing.buckets), table);
        }
    };
    let prefix = [begun, prefix.unwrap_or_default()].concat();
    let selection =
        Selection::new(&namespace, (!prefix.is_empty()).then_some(prefix.as_str()), url);
    let listing = selection
        .listing(&client)
        .query_if("contains", args.contains.as_deref())
        .query_if("attr", args.attr.as_deref())
        .query_if("order", args.order);
    let table = Table::new(selection.columns(), screen, args.common.json);
    listing.print_first(args.limit, member!(StreamListing.streams), table)
}

/// The namespace of a path, and the beginning of a name after it. That may end in `*`.
fn split(path: &str) -> (Namespace, &str) {
    let path = path.strip_suffix('*').unwrap_or(path);
    if let Some(rest) = path.strip_prefix("/v1/stream")
        && (rest.is_empty() || rest.starts_with('/'))
    {
        return (Namespace::Base, rest.strip_prefix('/').unwrap_or(rest));
    }
    let path = path.strip_prefix("/ds/").or(path.strip_prefix('/')).unwrap_or(path);
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    (Namespace::Bucket(bucket.to_owned()), prefix)
}

/// The listing of all buckets, also used by `headwater bucket ls`.
pub(crate) fn buckets(client: &Client) -> Call<'_> {
    client.call(Method::GET, "/-/buckets", "list the buckets")
}

pub(crate) const BUCKETS: &[Column] = &[
    Column::new(member!(Bucket.bucket_id), Kind::Text),
    Column::new(member!(Bucket.streams), Kind::Number),
    Column::new(member!(Bucket.created_at_ms), Kind::Time).optional(2),
    Column::new(member!(Bucket.retention_rule), Kind::Text).optional(1),
    Column::new(member!(Bucket.failing_streams), Kind::JsonOnly),
    Column::new(member!(Bucket.oldest_pending_ms), Kind::JsonOnly),
];

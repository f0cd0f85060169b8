//! `headwater top`: busiest streams and buckets.

use derive_more::Display;
use headwater_contract::member;
use http::Method;

use crate::client::Client;
use crate::client::server_args::TableArgs;
use crate::failure::Outcome;
use crate::output::screen::Screen;
use crate::output::table::{Column, Kind, Table};

/// List the streams or buckets with the most traffic in the last minute.
///
/// Requires a key with the scope `*:admin` if the server uses --auth.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// List buckets instead of streams.
    #[arg(long)]
    buckets: bool,

    /// Sort by this measure.
    #[arg(long, value_name = "WHAT", default_value = "requests")]
    by: By,

    /// Maximum number of rows.
    #[arg(long, value_name = "COUNT", default_value_t = 20)]
    limit: u32,

    #[command(flatten)]
    common: TableArgs,
}

/// The measure to sort by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, Display)]
#[display(rename_all = "lowercase")]
enum By {
    /// Requests.
    Requests,
    /// Bytes received from clients.
    Received,
    /// Bytes sent to clients.
    Sent,
}

const EXAMPLES: &str = "\
Columns: stream (bucket_id with --buckets), requests, received_bytes, sent_bytes

Examples:
  headwater top
  headwater top --buckets --by received
  watch headwater top";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let (member, columns) = if args.buckets {
        (member!(Top.buckets), BUCKETS)
    } else {
        (member!(Top.streams), STREAMS)
    };
    Client::new(&args.common.server)?
        .call(Method::GET, "/-/top", "list the traffic")
        .query("by", args.by)
        .query("limit", args.limit)
        .print_pages(member, Table::new(columns, screen, args.common.json))
}

const STREAMS: &[Column] = &columns(member!(BusyStream.stream));
const BUCKETS: &[Column] = &columns(member!(BusyBucket.bucket_id));

const fn columns(name: &'static str) -> [Column; 4] {
    [
        Column::new(name, Kind::Text),
        Column::new(member!(Traffic.requests), Kind::Number),
        Column::new(member!(Traffic.received_bytes), Kind::Number),
        Column::new(member!(Traffic.sent_bytes), Kind::Number),
    ]
}

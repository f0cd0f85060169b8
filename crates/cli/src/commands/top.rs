//! `headwater top`: busiest streams and buckets.

use crate::client::Client;
use crate::client::listing::Listing;
use crate::client::server_args::ServerArgs;
use crate::failure::Outcome;
use crate::failure::hint::Subject;
use crate::output::screen::Screen;
use crate::output::table::{Column, Kind};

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

    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    server: ServerArgs,
}

/// The measure to sort by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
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
    let by = match args.by {
        By::Requests => "requests",
        By::Received => "received",
        By::Sent => "sent",
    };
    let listing = Listing {
        path: format!("/-/top?by={by}&limit={}", args.limit),
        entries: if args.buckets { "buckets" } else { "streams" },
        columns: if args.buckets { BUCKETS } else { STREAMS },
        prefix: None,
        subject: Subject::default(),
        what: "list the traffic".to_owned(),
    };
    listing.print(&Client::new(&args.server)?, screen, args.json)
}

const STREAMS: &[Column] = &columns("stream");
const BUCKETS: &[Column] = &columns("bucket_id");

const fn columns(name: &'static str) -> [Column; 4] {
    [
        Column::new(name, Kind::Text),
        Column::new("requests", Kind::Number),
        Column::new("received_bytes", Kind::Number),
        Column::new("sent_bytes", Kind::Number),
    ]
}

//! `headwater stats`: rates and latencies of the last minutes.

use headwater_contract::member;
use http::Method;

use crate::client::Client;
use crate::client::server_args::TableArgs;
use crate::failure::Outcome;
use crate::output::screen::Screen;
use crate::output::table::{Column, Kind, Table};

/// List the rates, latencies and errors of the last 15 minutes, a row for every 2 s.
///
/// Requires a key with the scope `*:admin` if the server uses --auth.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Number of rows; the newest one is last.
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    limit: u32,

    #[command(flatten)]
    common: TableArgs,
}

const EXAMPLES: &str = "\
Columns: at_ms, appends_per_second, messages_per_second, bytes_per_second, live_readers, ack_p50_ms,
ack_p99_ms, refused, failed

Examples:
  watch headwater stats
  headwater stats --limit 450 --json | jq .ack_p99_ms";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    Client::new(&args.common.server)?
        .call(Method::GET, "/-/stats", "list the rates")
        .query("limit", args.limit)
        .print_pages(member!(Stats.samples), Table::new(COLUMNS, screen, args.common.json))
}

const COLUMNS: &[Column] = &[
    Column::new(member!(Sample.at_ms), Kind::Time),
    Column::new(member!(Sample.appends_per_second), Kind::Number),
    Column::new(member!(Sample.messages_per_second), Kind::Number).optional(1),
    Column::new(member!(Sample.bytes_per_second), Kind::Number),
    Column::new(member!(Sample.live_readers), Kind::Number).optional(2),
    Column::new(member!(Sample.ack_p50_ms), Kind::Number),
    Column::new(member!(Sample.ack_p99_ms), Kind::Number),
    Column::new(member!(Sample.refused), Kind::Number),
    Column::new(member!(Sample.failed), Kind::Number),
];

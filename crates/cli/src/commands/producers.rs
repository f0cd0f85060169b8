//! `headwater producers`: the producers of a stream.

use headwater_contract::member;
use http::Method;

use crate::address::StreamAddress;
use crate::client::Client;
use crate::client::server_args::TableArgs;
use crate::failure::Outcome;
use crate::output::screen::Screen;
use crate::output::table::{Column, Kind, Table};

/// List the idempotent producers of a stream.
///
/// Requires the action `append` if the server uses --auth.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// BUCKET/STREAM, or a path under /v1/stream/ or /ds/.
    stream: StreamAddress,

    #[command(flatten)]
    common: TableArgs,
}

const EXAMPLES: &str = "\
Columns: producer_id, epoch, seq, last_write_at_ms

Examples:
  headwater producers demo/hello";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let what = format!("list the producers of {}", args.stream);
    Client::new(&args.common.server)?
        .stream_call(Method::GET, &args.stream, Some("producers"), what)
        .print_pages(
            member!(ProducerListing.producers),
            Table::new(COLUMNS, screen, args.common.json),
        )
}

const COLUMNS: &[Column] = &[
    Column::new(member!(Producer.producer_id), Kind::Text),
    Column::new(member!(Producer.epoch), Kind::Number),
    Column::new(member!(Producer.seq), Kind::Number),
    Column::new(member!(Producer.last_write_at_ms), Kind::Time),
];

//! `headwater forks`: the forks of a stream.

use headwater_contract::member;
use http::Method;

use crate::address::StreamAddress;
use crate::client::link::OrLink;
use crate::client::server_args::TableArgs;
use crate::failure::Outcome;
use crate::output::screen::Screen;
use crate::output::table::{Column, Kind, Table};

/// List the forks of a stream, and the offsets at which they branch off.
///
/// For a deleted or expired stream, lists the forks that keep its name in use.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// BUCKET/STREAM, a path under /v1/stream/ or /ds/, or a signed link.
    stream: OrLink<StreamAddress>,

    #[command(flatten)]
    common: TableArgs,
}

const EXAMPLES: &str = "\
Columns: path, offset, incarnation

Examples:
  headwater forks demo/hello";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let what = format!("list the forks of {}", args.stream);
    args.stream
        .client(&args.common.server)?
        .stream_call(Method::GET, &args.stream, Some("forks"), what)
        .print_pages(member!(ForkListing.forks), Table::new(COLUMNS, screen, args.common.json))
}

const COLUMNS: &[Column] = &[
    Column::new(member!(Fork.path), Kind::Text),
    Column::new(member!(Fork.offset), Kind::Number),
    Column::new(member!(Fork.incarnation), Kind::Text),
];

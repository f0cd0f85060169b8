//! `headwater close`: ends appends to a stream.

use crate::address::StreamAddress;
use crate::client::Client;
use crate::client::incarnation::Pin;
use crate::client::server_args::ServerArgs;
use crate::failure::Outcome;
use crate::output::screen::{Screen, say};

/// Close a stream: refuse further appends, and signal the end to readers.
///
/// Closing a closed stream has no effect and is no error.
///
/// With --auth, requires the actions `append` and `create`.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// BUCKET/STREAM, or a path under /v1/stream/ or /ds/.
    stream: StreamAddress,

    /// Print one JSON object.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    pin: Pin,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Example:
  headwater close demo/hello";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let response = Client::new(&args.server)?.close(&args.stream, &args.pin)?;
    say(format_args!("closed {}", args.stream));
    screen.record(&response.receipt(), args.json)
}

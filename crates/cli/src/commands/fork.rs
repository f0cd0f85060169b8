//! `headwater fork`: creates a stream from the beginning of another one.

use http::Method;

use crate::address::StreamAddress;
use crate::client::Client;
use crate::client::server_args::RecordArgs;
use crate::commands::create::{self, Life};
use crate::failure::Outcome;
use crate::output::screen::Screen;

/// Create a stream that starts with the data of another one.
///
/// The data is shared, not copied. Later appends to the source do not appear in the fork.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// The stream to fork.
    source: StreamAddress,

    /// The stream to create.
    target: StreamAddress,

    /// Fork at this offset [default: the end of the source].
    #[arg(long, value_name = "OFFSET")]
    offset: Option<String>,

    /// Additional bytes (JSON streams: messages) to share after --offset, within the append that
    /// starts there.
    #[arg(long, value_name = "N", requires = "offset")]
    sub_offset: Option<u64>,

    #[command(flatten)]
    life: Life,

    #[command(flatten)]
    common: RecordArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater fork demo/chat demo/chat-what-if
  headwater fork demo/chat demo/chat-retry --offset 00000000000000000042";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let client = Client::new(&args.common.server)?;
    let what = format!("fork {} as {}", args.source, args.target);
    args.life.check(&what)?;
    let call = client
        .stream_call(Method::PUT, &args.target, None, what)
        .header("stream-forked-from", args.source.path_at(&args.common.server.url, None))
        .header_if("stream-fork-offset", args.offset.as_deref())
        .header_if("stream-fork-sub-offset", args.sub_offset);
    let response = args.life.headers(call).send()?;
    create::report(&response, &args.target, &args.life, screen, args.common.json)
}

//! `headwater boundary`: where a read can begin near an offset.

use headwater_contract::Boundary;
use http::Method;

use crate::address::StreamAddress;
use crate::client::link::OrLink;
use crate::client::server_args::RecordArgs;
use crate::failure::Outcome;
use crate::output::screen::Screen;

/// Show the offset of the message that contains a given byte position.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// BUCKET/STREAM, a path under /v1/stream/ or /ds/, or a signed link.
    stream: OrLink<StreamAddress>,

    /// Any position in the stream, in bytes.
    offset: u64,

    #[command(flatten)]
    common: RecordArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater boundary demo/hello 4096";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let (client, stream) = (args.stream.client(&args.common.server)?, &args.stream);
    let what = format!("look at {stream}");
    let call = client.stream_call(Method::GET, stream, Some("boundary"), what);
    let Boundary { offset, record } = call.query("offset", args.offset).send()?.parse()?;
    let fields = [("offset", format!("{offset:020}").into()), ("record", record.into())];
    screen.record(&fields, args.common.json)
}

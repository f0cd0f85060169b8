//! `headwater info`: live readers, source and times of a stream.

use headwater_contract::member;
use http::Method;

use crate::address::StreamAddress;
use crate::client::link::OrLink;
use crate::client::server_args::RecordArgs;
use crate::failure::Outcome;
use crate::output::screen::Screen;

/// Show the live readers of a stream, its times, and its source if it is a fork.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// BUCKET/STREAM, a path under /v1/stream/ or /ds/, or a signed link.
    stream: OrLink<StreamAddress>,

    #[command(flatten)]
    common: RecordArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater info demo/hello
  headwater info demo/hello --json | jq .live_readers";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let (client, stream) = (args.stream.client(&args.common.server)?, &args.stream);
    let what = format!("look at {stream}");
    let call = client.stream_call(Method::GET, stream, Some("info"), what);
    let info = call.send()?.json()?;
    let field = |name| (name, info[name].clone());
    let source = &info[member!(StreamInfo.source)];
    let fields = [
        ("stream", stream.to_string().into()),
        field(member!(StreamEntry.incarnation)),
        field(member!(StreamEntry.created_at_ms)),
        field(member!(StreamEntry.last_write_at_ms)),
        field(member!(StreamInfo.live_readers)),
        field(member!(StreamInfo.producers)),
        field(member!(StreamInfo.has_forks)),
        ("source_path", source[member!(ForkSource.path)].clone()),
        ("source_offset", source[member!(ForkSource.offset)].clone()),
    ];
    screen.record(&fields, args.common.json)
}

//! `headwater attrs`: attributes of a stream, a JSON object defined by the application.

use http::Method;

use crate::address::StreamAddress;
use crate::client::link::OrLink;
use crate::client::server_args::ServerArgs;
use crate::client::{ATTRIBUTES_BYTES_MAX, Client};
use crate::failure::Outcome;
use crate::input;
use crate::output::screen::{print, say};

/// Get and change the attributes of a stream: one JSON object, at most 16 KiB.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum Verb {
    /// Print the attributes, `{}` if none are set.
    #[command(after_help = "Example:\n  headwater attrs get demo/hello | jq .owner")]
    Get(Get),
    /// Set some attributes, and keep the others. `null` removes one.
    #[command(after_help = "Example:\n  headwater attrs merge demo/hello '{\"owner\":\"ops\"}'")]
    Merge(Change),
    /// Replace all attributes. `{}` clears them.
    #[command(after_help = "Example:\n  headwater attrs set demo/hello '{\"owner\":\"ops\"}'")]
    Set(Change),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Get {
    /// BUCKET/STREAM, a path under /v1/stream/ or /ds/, or a signed link.
    stream: OrLink<StreamAddress>,

    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Change {
    /// BUCKET/STREAM, or a path under /v1/stream/ or /ds/.
    stream: StreamAddress,

    /// The JSON object. Without it, or with `-`, stdin is read.
    #[arg(value_name = "JSON")]
    object: Option<String>,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater attrs merge demo/hello '{\"owner\":\"ops\"}'
  headwater attrs get demo/hello";

pub(crate) fn run(verb: Verb) -> Outcome {
    match verb {
        Verb::Get(Get { stream, server }) => {
            let client = stream.client(&server)?;
            let what = format!("get the attributes of {stream}");
            let mut object = client
                .stream_call(Method::GET, &stream, Some("attrs"), what)
                .send()?
                .json_text(ATTRIBUTES_BYTES_MAX)?;
            object.push(b'\n');
            print(&object)
        }
        Verb::Merge(change) => change.send(Method::PATCH, "change", "changed"),
        Verb::Set(change) => change.send(Method::PUT, "set", "set"),
    }
}

impl Change {
    fn send(self, method: Method, verb: &str, past_tense: &str) -> Outcome {
        let Self { stream, object, server } = self;
        let object = input::whole(object.as_deref())?;
        Client::new(&server)?
            .stream_call(
                method,
                &stream,
                Some("attrs"),
                format!("{verb} the attributes of {stream}"),
            )
            .header("content-type", "application/json")
            .send_bytes(&object)?;
        say(format_args!("{past_tense} the attributes of {stream}"));
        Ok(())
    }
}

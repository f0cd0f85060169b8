//! `headwater whoami`: what the credential may do.

use headwater_contract::members;
use http::Method;

use crate::client::server_args::RecordArgs;
use crate::client::{Client, typed};
use crate::failure::Outcome;
use crate::output::screen::Screen;

/// Show what the credential may do on the server.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(flatten)]
    common: RecordArgs,
}

const EXAMPLES: &str = "\
Examples:
  STREAM_AUTH=\"Bearer $KEY\" headwater whoami";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let client = Client::new(&args.common.server)?;
    let call = client.call(Method::GET, "/-/me", "check the credential");
    let me = call.send()?.json()?;
    let names = members!(Me { auth, credential, key_id, label, expires_at_ms, scopes });
    screen.record(&typed::select(&me, names), args.common.json)
}

//! `headwater usage`: what a bucket has used.

use headwater_contract::members;
use http::Method;

use crate::address::bucket_name;
use crate::client::server_args::RecordArgs;
use crate::client::{Client, typed};
use crate::failure::Outcome;
use crate::output::screen::Screen;

/// Show the usage of a bucket: streams, bytes, live readers and subscriptions.
///
/// Appended and read bytes are totals since the bucket was created. Subtract two readings only if
/// they have the same incarnation, which a restore changes.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// The bucket.
    #[arg(value_parser = bucket_name)]
    bucket: String,

    #[command(flatten)]
    common: RecordArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater usage demo
  headwater usage demo --json | jq .appended_bytes";

const MEMBERS: [&str; 9] = members!(Usage {
    bucket_id,
    created_at_ms,
    streams,
    stored_bytes,
    appended_bytes,
    read_bytes,
    live_readers,
    subscriptions,
    incarnation,
});

pub(crate) fn run(Args { bucket, common }: &Args, screen: Screen) -> Outcome {
    let (client, what) = (Client::new(&common.server)?, format!("show the usage of {bucket}"));
    let usage = client.bucket_call(Method::GET, "/-/usage", bucket, what).send()?.json()?;
    screen.record(&typed::select(&usage, MEMBERS), common.json)
}

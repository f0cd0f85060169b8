//! `headwater retention-rule`: sets the retention rule of a stream, or the default of a bucket.

use http::Method;

use crate::client::incarnation::Pin;
use crate::client::selection::{Name, Namespace};
use crate::client::server_args::ServerArgs;
use crate::client::{Client, NO_RETENTION_RULE};
use crate::confirm;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::Screen;
use crate::rule;

/// Set the retention rule of a stream, or the default of a bucket.
///
/// The server then discards old messages automatically. A default applies to streams that are
/// created later. For a stream, asks for confirmation if stdin is a terminal.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// A stream or a bucket.
    name: Name,

    /// Directives separated by commas, or `none`. Replaces the whole rule.
    rule: String,

    /// Print one JSON object.
    #[arg(long)]
    json: bool,

    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Directives:
  max-age=7d           discard older messages
  max-bytes=1GiB       discard the oldest messages beyond this size
  max-messages=1000    discard the oldest messages beyond this number
  delete-after=30d     delete the stream this long after its last write
  max-unacked-age=14d  wait this long for subscriptions to acknowledge a message

Without max-unacked-age, max-bytes and max-messages wait up to an hour for subscriptions, while the
disk and the bucket's quota are less than 80 % full.

Units of time: ms, s, m (minutes), h and d (days)

Examples:
  headwater retention-rule demo/log 'max-age=7d, max-bytes=1GiB'
  headwater retention-rule demo/log none
  headwater retention-rule demo delete-after=30d";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let client = Client::new(&args.server)?;
    let call = match &args.name {
        Name::Stream(stream) => {
            let pin = Pin::default();
            if let Some(effects) = rule::effects(&args.rule) {
                let question = format!("give {stream} a rule that {effects}?");
                confirm::ask_about(&client, stream, &pin, &question, args.yes)?;
            }
            let what = format!("set the retention rule of {stream}");
            client.stream_call(Method::PUT, stream, Some("retention-rule"), what).pinned(&pin)
        }
        Name::Namespace(Namespace::Bucket(bucket)) => {
            let what = format!("set the default retention rule of {bucket}");
            client.bucket_call(Method::PUT, "/-/retention-rule", bucket, what)
        }
        Name::Namespace(Namespace::Base) => {
            return Err(Failure::new(Exit::Usage, "only buckets have a default retention rule"));
        }
    };
    let response = call.header("stream-retention", &args.rule).send()?;
    let rule = response.header("stream-retention").filter(|rule| *rule != NO_RETENTION_RULE);
    rule::report(rule);
    screen.record(&[("retention_rule", rule.into())], args.json)
}

//! `headwater subscription create`.

use clap::ArgGroup;
use headwater_contract::{
    NewSubscription, SubscriptionSettings, SubscriptionStart, SubscriptionType, WebhookDestination,
    member,
};
use http::{Method, StatusCode};
use serde_json::json;

use super::show;
use super::target::Target;
use crate::client::Client;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{Screen, say};
use crate::units::DurationArg;

/// Create a subscription.
///
/// Existing streams start at their current ends, but in a pool at their oldest message, unless it
/// has `--start now`. Streams created later start at their beginning.
///
/// Repeating the command with the same settings has no effect and is no error. For a pool, only the
/// settings that the command names are compared.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[command(group = ArgGroup::new("links").required(true).multiple(true))]
#[command(group = ArgGroup::new("delivery").required(true))]
pub(crate) struct Args {
    /// Link all streams that match. `*` is any text in a segment, `**` any number of segments.
    #[arg(long, value_name = "GLOB", group = "links")]
    pattern: Option<String>,

    /// Link this stream, named without the bucket. Can be repeated.
    #[arg(long, value_name = "NAME", group = "links")]
    stream: Vec<String>,

    /// Share the streams among workers. Each stream has one worker at a time.
    #[arg(long, group = "delivery")]
    pool: bool,

    /// Let a new pool skip the messages that its streams have already.
    #[arg(long, value_name = "WHERE", value_parser = ["now"])]
    start: Option<String>,

    /// Send wakes to this URL.
    #[arg(long, value_name = "URL", group = "delivery")]
    webhook: Option<String>,

    /// Append wakes to this stream, for workers that claim them. Create it as application/json.
    #[arg(long, value_name = "NAME", group = "delivery")]
    wake_stream: Option<String>,

    /// Time allowed for processing a wake, from 1s to 10m [default: 30s, or 60s with --pool].
    #[arg(long, value_name = "DURATION")]
    lease: Option<DurationArg>,

    /// Description of the subscription.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,

    /// Print one JSON object.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    target: Target,
}

const EXAMPLES: &str = "\
Examples:
  headwater subscription create demo/agents --pattern 'inbox.*' --pool
  headwater subscription create demo/alerts --pattern 'order-*' --pool --start now
  headwater subscription create demo/index --pattern 'doc-*' --webhook https://example.com/hook
  headwater subscription create /v1/stream/mail --pattern 'orders/**' --wake-stream wakes/mail";

/// The first major and minor version that knows `start`.
const START_VERSION: [u64; 2] = [0, 14];

pub(super) fn run(args: &Args, screen: Screen) -> Outcome {
    if args.pool && args.start.is_some() {
        check_start_is_known(&args.target)?;
    }
    let r#type = match args {
        Args { pool: true, .. } => SubscriptionType::Pool,
        Args { webhook: Some(_), .. } => SubscriptionType::Webhook,
        _ => SubscriptionType::PullWake,
    };
    let settings = SubscriptionSettings {
        pattern: args.pattern.clone(),
        streams: Some(args.stream.clone()),
        webhook: args.webhook.clone().map(|url| WebhookDestination { url }),
        wake_stream: args.wake_stream.clone(),
        lease_ttl_ms: args.lease.map(DurationArg::millis),
        description: args.description.clone(),
    };
    let start = args.start.is_some().then_some(SubscriptionStart::Now);
    let body = json!(NewSubscription { r#type, start, settings });
    let mut response = args.target.send(Method::PUT, "", Some(body), "create")?;
    if response.status() == StatusCode::CREATED {
        say(format_args!("created {}", args.target));
    } else {
        say(format_args!(
            "{} already exists with these settings, and keeps its cursors",
            args.target
        ));
    }
    screen.record(&show::fields(&response.json()?), args.json)
}

/// An older server would ignore `start`, and give the workers all history.
fn check_start_is_known(target: &Target) -> Outcome {
    let client = Client::new(&target.server)?;
    let about = client.call(Method::GET, "/-/version", "identify the server").send()?.json()?;
    let version = about[member!(Version.version)].as_str().unwrap_or_default();
    if version.split('.').map_while(|number| number.parse::<u64>().ok()).ge(START_VERSION) {
        return Ok(());
    }
    Err(Failure::new(Exit::Failed, format!("cannot create {target} with --start now"))
        .causes([format!("the server has version {version}, and would process all messages")])
        .hint("upgrade the server to 0.14.0 or later"))
}

//! `headwater cluster`: the servers that use an object store.

mod split;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use headwater_contract::member;
use headwater_offline_commands::{self as offline, Heartbeat, Mode, Status, rfc3339};
use headwater_server::config::{ObjectStore, StoreUrl};
use headwater_server::describe_nodes;
use serde_json::{Value, json};

use crate::failure::Outcome;
use crate::output::screen::{Field, Screen, print};
use crate::output::table::{Column, Kind, Table};
use crate::source::StoreArgs;
use crate::units::DurationArg;

/// Show the nodes that use an object store, or split their cluster.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum Verb {
    Status(StatusArgs),
    Split(split::Args),
}

/// Show a store's owner, heartbeat, lag, restorable time range and nodes.
///
/// Only reads the store, and sends no request to a server. The heartbeat's age is the difference
/// between the owner's clock and this machine's.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct StatusArgs {
    /// The URL in --durable-in or --replicate.
    #[arg(value_name = "URL")]
    store_url: StoreUrl,

    /// Treat the owner as unresponsive once its heartbeat is this old.
    #[arg(
        long, env = "HEADWATER_TAKEOVER_AFTER", value_name = "DURATION",
        default_value_t = DurationArg(ObjectStore::default().takeover_after)
    )]
    takeover_after: DurationArg,

    /// Print one JSON object.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    store: StoreArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater cluster status s3://streams/production
  headwater cluster status s3://streams/production --json | jq -r .owner_state";

pub(crate) fn run(verb: Verb, screen: Screen) -> Outcome {
    match verb {
        Verb::Status(args) => status(&args, screen),
        Verb::Split(args) => split::run(&args, screen),
    }
}

fn status(args: &StatusArgs, screen: Screen) -> Outcome {
    let status = offline::status(&args.store.address(args.store_url.clone()))?;
    let now = u64::try_from(now().as_millis()).unwrap_or(u64::MAX);
    let nodes: Vec<Value> = describe_nodes(&status, now).iter().map(|node| json!(node)).collect();
    let split = split_fields(&status, &args.store_url);
    let mut fields = Vec::from(fields(status, args.takeover_after.0));
    // A terminal shows them only during a split.
    if args.json || !screen.stdout_is_terminal() || !split[0].1.is_null() {
        fields.extend(split);
    }
    if args.json || !screen.stdout_is_terminal() {
        fields.push(("nodes", nodes.into()));
        return screen.record(&fields, args.json);
    }
    screen.record(&fields, false)?;
    if nodes.is_empty() {
        return Ok(());
    }
    print(b"\n")?;
    Table::new(NODES, screen, false).print(&nodes)
}

const NODES: &[Column] = &[
    Column::new(member!(Node.url), Kind::Text),
    Column::new(member!(Node.role), Kind::Text),
    Column::new(member!(Node.version), Kind::Text),
    Column::new(member!(Node.uplinks), Kind::Number).optional(2),
    Column::new(member!(Node.connections), Kind::Number).optional(3),
    Column::new(member!(Node.live_readers), Kind::Number).optional(4),
    Column::new(member!(Node.requests_per_second), Kind::Number).optional(1),
    Column::new(member!(Node.cpu_percent), Kind::Number),
];

fn fields(status: Status, takeover_after: Duration) -> [Field; 14] {
    let Status { version, heartbeat, tail_slots, restorable, .. } = status;
    let mode = match version.mode {
        Mode::Durable => "durable",
        Mode::Replica => "replica",
    };
    let state = match heartbeat {
        None => "unknown",
        Some(heartbeat) if heartbeat.has_stopped => "stopped",
        Some(it) if age(it) >= takeover_after.max(2 * it.interval()) => "unresponsive",
        Some(_) => "running",
    };
    [
        ("mode", mode.into()),
        ("owner_url", version.url.into()),
        ("owner_id", format!("{:032x}", version.owner).into()),
        ("owner_state", state.into()),
        ("epoch", version.epoch.into()),
        ("manifest_version", version.number.into()),
        ("heartbeat_at_ms", heartbeat.map(|it| it.wall.0).into()),
        ("heartbeat_age_seconds", heartbeat.map(age).map(seconds).into()),
        ("lag_seconds", heartbeat.map(|it| seconds(Duration::from_millis(it.lag.ms))).into()),
        ("lag_bytes", heartbeat.map(|it| it.lag.bytes).into()),
        ("tail_slots", tail_slots.into()),
        ("missing_objects", heartbeat.map(|it| it.missing_objects).into()),
        ("restorable_from", restorable.as_ref().map(|range| rfc3339(*range.start())).into()),
        ("restorable_to", restorable.as_ref().map(|range| rfc3339(*range.end())).into()),
    ]
}

fn split_fields(status: &Status, store: &StoreUrl) -> [Field; 3] {
    let unclaimed = status.version.origin.as_ref().filter(|_| status.version.owner == 0);
    let [phase, source, target] = match (unclaimed, &status.split) {
        (Some(source), _) => {
            let phase = if source.is_ready { "audit" } else { "follow" };
            [json!(phase), json!(source.url), json!(store.to_string())]
        }
        (None, Some(split)) => [&split.phase, &split.source, &split.target].map(|it| json!(it)),
        (None, None) => Default::default(),
    };
    [("split_phase", phase), ("split_source", source), ("split_target", target)]
}

fn age(heartbeat: Heartbeat) -> Duration {
    now().saturating_sub(Duration::from_millis(heartbeat.wall.0))
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Seconds with up to three decimals.
fn seconds(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e3).round() / 1e3
}

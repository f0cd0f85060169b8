//! `headwater cluster split`: moves buckets to a new cluster.

use std::thread;
use std::time::{Duration, Instant};

use headwater_server::config::StoreUrl;
use http::Method;
use serde_json::{Value, json};

use crate::client::server_args::RecordArgs;
use crate::client::{Client, retry};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{Screen, cell, say};

const PATH: &str = "/-/split";

/// The pause between two requests for the status. It doubles while the phase stays the same.
const POLL_INTERVALS: [Duration; 2] = [Duration::from_millis(25), Duration::from_millis(500)];

/// The numbers of a phase are reported again after this time.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// How often a request is repeated while the server is unavailable: for about two minutes.
const RETRIES_MAX: u64 = 30;

/// The command ends if the server has reported only failures for this long.
const FAILURE_TIME_MAX: Duration = Duration::from_mins(2);

/// Move buckets to a new cluster, with all their state.
///
/// First start the new nodes with `--durable-in TARGET --split-from SOURCE` and the settings of the
/// old ones. --url is the old cluster. The old owner copies its objects, and the new nodes take
/// over the copy. Clients of the moving buckets wait for about as long as a failover takes.
/// Afterwards each cluster drops the other's buckets. Nodes without --forward-moved respond to
/// requests for those with 421.
///
/// If the command is interrupted, the split continues, and you can run the command again. Requires
/// a key with the scope `*:admin` if the server uses --auth.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct Args {
    /// The --durable-in of the new nodes: the URL of the old store with another prefix.
    #[arg(value_name = "TARGET")]
    target: StoreUrl,

    /// A bucket to move. Can be repeated.
    #[arg(long, value_name = "BUCKET", required_unless_present = "cancel")]
    bucket: Vec<String>,

    /// Let both clusters keep the keys that have scopes on both sides. Such a key must then be
    /// revoked in both.
    #[arg(long)]
    duplicate_keys: bool,

    /// Split even if the new nodes admit requests that the old ones refuse, for example because
    /// they lack --auth.
    #[arg(long)]
    allow_weaker_access: bool,

    /// Only run the checks, and print what the split would do.
    #[arg(long)]
    dry_run: bool,

    /// Cancel the split while it is still copying, and delete the copies.
    #[arg(long, conflicts_with = "dry_run")]
    cancel: bool,

    #[command(flatten)]
    common: RecordArgs,
}

const EXAMPLES: &str = "\
Fields: source, target, buckets
With --dry-run: objects and bytes (to copy), streams (that move), shared_keys, forks (between sides)
With --cancel: target, cancelled (false if no split is open)

Examples:
  headwater cluster split s3://streams/b --bucket acme --bucket globex --dry-run
  headwater cluster split s3://streams/b --bucket acme --bucket globex
  headwater cluster split s3://streams/b --cancel";

pub(super) fn run(args: &Args, screen: Screen) -> Outcome {
    let (client, target) = (Client::new(&args.common.server)?, args.target.to_string());
    if args.cancel {
        let cancelled = cancel(&client, &target)?;
        let fields = [("target", json!(target)), ("cancelled", json!(cancelled))];
        return screen.record(&fields, args.common.json);
    }
    let body = json!({
        "target": target,
        "buckets": args.bucket,
        "duplicate_keys": args.duplicate_keys,
        "allow_weaker_access": args.allow_weaker_access,
    });
    let post =
        |path| client.call(Method::POST, path, "split").send_json(Some(body.clone()))?.json();
    if args.dry_run {
        let plan = post("/-/split/plan")?;
        print_notes(&plan);
        if plan["shared_keys"] != json!([]) && !args.duplicate_keys {
            say("the shared keys stop the split: replace them, or use --duplicate-keys");
        }
        let names = ["objects", "bytes", "streams", "shared_keys", "forks"];
        return screen.record(&names.map(|name| (name, plan[name].clone())), args.common.json);
    }
    let before = client.call(Method::GET, PATH, "split").send()?.json()?;
    // These phases of an earlier split end by themselves.
    watch(&client, before, |it| {
        it["phase"] == "cancel" || (is_decided(it) && it["target"] != target.as_str())
    })?;
    let begun = post(PATH)?;
    print_notes(&begun);
    let source = begun["store"].clone();
    let end = watch(&client, begun, |it| it["target"] == target.as_str())?;
    // A node that has passed the requests on to the source belongs to the target by now.
    if end["store"] != target.as_str() && !has_moved_to(&end, &target) {
        return Err(Failure::new(Exit::Conflict, "the split was cancelled"));
    }
    say(format_args!(
        "hint: back up {target} to a directory of its own now, and continue the backups of {} in a \
         new directory",
        cell(&source)
    ));
    let fields = [("source", source), ("target", json!(target)), ("buckets", json!(args.bucket))];
    screen.record(&fields, args.common.json)
}

fn print_notes(response: &Value) {
    for note in response["notes"].as_array().into_iter().flatten() {
        say(format_args!("note: {}", cell(note)));
    }
    if let Some(warning) = response.get("warning") {
        say(format_args!("warning: {}", cell(warning)));
    }
}

/// Returns false if no split is open.
fn cancel(client: &Client, target: &str) -> Result<bool, Failure> {
    let status = client.call(Method::GET, PATH, "cancel the split").send()?.json()?;
    // A fence ends within seconds. Only if it is lifted can the split still be cancelled.
    let status = watch(client, status, |it| it["phase"] == "fence")?;
    if status["target"] == target {
        let status = client.call(Method::DELETE, PATH, "cancel the split").send()?.json()?;
        let end = watch(client, status, |it| it["phase"] == "cancel")?;
        if !end["error"].is_null() {
            return Err(Failure::new(Exit::Unavailable, "cannot delete the copies of the split")
                .causes([cell(&end["error"])])
                .hint(format!("the split is cancelled: stop the new nodes, and delete {target}")));
        }
        Ok(true)
    } else if has_moved_to(&status, target) || status["store"] == target {
        let what = format!("cannot cancel the split: the buckets have moved to {target}");
        Err(Failure::new(Exit::Conflict, what))
    } else if let Some(other) = status["target"].as_str() {
        let what = format!("cannot cancel the split: the open one is to {other}, not to {target}");
        Err(Failure::new(Exit::Conflict, what))
    } else {
        say("no split is open");
        Ok(false)
    }
}

fn is_decided(status: &Value) -> bool {
    status["phase"] == "audit" || status["phase"] == "drop"
}

fn has_moved_to(status: &Value, target: &str) -> bool {
    status["moved"].as_array().into_iter().flatten().any(|it| it["store"] == target)
}

/// Prints the progress while the status `goes_on`. Returns the first other status.
fn watch(
    client: &Client,
    mut status: Value,
    goes_on: impl Fn(&Value) -> bool,
) -> Result<Value, Failure> {
    let (mut phase, mut printed, mut printed_at) = (Value::Null, String::new(), Instant::now());
    let (mut pause, mut succeeded_at) = (POLL_INTERVALS[0], Instant::now());
    while goes_on(&status) {
        let (line, is_new) = (describe(&status), phase != status["phase"]);
        if is_new || (line != printed && printed_at.elapsed() >= REPORT_INTERVAL) {
            say(&line);
            (phase, printed, printed_at) = (status["phase"].clone(), line, Instant::now());
        }
        if status["error"].is_null() {
            succeeded_at = Instant::now();
        } else if succeeded_at.elapsed() >= FAILURE_TIME_MAX {
            let or_cancel = if status["phase"] == "copy" { ", or use --cancel" } else { "" };
            return Err(Failure::new(Exit::Unavailable, "the split makes no progress")
                .causes([cell(&status["error"])])
                .hint(format!("the server keeps trying: repeat the command to wait{or_cancel}")));
        }
        pause = if is_new { POLL_INTERVALS[0] } else { POLL_INTERVALS[1].min(pause * 2) };
        thread::sleep(pause);
        let get = || client.call(Method::GET, PATH, "split").send()?.json();
        status = retry::while_unavailable(Some(RETRIES_MAX), get)?;
    }
    Ok(status)
}

fn describe(status: &Value) -> String {
    let (done, total, target) = (&status["done"], &status["total"], cell(&status["target"]));
    let line = match status["phase"].as_str() {
        Some("copy") if total == 0 => "copy".to_owned(),
        Some("copy") => format!("copy: {done} of {total} objects"),
        Some("fence") => "fence: the clients of the buckets wait".to_owned(),
        Some("audit") => format!("audit: waiting until a node of {target} has checked its objects"),
        Some("drop") => format!("drop: {done} of {total} streams"),
        _ => format!("cancel: deleting the copies in {target}"),
    };
    match &status["error"] {
        Value::Null => line,
        error => format!("{line}; trying again: {}", cell(error)),
    }
}

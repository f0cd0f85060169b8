//! `headwater cluster split`: moves buckets to a new cluster.

use std::thread;
use std::time::{Duration, Instant};

use headwater_contract::{NewSplit, SplitPhase, SplitPlan, SplitStatus};
use headwater_server::config::StoreUrl;
use http::Method;
use serde_json::json;

use crate::client::server_args::RecordArgs;
use crate::client::{Client, retry};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{Screen, printable, say};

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
    let body = json!(NewSplit {
        target: target.clone(),
        buckets: args.bucket.clone(),
        duplicate_keys: args.duplicate_keys,
        allow_weaker_access: args.allow_weaker_access,
    });
    let post = |path| client.call(Method::POST, path, "split").send_json(Some(body.clone()));
    if args.dry_run {
        let plan: SplitPlan = post("/-/split/plan")?.parse()?;
        print_notes(&plan.notes, plan.warning.as_deref());
        if !plan.shared_keys.is_empty() && !args.duplicate_keys {
            say("the shared keys stop the split: replace them, or use --duplicate-keys");
        }
        let fields = [
            ("objects", plan.objects.into()),
            ("bytes", plan.bytes.into()),
            ("streams", plan.streams.into()),
            ("shared_keys", plan.shared_keys.into()),
            ("forks", plan.forks.into()),
        ];
        return screen.record(&fields, args.common.json);
    }
    let is_own = |status: &SplitStatus| status.target.as_ref() == Some(&target);
    let before = client.call(Method::GET, PATH, "split").send()?.parse()?;
    // These phases of an earlier split end by themselves.
    watch(&client, before, |it| match it.phase {
        Some(SplitPhase::Cancel) => true,
        Some(SplitPhase::Audit | SplitPhase::Drop) => !is_own(it),
        _ => false,
    })?;
    let begun: SplitStatus = post(PATH)?.parse()?;
    print_notes(&begun.notes, begun.warning.as_deref());
    let source = begun.store.clone();
    if !has_moved_to(&watch(&client, begun, is_own)?, &target) {
        return Err(Failure::new(Exit::Conflict, "the split was cancelled"));
    }
    say(format_args!(
        "hint: back up {target} to a directory of its own now, and continue the backups of {} in a \
         new directory",
        printable(source.as_deref().unwrap_or("-"))
    ));
    let fields =
        [("source", json!(source)), ("target", json!(target)), ("buckets", json!(args.bucket))];
    screen.record(&fields, args.common.json)
}

fn print_notes(notes: &[String], warning: Option<&str>) {
    for note in notes {
        say(format_args!("note: {}", printable(note)));
    }
    if let Some(warning) = warning {
        say(format_args!("warning: {}", printable(warning)));
    }
}

/// Returns false if no split is open.
fn cancel(client: &Client, target: &str) -> Result<bool, Failure> {
    let status = client.call(Method::GET, PATH, "cancel the split").send()?.parse()?;
    // A fence ends within seconds. Only if it is lifted can the split still be cancelled.
    let status = watch(client, status, |it| it.phase == Some(SplitPhase::Fence))?;
    if status.target.as_deref() == Some(target) {
        let status = client.call(Method::DELETE, PATH, "cancel the split").send()?.parse()?;
        let end = watch(client, status, |it| it.phase == Some(SplitPhase::Cancel))?;
        if let Some(error) = end.error {
            return Err(Failure::new(Exit::Unavailable, "cannot delete the copies of the split")
                .causes([printable(&error)])
                .hint(format!("the split is cancelled: stop the new nodes, and delete {target}")));
        }
        Ok(true)
    } else if has_moved_to(&status, target) {
        let what = format!("cannot cancel the split: the buckets have moved to {target}");
        Err(Failure::new(Exit::Conflict, what))
    } else if let Some(other) = status.target {
        let what = format!("cannot cancel the split: the open one is to {other}, not to {target}");
        Err(Failure::new(Exit::Conflict, what))
    } else {
        say("no split is open");
        Ok(false)
    }
}

/// A node that has passed the requests on to the source can belong to the target by now.
fn has_moved_to(status: &SplitStatus, target: &str) -> bool {
    status.store.as_deref() == Some(target) || status.moved.iter().any(|it| it.store == target)
}

/// Prints the progress while the status `goes_on`. Returns the first other status.
fn watch(
    client: &Client,
    mut status: SplitStatus,
    goes_on: impl Fn(&SplitStatus) -> bool,
) -> Result<SplitStatus, Failure> {
    let (mut phase, mut printed, mut printed_at) = (None, String::new(), Instant::now());
    let (mut pause, mut succeeded_at) = (POLL_INTERVALS[0], Instant::now());
    while goes_on(&status) {
        let (line, is_new) = (describe(&status), phase != status.phase);
        if is_new || (line != printed && printed_at.elapsed() >= REPORT_INTERVAL) {
            say(&line);
            (phase, printed, printed_at) = (status.phase, line, Instant::now());
        }
        match &status.error {
            None => succeeded_at = Instant::now(),
            Some(error) if succeeded_at.elapsed() >= FAILURE_TIME_MAX => {
                let is_copying = status.phase == Some(SplitPhase::Copy);
                let or_cancel = if is_copying { ", or use --cancel" } else { "" };
                let hint =
                    format!("the server keeps trying: repeat the command to wait{or_cancel}");
                let failure = Failure::new(Exit::Unavailable, "the split makes no progress");
                return Err(failure.causes([printable(error)]).hint(hint));
            }
            Some(_) => {}
        }
        pause = if is_new { POLL_INTERVALS[0] } else { POLL_INTERVALS[1].min(pause * 2) };
        thread::sleep(pause);
        let get = || client.call(Method::GET, PATH, "split").send()?.parse();
        status = retry::while_unavailable(Some(RETRIES_MAX), get)?;
    }
    Ok(status)
}

fn describe(status: &SplitStatus) -> String {
    let SplitStatus { done, total, .. } = *status;
    let target = printable(status.target.as_deref().unwrap_or("-"));
    let line = match status.phase {
        Some(SplitPhase::Copy) if total == 0 => "copy".to_owned(),
        Some(SplitPhase::Copy) => format!("copy: {done} of {total} objects"),
        Some(SplitPhase::Fence) => "fence: the clients of the buckets wait".to_owned(),
        Some(SplitPhase::Audit) => {
            format!("audit: waiting until a node of {target} has checked its objects")
        }
        Some(SplitPhase::Drop) => format!("drop: {done} of {total} streams"),
        _ => format!("cancel: deleting the copies in {target}"),
    };
    match &status.error {
        None => line,
        Some(error) => format!("{line}; trying again: {}", printable(error)),
    }
}

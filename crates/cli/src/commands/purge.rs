//! `headwater purge`: erases deleted data now.

use std::thread;
use std::time::{Duration, Instant};

use headwater_contract::{ForkHold, ForkHolds, PurgeStatus};
use http::Method;
use indicatif::{HumanBytes, HumanDuration};

use crate::client::server_args::RecordArgs;
use crate::client::{Client, Response, retry};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{Screen, printable, say};

/// The pause between two requests for the status. It doubles while the phase stays the same.
const POLL_INTERVALS: [Duration; 2] = [Duration::from_millis(25), Duration::from_secs(1)];

/// A phase is reported again after this time. The store may take days, and is reported less often.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
const STORE_REPORT_INTERVAL: Duration = Duration::from_mins(1);

/// How often a request is repeated while the server is unavailable: for about two minutes.
const RETRIES_MAX: u64 = 30;

/// The `kept_by_store` of a store that does not show whether its soft delete is off.
const SOFT_BY_DEFAULT: &str = "soft-delete-by-default";

/// How many streams with forks are named.
const FORKS_SHOWN: u32 = 20;

/// Erase all deleted data now, and wait until that is done.
///
/// Without this command, the server erases it within --purge-within. That covers deleted and
/// expired streams with their names and attributes, replaced snapshots and discarded messages, in
/// the data directory, the object store and the caches. An object store keeps them for
/// --store-delete-after, and the command waits for that. A purge does not affect earlier backups
/// or the other clusters of a split. If the store keeps deleted objects, by versioning or soft
/// delete, the command says so and exits with code 1.
///
/// The purge continues if the command is interrupted. Requires a key with the scope `*:admin` if
/// the server uses --auth.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Only show what is not erased yet.
    #[arg(long)]
    status: bool,

    #[command(flatten)]
    common: RecordArgs,
}

const EXAMPLES: &str = "\
Fields: oldest_deletion_age_ms (of those that are not erased), deadline_ms, phase, store_keeps_ms,
failed_files, kept_by_forks (the number of streams; stderr names them and their forks),
kept_by_store

Examples:
  headwater delete demo/hello && headwater purge
  headwater purge --status --json";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let client = Client::new(&args.common.server)?;
    let status = if args.status {
        send(&client, Method::GET, "/-/purge")?.parse()?
    } else {
        purge(&client)?
    };
    for store in &status.other_clusters {
        say(format_args!(
            "warning: this does not cover the cluster of {}, which has other buckets since a \
             split: run the command there too",
            printable(store)
        ));
    }
    let path = format!("/-/purge/forks?limit={FORKS_SHOWN}");
    let forks: ForkHolds = send(&client, Method::GET, &path)?.parse()?;
    forks.streams.iter().for_each(report_hold);
    let fields = [
        ("oldest_deletion_age_ms", status.oldest_deletion_age_ms.into()),
        ("deadline_ms", status.deadline_ms.into()),
        ("phase", status.phase.clone().into()),
        ("store_keeps_ms", status.store_keeps_ms.into()),
        ("failed_files", status.failed_files.clone().into()),
        ("kept_by_forks", forks.count.into()),
        ("kept_by_store", status.kept_by_store.clone().into()),
    ];
    screen.record(&fields, args.common.json)?;
    if args.status { Ok(()) } else { check_store(&status) }
}

fn report_hold(hold: &ForkHold) {
    let what = match (hold.deleted, hold.snapshot) {
        (true, true) => "the name, a snapshot and ",
        (true, false) => "the name and ",
        (false, true) => "a snapshot and ",
        (false, false) => "",
    };
    let shown = |path: &Option<String>| printable(path.as_deref().unwrap_or("-"));
    let (bytes, path) = (HumanBytes(hold.bytes), shown(&hold.path));
    let names: Vec<_> = hold.forks.iter().map(shown).collect();
    let colon = if names.is_empty() { "" } else { ": " };
    let more = if hold.has_more_forks { " and more" } else { "" };
    say(format_args!("forks keep {what}{bytes} of {path}{colon}{}{more}", names.join(", ")));
}

/// Fails if the object store still has the objects that a purge has deleted, or may have them.
fn check_store(status: &PurgeStatus) -> Outcome {
    let (what, hint) = match status.kept_by_store.as_deref() {
        None | Some(SOFT_BY_DEFAULT) => return Ok(()),
        Some("versions") => (
            "the object store keeps deleted objects as noncurrent versions",
            "the data stays until a lifecycle rule of the store expires these versions",
        ),
        Some("soft-delete") => (
            "the object store keeps deleted objects by soft delete",
            "the data stays until the store's retention period ends; turn soft delete off",
        ),
        Some("replica") => (
            "the replica keeps the data, because a restored directory does not change it yet",
            "run the command again after `headwater go-live`",
        ),
        Some(_) => {
            let what = "cannot find out whether the object store keeps deleted objects";
            return Err(Failure::new(Exit::Unavailable, what).hint("see the server's log"));
        }
    };
    Err(Failure::new(Exit::Failed, what).hint(hint))
}

/// The last line of a purge, unless the store keeps the data.
fn verdict(status: &PurgeStatus) -> Option<String> {
    check_store(status).ok()?;
    let place = if status.other_clusters.is_empty() { "" } else { " in this cluster only" };
    let condition = if status.kept_by_store.as_deref() == Some(SOFT_BY_DEFAULT) {
        ", unless the bucket has soft delete, which Google Cloud Storage turns on by default: it \
         then keeps deleted objects until its retention period ends"
    } else {
        ""
    };
    Some(format!("erased{place}{condition}"))
}

/// Starts a purge, and returns the status after its end.
fn purge(client: &Client) -> Result<PurgeStatus, Failure> {
    let ask = |method: Method| {
        retry::while_unavailable(Some(RETRIES_MAX), || {
            send(client, method.clone(), "/-/purge")?.parse()
        })
    };
    let mut status: PurgeStatus = send(client, Method::POST, "/-/purge")?.parse()?;
    let requested_at = status.requested_at_ms.unwrap_or(0);
    // The wait for the store takes hours, so the operator hears of this first too.
    if let Err(failure) = check_store(&status) {
        say(format_args!("warning: {}", failure.reason()));
    }
    let (mut progress, mut pause) = (Progress::default(), POLL_INTERVALS[0]);
    while status.erased_before_ms <= requested_at {
        let is_in_files = status.files_erased_before_ms <= requested_at;
        let is_running = !matches!(status.phase.as_deref(), None | Some("store"));
        let is_idle = is_in_files && !is_running && !status.requested;
        if is_idle && !status.failed_files.is_empty() {
            return Err(incomplete(&status.failed_files));
        }
        let is_new = (is_running || !is_in_files) && progress.report(&status, is_in_files);
        pause = if is_new { POLL_INTERVALS[0] } else { POLL_INTERVALS[1].min(pause * 2) };
        thread::sleep(pause);
        // A restart or a failover forgets the request, but not the deletions.
        status = ask(if is_idle { Method::POST } else { Method::GET })?;
    }
    if let Some(verdict) = verdict(&status) {
        say(verdict);
    }
    Ok(status)
}

/// The phase that was printed last, and when.
#[derive(Default)]
struct Progress(Option<(String, Instant)>);

impl Progress {
    /// Prints the phase if it is new, or was printed a while ago. Returns whether it is new.
    fn report(&mut self, status: &PurgeStatus, is_in_files: bool) -> bool {
        let phase = match (is_in_files, status.store_keeps_ms.unwrap_or(0)) {
            (true, _) => status.phase.as_deref().unwrap_or(""),
            (false, 0) => "delete",
            (false, _) => "store",
        };
        let interval = if is_in_files { REPORT_INTERVAL } else { STORE_REPORT_INTERVAL };
        let printed_at = self.0.as_ref().filter(|(last, _)| last == phase).map(|(_, at)| *at);
        if printed_at.is_none_or(|at| at.elapsed() >= interval) {
            say(describe(phase, status));
            self.0 = Some((phase.to_owned(), Instant::now()));
        }
        printed_at.is_none()
    }
}

fn describe(phase: &str, status: &PurgeStatus) -> String {
    let bytes = |count: Option<u64>| HumanBytes(count.unwrap_or(0));
    match phase {
        "log" => "beginning a new log file".to_owned(),
        "checkpoint" => "writing a checkpoint".to_owned(),
        "rewrite" => {
            format!(
                "rewriting files: {} of {}",
                bytes(status.done_bytes),
                bytes(status.total_bytes)
            )
        }
        "delete" => "deleting the replaced objects in the store; if the store refuses that, the \
                     owner's log has the reason"
            .to_owned(),
        "store" => format!(
            "the object store keeps the replaced objects for restores to a point in time \
             (--store-delete-after): about {} left",
            HumanDuration(Duration::from_millis(status.store_keeps_ms.unwrap_or(0)))
        ),
        _ => "removing the replaced files".to_owned(),
    }
}

fn incomplete(files: &[String]) -> Failure {
    let hint = "see the server's log, and `headwater verify`; all other files are purged";
    Failure::new(Exit::Corrupt, "cannot erase all deleted data")
        .causes(files.iter().map(|file| format!("cannot read or remove {}", printable(file))))
        .hint(hint)
}

fn send(client: &Client, method: Method, path: &str) -> Result<Response, Failure> {
    client.call(method, path, "purge").send()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn erased_is_printed_only_with_all_that_may_keep_the_data() {
        let kept_by =
            |how: &str| PurgeStatus { kept_by_store: Some(how.into()), ..PurgeStatus::default() };
        assert_eq!(verdict(&PurgeStatus::default()).unwrap(), "erased");
        let of_google = verdict(&kept_by(SOFT_BY_DEFAULT)).unwrap();
        assert!(of_google.contains("unless the bucket has soft delete"), "{of_google}");
        for kept in ["versions", "soft-delete", "replica", "unknown"] {
            let status = kept_by(kept);
            assert!(verdict(&status).is_none() && check_store(&status).is_err(), "{kept}");
        }
    }
}

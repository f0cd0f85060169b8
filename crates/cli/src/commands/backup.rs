//! `headwater backup` and `headwater restore`.

use std::path::{Path, PathBuf};

use headwater_offline_commands::{self as offline, Activity, Copied, Key, MovedBucket, Restored};

use crate::commands::{go_live, verify};
use crate::copy::differences::Names;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{Field, Screen, printable, say};
use crate::source::StoreArgs;
use crate::source::point_in_time::PointInTimeArgs;

/// Back up a data directory or object store, even while a server uses it.
///
/// The backup contains every write acknowledged before it began, and a complete prefix of each
/// stream. It is read back and verified before it replaces the earlier one. Running it again with
/// the same OUT copies only new data. An interrupted run leaves the earlier backup intact. The
/// command sends no request to the server. A backup of a replica lacks any writes that have not
/// reached the replica.
#[derive(Debug, clap::Args)]
#[command(after_help = BACKUP_EXAMPLES, allow_missing_positional = true)]
pub(crate) struct BackupArgs {
    /// The data directory.
    #[arg(long, env = "HEADWATER_DATA_DIR", value_name = "DIR", default_value = "headwater-data")]
    data_dir: PathBuf,

    /// The URL of a store, or a data directory [default: --data-dir].
    source: Option<PathBuf>,

    /// Target directory: missing, empty, or an earlier backup of the same data directory that has
    /// no bucket which a split has moved since.
    out: PathBuf,

    /// Finish the backup despite damaged data, if a server could start on it. Damaged parts are
    /// listed, and the exit code is 8.
    #[arg(long)]
    except_damaged: bool,

    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    store: StoreArgs,
}

/// Restore a data directory from a backup or an object store.
///
/// Every checksum is verified. If the restore is interrupted, servers refuse the directory, and the
/// next run starts over. The new directory gets a new id. A store may be in use, and is not
/// changed.
///
/// A backup cannot know what happened after it. So if the directory has API keys, scope streams,
/// subscriptions, retention rules or expiries, a server starts on it only with --paused, until you
/// run `headwater go-live`. The command lists the keys, and counts the rest.
#[derive(Debug, clap::Args)]
#[command(after_help = RESTORE_EXAMPLES)]
pub(crate) struct RestoreArgs {
    /// The backup, or the URL of a store.
    #[arg(value_name = "SOURCE")]
    backup: PathBuf,

    /// The data directory to create: missing or empty.
    dir: PathBuf,

    /// Do not restore the API keys.
    #[arg(long)]
    without_keys: bool,

    /// Print one JSON object.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    store: PointInTimeArgs,
}

const BACKUP_EXAMPLES: &str = "\
Examples:
  headwater backup --data-dir /var/lib/headwater /backup/headwater
  headwater backup s3://streams/production /backup/headwater";

const RESTORE_EXAMPLES: &str = "\
Examples:
  headwater restore /backup/headwater /var/lib/headwater
  headwater restore s3://streams/production /var/lib/headwater
  headwater restore s3://streams/production before --at 2026-03-01T14:30:00Z
  headwater restore --without-keys /backup/headwater /var/lib/headwater";

pub(crate) fn backup(args: &BackupArgs, screen: Screen) -> Outcome {
    let dir = args.source.as_ref().unwrap_or(&args.data_dir);
    let saved = offline::backup(args.store.source(dir)?, &args.out, args.except_damaged)?;
    if !saved.replaced.is_empty() {
        let (out, files) = (args.out.display(), Names::from_iter(&saved.replaced).text());
        say(format_args!("warning: the earlier backup in {out} had damaged files: {files}"));
    }
    name_other_clusters(&saved.report.streams);
    verify::findings(&saved.report, args.json)?;
    let mut fields = copied(&saved.copied);
    fields.push(("streams", saved.report.streams.of_clients().count().into()));
    fields.push(("finished", saved.published.into()));
    screen.record(&fields, args.json)?;
    let dir = dir.display();
    match verify::to_outcome(&saved.report, &dir.to_string()) {
        Err(_) if args.except_damaged && saved.published => {
            let what = format!("the backup is complete except for damaged data in {dir}");
            Err(Failure::new(Exit::ButDamaged, what)
                .hint("each line above names a damaged part and its streams"))
        }
        verified => verified,
    }
}

/// Says which buckets a backup lacks since a split.
fn name_other_clusters(streams: &offline::Streams) {
    let Some(placement) = streams.placement() else { return };
    for store in placement.other_clusters() {
        let moved = placement.moved.iter().filter(|(_, to)| ***to == *store);
        let moved: Vec<_> = moved.map(|(bucket, _)| bucket.as_str().to_owned()).collect();
        let buckets = if moved.is_empty() {
            "the other buckets".to_owned()
        } else {
            Names::from_iter(&moved).text()
        };
        say(format_args!(
            "warning: this backup does not cover the cluster of {}, which has {buckets} since a \
             split: back that up to a directory of its own",
            printable(store)
        ));
    }
}

pub(crate) fn restore(args: &RestoreArgs, screen: Screen) -> Outcome {
    let from = args.store.source(&args.backup)?;
    let Restored { copied, keys, activity, moved, split_from } =
        offline::restore(from, &args.dir, !args.without_keys)?;
    let mut fields = self::copied(&copied);
    let what = if args.without_keys { "keys_left_out" } else { "keys" };
    let ids: Vec<String> = keys.iter().map(|key| key.id.to_string()).collect();
    fields.push((what, ids.into()));
    fields.extend([
        ("webhooks", activity.webhooks.len().into()),
        ("pull_wakes", activity.pull_wakes.into()),
        ("pools", activity.pools.into()),
        ("alarms", activity.alarms.into()),
        ("retention_rules", activity.retention_rules.into()),
        ("expiries", activity.expiries.into()),
        ("expired", activity.expired.into()),
    ]);
    screen.record(&fields, args.json)?;
    if !args.without_keys && !args.json {
        for Key { id, label, scopes, .. } in &keys {
            say(format_args!("key {id} was restored: {scopes} {}", printable(label)));
        }
    }
    for MovedBucket { name, store } in &moved {
        let store = printable(store);
        say(format_args!(
            "warning: a split has moved the bucket {name} to {store} since that time"
        ));
    }
    if !moved.is_empty() {
        say(
            "hint: before this directory replaces its cluster, remove these buckets and their keys",
        );
    }
    if let Some(store) = split_from {
        say(format_args!(
            "warning: these buckets come from a split of {}, whose forwarding does not find a new \
             prefix: route them to the restored cluster first",
            printable(&store)
        ));
    }
    explain_going_live(&activity, &args.dir);
    Ok(())
}

/// Says what an operator has to decide before `dir` goes live, if anything.
fn explain_going_live(activity: &Activity, dir: &Path) {
    let effects = activity.effects();
    if effects.is_empty() {
        return;
    }
    say("note: a server starts on this directory only with --paused. Once it is live, it");
    for effect in effects {
        say(format_args!("  {}", printable(&effect)));
    }
    say(format_args!("hint: {}", go_live::next_steps(dir)));
}

fn copied(copied: &Copied) -> Vec<Field> {
    vec![
        ("files", copied.files.into()),
        ("bytes", copied.bytes.into()),
        ("copied_files", copied.copied_files.into()),
        ("copied_bytes", copied.copied_bytes.into()),
    ]
}

//! `headwater torture`: kills this binary as a server repeatedly with `kill -9`, and checks its
//! guarantees.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io};

use clap::builder::ArgPredicate::IsPresent;
use headwater_server::config::{ObjectStore, StoreUrl};
use headwater_torture::cluster::{Cluster, Fault, Options, Prefix, Splits};
use headwater_torture::process::Launch;
use headwater_torture::run::{Settings, run as run_rounds};
use headwater_torture::single::Single;
use headwater_torture::world::World;
use serde_json::{Value, json};
use time::OffsetDateTime;

use crate::failure::{Exit, Failure, Outcome};
use crate::interrupt;
use crate::output::screen::{Field, Screen, json_line, say};
use crate::units::DurationArg;

/// Test durability: kill -9 a server under load repeatedly, and check its guarantees.
///
/// Starts this binary as a server on loopback with a separate data directory. Clients write, read,
/// fork, close, delete, publish snapshots and set retention. The server is paused or killed,
/// sometimes during recovery. After each restart, no acknowledged write may be lost, changed or
/// duplicated. Data that a reader saw must still exist. Closed, deleted and discarded data must
/// stay that way.
///
/// Other clients receive webhooks on loopback, claim pull-wakes, follow the change feed and use
/// retention rules. No wake or change may be lost. Only acks may move a cursor. Rules must act, and
/// never early. The workers of a pool write with their leases, and sometimes freeze. No such write
/// may follow the claim of its successor, and all queued work must get done.
///
/// With --durable-in, clients use three nodes on an object store. Each round has one fault: the
/// owner is killed, stopped, paused or cut off from the store, or the data directories are deleted.
/// Eight rounds include each kind. The report shows how long writes were unavailable. --soak adds
/// slower faults, and checks that traffic between the nodes is encrypted.
///
/// With --split, each round splits the previous round's target. From the second round on, owners on
/// both sides are killed or paused. After the purges, neither side may hold the other's data. The
/// nodes have --forward-moved, and each one has a client that talks only to it.
///
/// Exit code 0: no violation. 1: a violation; the data is kept for analysis. 2: the run could not
/// start. 130: interrupted; the completed rounds were checked.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub(crate) struct Args {
    /// Directory for the data and the server's log. After a run without violations, the run's files
    /// are removed. Must not contain an earlier run [default: a new directory in the system's
    /// temporary directory].
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,

    /// Number of rounds. Most rounds end with a kill.
    #[arg(long, value_name = "N", default_value_t = 60)]
    rounds: u32,

    /// Start no new round after this time.
    #[arg(long, value_name = "DURATION")]
    time_limit: Option<DurationArg>,

    /// How long each client pauses before a request, for a lighter load.
    #[arg(long, value_name = "DURATION", default_value = "0s")]
    think_time: DurationArg,

    /// Random seed for client operations and kill times. Timing still varies [default: from the
    /// clock].
    #[arg(long, value_name = "S")]
    seed: Option<u64>,

    /// Duration of a round in milliseconds, drawn from this range.
    #[arg(long, value_name = "A..B", default_value = "200..900", value_parser = milliseconds)]
    round_ms: RangeInclusive<u64>,

    /// The server's --log-file-size. Small, so that log files rotate often. With --durable-in, the
    /// default is a quarter as large.
    #[arg(long, value_name = "SIZE", default_value = "256KiB")]
    #[arg(default_value_if("durable_in", IsPresent, "64KiB"))]
    log_file_size: String,

    /// The server's --replay-max. Small, so that checkpoints are frequent. With --durable-in, the
    /// default is a quarter as large.
    #[arg(long, value_name = "SIZE", default_value = "1MiB")]
    #[arg(default_value_if("durable_in", IsPresent, "256KiB"))]
    replay_max: String,

    /// The server's --read-page-size. Small, so that reads need several pages.
    #[arg(long, value_name = "SIZE", default_value = "64KiB")]
    read_page_size: String,

    /// Test three nodes on this object store, in a new prefix below the URL. That prefix is deleted
    /// after a run without violations.
    #[arg(long, value_name = "URL", conflicts_with = "keep_images")]
    durable_in: Option<StoreUrl>,

    /// The nodes' --takeover-after. Short, so that a run has many failovers.
    #[arg(
        long, value_name = "DURATION", default_value = "2s", requires = "durable_in",
        value_parser = takeover_after
    )]
    takeover_after: Duration,

    /// Add network partitions between nodes and from clients, idle periods, rolling restarts, root
    /// key rotations, a slow store and lost commits. Fifteen rounds include each kind of fault.
    #[arg(long, requires = "durable_in")]
    soak: bool,

    /// Split clusters of two nodes under load, instead of the other faults.
    #[arg(long, requires = "durable_in", conflicts_with_all = ["soak", "keep_going"])]
    split: bool,
    /// Start two nodes with this older binary. Each rolling restart upgrades one of them. The
    /// pool and the redactions begin only after that.
    #[arg(long, value_name = "FILE", requires = "soak")]
    old_binary: Option<PathBuf>,

    /// Continue after a violation. Later violations may be consequences of it.
    #[arg(long)]
    keep_going: bool,

    /// Keep a copy of the data after each round, next to the data directory.
    #[arg(long)]
    keep_images: bool,

    /// Also write the report to this file, as one JSON object.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,

    /// Print the report as one JSON object.
    #[arg(long)]
    json: bool,
}

const EXAMPLES: &str = "\
Examples:
  headwater torture
  headwater torture --rounds 1000 --seed 7 --report torture.json
  headwater torture --dir /mnt/disk-to-trust/torture --round-ms 50..2000
  headwater torture --durable-in s3://my-store/tests --rounds 16
  headwater torture --durable-in s3://my-store/tests --split --rounds 8
  headwater torture --durable-in s3://my-store/tests --soak --rounds 1000 --time-limit 1h";

/// Maximum violations printed. Later ones are often consequences of the first.
const PRINTED_MAX: usize = 100;

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let began = Instant::now();
    let seed = args.seed.unwrap_or_else(drawn);
    let dir = args.dir.clone().map_or_else(|| temporary_dir(seed), Ok)?;
    let prefix = args.durable_in.as_ref().map(fresh_prefix).transpose()?;
    let earlier_entries = entries_of(&dir).map_err(Failure::of_file(Exit::Usage, "read", &dir))?;
    let launch = launch(args, &dir)?;
    say(format_args!("seed {seed}, data in {}", dir.display()));
    let stop = Arc::new(AtomicBool::new(false));
    let stop_flag = Arc::clone(&stop);
    interrupt::on_signal(move || {
        say("interrupted: stopping after this round");
        stop_flag.store(true, Ordering::SeqCst);
    })?;
    let settings = Settings {
        seed,
        rounds: args.rounds,
        round_ms: args.round_ms.clone(),
        time_limit: args.time_limit.map_or(Duration::MAX, |limit| limit.0),
        think_time: args.think_time.0,
        keep_going: args.keep_going,
    };
    let (world, more_fields) = if let Some(prefix) = &prefix {
        run_cluster(args, &settings, launch, prefix, &stop)?
    } else {
        let server = &mut Single::new(settings.clone(), launch, args.keep_images);
        (run_rounds(&settings, server, &stop, |line| say(line)), Vec::new())
    };
    let breaches = world.breaches();
    for breach in breaches.iter().take(PRINTED_MAX) {
        say(format_args!("VIOLATION, seed {seed}, {breach}"));
    }
    let seconds = began.elapsed().as_secs();
    let fields = [report(&world, seed, seconds), more_fields].concat();
    if let Some(path) = &args.report {
        fs::write(path, json_line(&fields)).map_err(Failure::of_file(
            Exit::Failed,
            "write",
            path,
        ))?;
    }
    screen.record(&fields, args.json)?;
    if !breaches.is_empty() {
        let what = format!("{} violations, seed {seed}", breaches.len());
        return Err(Failure::new(Exit::Failed, what)
            .hint(format!("the data and the server's log are in {}", dir.display())));
    }
    remove_run(&dir, &earlier_entries).map_err(Failure::of_file(Exit::Failed, "remove", &dir))?;
    if let Some(prefix) = prefix {
        prefix.delete(|_| true).map_err(|why| {
            Failure::new(Exit::Failed, format!("cannot delete {}: {why}", prefix.url))
        })?;
    }
    interrupt::check()
}

/// The directory of a run without `--dir`. It is not created yet, but can take files.
fn temporary_dir(seed: u64) -> Result<PathBuf, Failure> {
    let parent = std::env::temp_dir();
    fs::create_dir_all(&parent)
        .and_then(|()| tempfile::tempfile_in(&parent)?.write_all(b"\n"))
        .map_err(|error| Failure::of_temporary_directory(Exit::Usage, &error))?;
    Ok(parent.join(format!("headwater-torture-{seed}-{}", std::process::id())))
}

/// The files and folders in `dir`. A missing one has none.
fn entries_of(dir: &Path) -> io::Result<BTreeSet<PathBuf>> {
    match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}

/// Removes `dir`, except for the entries that it had before the run.
fn remove_run(dir: &Path, earlier_entries: &BTreeSet<PathBuf>) -> io::Result<()> {
    if earlier_entries.is_empty() {
        return fs::remove_dir_all(dir);
    }
    for path in entries_of(dir)?.difference(earlier_entries) {
        if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }?;
    }
    Ok(())
}

fn fresh_prefix(url: &StoreUrl) -> Result<Prefix, Failure> {
    Prefix::fresh(url).map_err(|why| {
        Failure::new(Exit::Usage, format!("cannot use the object store {url}: {why}"))
    })
}

/// Runs the rounds with three nodes. Also returns the fields that only this report has.
fn run_cluster(
    args: &Args,
    settings: &Settings,
    launch: Launch,
    prefix: &Prefix,
    stop: &AtomicBool,
) -> Result<(World, Vec<Field>), Failure> {
    let options = Options {
        url: prefix.url.clone(),
        takeover_after: args.takeover_after,
        is_soak: args.soak,
        old_binary: args.old_binary.clone(),
    };
    say(format_args!("objects in {}", prefix.url));
    if args.split {
        let world = Splits { settings, launch, options, prefix }.run(stop, |line| say(line));
        return Ok((world, vec![("store", prefix.url.as_str().into())]));
    }
    let mut cluster = Cluster::new(settings.clone(), launch, options)
        .map_err(|error| Failure::because(Exit::Usage, "cannot prepare the nodes", &error))?;
    if !cluster.has_relays() {
        say("faults of the store are left out: they need s3:// and an http:// AWS_ENDPOINT_URL");
    }
    let world = run_rounds(settings, &mut cluster, stop, |line| say(line));
    let mut fields = vec![
        ("store", prefix.url.as_str().into()),
        ("fenced", world.counted("fenced").into()),
        ("late_requests", world.counted("late requests").into()),
        ("takeover_after_ms", json!(args.takeover_after.as_millis())),
    ];
    let times = |fault: Fault| (fault.field(), summary(cluster.outages(fault)));
    fields.extend(Fault::BASIC.map(times));
    if args.soak {
        fields.extend(Fault::SOAK.map(times));
        fields.extend([
            ("lost_commits", world.counted("lost commits").into()),
            ("hedges", world.counted("hedges").into()),
        ]);
    }
    Ok((world, fields))
}

/// Count, median and maximum; null without any times.
fn summary(times: &[Duration]) -> Value {
    let mut sorted: Vec<_> = times.iter().map(Duration::as_millis).collect();
    sorted.sort_unstable();
    let (count, Some(max)) = (sorted.len(), sorted.last()) else { return Value::Null };
    let median = sorted[(count - 1) / 2].midpoint(sorted[count / 2]);
    json!({"count": count, "median_ms": median, "max_ms": max})
}

fn launch(args: &Args, dir: &Path) -> Result<Launch, Failure> {
    let data_dir = dir.join("data");
    if data_dir.exists() {
        let what = format!("{} already exists", data_dir.display());
        return Err(Failure::new(Exit::Usage, what)
            .hint("set another directory with --dir, or remove this one"));
    }
    if let Some(path) = &args.old_binary {
        path.metadata().map_err(Failure::of_file(Exit::Usage, "find", path))?;
    }
    fs::create_dir_all(dir).map_err(Failure::of_file(Exit::Usage, "create", dir))?;
    let binary = std::env::current_exe().map_err(|error| {
        Failure::because(Exit::Usage, "cannot find the path of this binary", &error)
    })?;
    let flags = [
        ("--log-file-size", args.log_file_size.as_str()),
        ("--replay-max", &args.replay_max),
        ("--read-page-size", &args.read_page_size),
        ("--long-poll-timeout", "300ms"),
        // A round with three nodes lasts until its responses have ended.
        ("--sse-max-duration", if args.durable_in.is_some() { "1s" } else { "2s" }),
        ("--drain-timeout", "2s"),
        ("--disk-reserve", "1MiB"),
        ("--snapshot-grace", "500ms"),
        ("--webhook-loopback", "true"),
    ];
    let flags = flags.iter().map(|(flag, value)| format!("{flag}={value}")).collect();
    Ok(Launch { binary, data_dir, flags, env: Vec::new(), log: dir.join("server.log") })
}

/// The report's fields. Their names never change.
fn report(world: &World, seed: u64, seconds: u64) -> Vec<Field> {
    let count = |what: &str| Value::from(world.counted(what));
    let breaches = world.breaches();
    let printed: Vec<Value> = breaches.iter().take(PRINTED_MAX).cloned().map(Value::from).collect();
    vec![
        ("version", env!("CARGO_PKG_VERSION").into()),
        ("seed", seed.into()),
        ("rounds", count("rounds")),
        ("kills", count("kills")),
        ("kills_in_recovery", count("kills during recovery")),
        ("pauses", count("pauses")),
        ("drains", count("drains")),
        ("ops", count("operations")),
        ("acked", count("acked appends")),
        ("unknown", count("unknown outcomes")),
        ("retries", count("retries")),
        ("hang_ups", count("hang-ups")),
        ("messages_read", count("messages read")),
        ("audits", count("audits")),
        ("cut_tails", count("cut tails")),
        ("seconds", seconds.into()),
        ("violations", breaches.len().into()),
        ("told", printed.into()),
        ("webhook_wakes", count("webhook wakes")),
        ("pull_wakes", count("pull wakes")),
        ("changes", count("changes")),
        ("trims", count("trims")),
        ("leases", count("leases")),
        ("leased_writes", count("leased writes")),
        ("fenced_writes", count("fenced writes")),
        ("alarms", count("alarms")),
        ("redactions", count("redactions")),
    ]
}

/// A random seed from the clock.
fn drawn() -> u64 {
    let milliseconds = OffsetDateTime::now_utc().unix_timestamp_nanos() / 1_000_000;
    u64::try_from(milliseconds % 1_000_000).unwrap_or_default()
}

fn milliseconds(text: &str) -> Result<RangeInclusive<u64>, String> {
    let (min, max) = text.split_once("..").unwrap_or((text, text));
    let read = |text: &str| text.parse::<u64>().map_err(|error| format!("{text}: {error}"));
    let (min, max) = (read(min)?, read(max)?);
    if min > max { Err(format!("{min} is more than {max}")) } else { Ok(min..=max) }
}

fn takeover_after(text: &str) -> Result<Duration, String> {
    let takeover_after = text.parse::<DurationArg>()?.0;
    ObjectStore { takeover_after, ..ObjectStore::default() }.check().map(|()| takeover_after)
}

//! `headwater torture`: kills this binary as a server repeatedly with `kill -9`, and checks its
//! guarantees.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use headwater_torture::process::Launch;
use headwater_torture::run::{Settings, run as run_rounds};
use headwater_torture::world::World;
use serde_json::Value;
use time::OffsetDateTime;

use crate::failure::{Exit, Failure, Outcome};
use crate::interrupt;
use crate::screen::{Field, Screen, json_line, say};

/// Test durability: kill -9 a server under load repeatedly, and check its guarantees.
///
/// Starts this binary as a server on loopback with a separate data directory. Clients write, read,
/// fork, close, delete, publish snapshots and set retention. The server is killed, also during
/// recovery, or paused. After each restart, no acknowledged write may be lost, changed or
/// duplicated. Data that a reader saw must still exist. Closed, deleted and discarded data must
/// stay so.
///
/// Other clients receive webhooks on loopback, claim pull-wakes, follow the change feed and use
/// retention rules. No wake or change may be lost. Only acks may move a cursor. Rules must act, and
/// never early.
///
/// Exit code 0: no violation. 1: a violation; the data are kept for analysis. 2: the run could not
/// start. 130: interrupted; the completed rounds were checked.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Directory for the data and the server's log. Removed after a run without violations. Must
    /// not contain an earlier run [default: a new directory in the system's temporary directory].
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,

    /// Number of rounds. Most rounds end with a kill.
    #[arg(long, value_name = "N", default_value_t = 60)]
    rounds: u32,

    /// Random seed for client operations and kill times. Timing still varies [default: from the
    /// clock].
    #[arg(long, value_name = "S")]
    seed: Option<u64>,

    /// Duration of a round in milliseconds, drawn from this range.
    #[arg(long, value_name = "A..B", default_value = "200..900", value_parser = milliseconds)]
    round_ms: RangeInclusive<u64>,

    /// The server's --log-file-size. Small, so that log files rotate often.
    #[arg(long, value_name = "SIZE", default_value = "256KiB")]
    log_file_size: String,

    /// The server's --replay-max. Small, so that checkpoints are frequent.
    #[arg(long, value_name = "SIZE", default_value = "1MiB")]
    replay_max: String,

    /// The server's --read-page-size. Small, so that reads need several pages.
    #[arg(long, value_name = "SIZE", default_value = "64KiB")]
    read_page_size: String,

    /// Continue after a violation. Later violations can be consequences of it.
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
  headwater torture --dir /mnt/disk-to-trust/torture --round-ms 50..2000";

/// Maximum violations printed. Later ones are often consequences of the first.
const TOLD_MAX: usize = 100;

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let began = Instant::now();
    let seed = args.seed.unwrap_or_else(drawn);
    let own = format!("headwater-torture-{seed}-{}", std::process::id());
    let dir = args.dir.clone().unwrap_or_else(|| std::env::temp_dir().join(own));
    let settings = settings(args, seed, &dir)?;
    say(format_args!("seed {seed}, data in {}", dir.display()));
    let stop = Arc::new(AtomicBool::new(false));
    let told = Arc::clone(&stop);
    interrupt::on_sigint(move || {
        say("interrupted: stopping after this round");
        told.store(true, Ordering::SeqCst);
    })?;
    let world = run_rounds(&settings, &stop, |line| say(line));
    let breaches = world.breaches();
    for breach in breaches.iter().take(TOLD_MAX) {
        say(format_args!("VIOLATION, seed {seed}, {breach}"));
    }
    let seconds = began.elapsed().as_secs();
    let fields = report(&world, seed, seconds);
    if let Some(path) = &args.report {
        std::fs::write(path, json_line(&fields)).map_err(|error| {
            Failure::because(Exit::Failed, format!("cannot write {}", path.display()), &error)
        })?;
    }
    screen.record(&fields, args.json)?;
    if !breaches.is_empty() {
        let what = format!("{} violations, seed {seed}", breaches.len());
        return Err(Failure::new(Exit::Failed, what)
            .hint(format!("the data and the server's log are in {}", dir.display())));
    }
    std::fs::remove_dir_all(&dir).map_err(|error| {
        Failure::because(Exit::Failed, format!("cannot remove {}", dir.display()), &error)
    })?;
    if stop.load(Ordering::SeqCst) { Err(Failure::Interrupted) } else { Ok(()) }
}

fn settings(args: &Args, seed: u64, dir: &Path) -> Result<Settings, Failure> {
    let data_dir = dir.join("data");
    if data_dir.exists() {
        let what = format!("{} already exists", data_dir.display());
        return Err(Failure::new(Exit::Usage, what)
            .hint("set another directory with --dir, or remove this one".to_owned()));
    }
    std::fs::create_dir_all(dir).map_err(|error| {
        Failure::because(Exit::Usage, format!("cannot create {}", dir.display()), &error)
    })?;
    let binary = std::env::current_exe().map_err(|error| {
        Failure::because(Exit::Usage, "cannot find the path of this binary", &error)
    })?;
    let flags = [
        ("--log-file-size", args.log_file_size.as_str()),
        ("--replay-max", &args.replay_max),
        ("--read-page-size", &args.read_page_size),
        ("--long-poll-timeout", "300ms"),
        ("--sse-max-duration", "2s"),
        ("--drain-timeout", "2s"),
        ("--disk-reserve", "1MiB"),
        ("--webhook-loopback", "true"),
    ];
    Ok(Settings {
        seed,
        rounds: args.rounds,
        round_ms: args.round_ms.clone(),
        launch: Launch {
            binary,
            log: dir.join("server.log"),
            data_dir,
            flags: flags.iter().map(|(flag, value)| format!("{flag}={value}")).collect(),
        },
        keep_going: args.keep_going,
        keep_images: args.keep_images,
    })
}

/// The report's fields. Their names never change.
fn report(world: &World, seed: u64, seconds: u64) -> Vec<Field> {
    let counts = world.counts();
    let count = |what: &str| Value::from(counts.get(what).copied().unwrap_or(0));
    let breaches = world.breaches();
    let told: Vec<Value> = breaches.iter().take(TOLD_MAX).cloned().map(Value::from).collect();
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
        ("told", told.into()),
        ("webhook_wakes", count("webhook wakes")),
        ("pull_wakes", count("pull wakes")),
        ("changes", count("changes")),
        ("trims", count("trims")),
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

//! Command line of the simulation: many seeds, one seed with its trace, determinism checks,
//! injected bugs, faults and damage.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Instant;

use headwater_sim::Violation;
use headwater_sim::cluster::split;
use headwater_sim::cluster::{self, Shortcut};
use headwater_sim::{
    Bug, Config, Failure, PlannedFault, Report, SCENARIOS, SOMETIMES, Start, damage, explore,
    fail_each, fail_each_read, failover, pools, run,
};

const USAGE: &str = "usage: headwater-sim run [--seeds N] [--start S] [--steps N] [--generations N]
       headwater-sim replay --seed S [--trace]
       headwater-sim meta [--seeds N] [--start S]
       headwater-sim bugs [--start S]
       headwater-sim sweep [--seeds N] [--start S]
       headwater-sim faults
       headwater-sim damage [--bits 1..8] [--stride N]
       headwater-sim exhaustive [--length N] [--part P] [--parts N] [--empty]
       headwater-sim cluster [--seeds N] [--start S] [--uplinks] [--bug NAME]
       headwater-sim cluster replay --seed S [--trace] [--uplinks] [--bug NAME]
       headwater-sim cluster meta [--seeds N] [--start S] [--uplinks]
       headwater-sim cluster bugs [--seeds N] [--start S] [--bug NAME]
       headwater-sim cluster failovers [--seed S] [--stride N]
       headwater-sim failover [--seeds N] [--start S] [--bug NAME]
       headwater-sim failover replay --seed S [--trace] [--bug NAME]
       headwater-sim failover meta [--seeds N] [--start S]
       headwater-sim failover bugs [--start S]
       headwater-sim split [--seeds N] [--start S] [--pool] [--bug NAME]
       headwater-sim split replay --seed S [--trace] [--pool] [--bug NAME]
       headwater-sim split meta [--seeds N] [--start S] [--pool]
       headwater-sim split bugs [--start S]
       headwater-sim split deaths [--seed S] [--stride N]
       headwater-sim pools [--seeds N] [--start S] [--bug NAME]
       headwater-sim pools replay --seed S [--trace] [--bug NAME]
       headwater-sim pools meta [--seeds N] [--start S]
       headwater-sim pools bugs [--start S]";

const VERBS: [&str; 8] =
    ["run", "replay", "meta", "bugs", "sweep", "faults", "damage", "exhaustive"];

const CLUSTER_VERBS: [&str; 5] = ["run", "replay", "meta", "bugs", "failovers"];

const BASIC_VERBS: [&str; 4] = ["run", "replay", "meta", "bugs"];
const SPLIT_VERBS: [&str; 5] = ["run", "replay", "meta", "bugs", "deaths"];

/// Minimum number of seeds for which all rare events are required.
const SEEDS_FOR_COVERAGE: u64 = 1000;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let Some(args) = Args::read(&args) else {
        let written = writeln!(io::stderr(), "{USAGE}");
        return if written.is_ok() { ExitCode::from(2) } else { ExitCode::FAILURE };
    };
    match args.run(&mut io::stdout().lock()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) | Err(_) => ExitCode::FAILURE,
    }
}

/// What is simulated.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Subject {
    Engine,
    /// Several nodes on an object store.
    Cluster,
    /// The rules for when ownership moves.
    Failover,
    /// Clusters that split.
    Split,
    /// A pool on one disk.
    Pools,
}

#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
struct Args {
    verb: String,
    subject: Subject,
    /// Whether the clients of a cluster use the standbys.
    has_uplinks: bool,
    /// Whether a bucket of a split has a pool.
    has_pool: bool,
    shortcut: Option<Shortcut>,
    failover_bug: Option<failover::Bug>,
    split_bug: Option<split::Bug>,
    pools_bug: Option<pools::Bug>,
    seeds: u64,
    start: u64,
    trace: bool,
    empty: bool,
    config: Config,
    bits: u8,
    stride: usize,
    length: usize,
    part: usize,
    parts: usize,
}

impl Args {
    fn read(args: &[String]) -> Option<Self> {
        let (first, rest) = args.split_first()?;
        let (subject, verbs) = match first.as_str() {
            "cluster" => (Subject::Cluster, &CLUSTER_VERBS[..]),
            "failover" => (Subject::Failover, &BASIC_VERBS[..]),
            "pools" => (Subject::Pools, &BASIC_VERBS[..]),
            "split" => (Subject::Split, &SPLIT_VERBS[..]),
            _ => (Subject::Engine, &VERBS[..]),
        };
        let is_cluster = subject == Subject::Cluster;
        let (verb, rest) = match rest.split_first() {
            _ if subject == Subject::Engine => (first.as_str(), rest),
            Some((verb, rest)) if !verb.starts_with("--") => (verb.as_str(), rest),
            _ => ("run", rest),
        };
        let mut read = Self {
            verb: verb.to_owned(),
            subject,
            has_uplinks: false,
            has_pool: false,
            shortcut: None,
            failover_bug: None,
            split_bug: None,
            pools_bug: None,
            seeds: 100,
            start: 0,
            trace: false,
            empty: false,
            config: Config::default(),
            bits: 8,
            stride: 1,
            length: 4,
            part: 0,
            parts: 1,
        };
        let mut rest = rest.iter();
        while let Some(flag) = rest.next() {
            if flag == "--trace" {
                read.trace = true;
                continue;
            }
            if flag == "--empty" {
                read.empty = true;
                continue;
            }
            if flag == "--uplinks" && is_cluster {
                read.has_uplinks = true;
                continue;
            }
            if flag == "--bug" && is_cluster {
                read.shortcut = Some(Shortcut::named(rest.next()?)?);
                read.has_uplinks |= read.shortcut.is_some_and(Shortcut::is_of_uplinks);
                continue;
            }
            if flag == "--bug" && subject == Subject::Failover {
                read.failover_bug = Some(named(failover::Bug::ALL, rest.next()?)?);
                continue;
            }
            if flag == "--bug" && subject == Subject::Split {
                read.split_bug = Some(named(split::Bug::ALL, rest.next()?)?);
                continue;
            }
            if flag == "--pool" && subject == Subject::Split {
                read.has_pool = true;
                continue;
            }
            if flag == "--bug" && subject == Subject::Pools {
                read.pools_bug = Some(named(pools::Bug::ALL, rest.next()?)?);
                continue;
            }
            let value: u64 = rest.next()?.parse().ok()?;
            match flag.as_str() {
                "--seeds" => read.seeds = value,
                "--start" | "--seed" => read.start = value,
                "--steps" => read.config.steps = u32::try_from(value).ok()?,
                "--generations" => read.config.generations = u32::try_from(value).ok()?,
                "--bits" => read.bits = u8::try_from(value).ok().filter(|bits| *bits <= 8)?,
                "--stride" => read.stride = usize::try_from(value).ok().filter(|it| *it > 0)?,
                "--length" => read.length = usize::try_from(value).ok()?,
                "--part" => read.part = usize::try_from(value).ok()?,
                "--parts" => read.parts = usize::try_from(value).ok().filter(|it| *it > 0)?,
                _ => return None,
            }
        }
        verbs.contains(&verb).then_some(read)
    }

    fn run(&self, out: &mut impl Write) -> io::Result<bool> {
        match self.verb.as_str() {
            "run" => self.many(out),
            "replay" => self.replay(out),
            "meta" => self.meta(out),
            "sweep" => self.sweep(out),
            "faults" => faults(out),
            "damage" => self.damage(out),
            "exhaustive" => self.exhaustive(out),
            "failovers" => self.failovers(out),
            "deaths" => self.deaths(out),
            _ => match self.subject {
                Subject::Engine => self.bugs(out),
                Subject::Cluster => self.shortcuts(out),
                Subject::Failover => {
                    let detect = |bug: failover::Bug| bug.detect(self.start);
                    print_bugs(out, failover::Bug::ALL, failover::Bug::SEEDS_MAX, detect)
                }
                Subject::Split => {
                    let detect = |bug| split::detect(bug, self.start);
                    print_bugs(out, split::Bug::ALL, split::SEEDS_FOR_A_BUG, detect)
                }
                Subject::Pools => {
                    let detect = |bug: pools::Bug| bug.detect(self.start);
                    print_bugs(out, pools::Bug::ALL, pools::Bug::SEEDS_MAX, detect)
                }
            },
        }
    }

    fn seeds(&self) -> std::ops::Range<u64> {
        self.start..self.start.saturating_add(self.seeds)
    }

    fn simulate(&self, seed: u64) -> Report {
        let Self { shortcut, failover_bug: bug, trace: lines, has_uplinks, has_pool, .. } = *self;
        match self.subject {
            Subject::Engine => run(seed, &Config { lines, ..self.config.clone() }),
            Subject::Cluster => {
                cluster::run(seed, cluster::Config { shortcut, lines, has_uplinks })
            }
            Subject::Failover => failover::run(seed, failover::Config { bug, lines }),
            Subject::Split => split::run(
                seed,
                split::Config { bug: self.split_bug, death: None, has_pool, lines },
            ),
            Subject::Pools => pools::run(seed, pools::Config { bug: self.pools_bug, lines }),
        }
    }

    /// The command that prints the trace of `seed`.
    fn replay_command(&self, seed: u64) -> String {
        let (verb, bug) = match self.subject {
            Subject::Engine => ("replay", None),
            Subject::Cluster => ("cluster replay", self.shortcut.map(|it| it.to_string())),
            Subject::Failover => ("failover replay", self.failover_bug.map(|it| it.to_string())),
            Subject::Split => ("split replay", self.split_bug.map(|it| it.to_string())),
            Subject::Pools => ("pools replay", self.pools_bug.map(|it| it.to_string())),
        };
        let bug = bug.map(|name| format!(" --bug {name}")).unwrap_or_default();
        let uplinks = if self.has_uplinks { " --uplinks" } else { "" };
        let pool = if self.has_pool { " --pool" } else { "" };
        let arguments = format!("{verb} --seed {seed} --trace{uplinks}{pool}{bug}");
        format!("cargo run -p headwater-sim --release -- {arguments}")
    }

    fn many(&self, out: &mut impl Write) -> io::Result<bool> {
        let (start, mut failed) = (Instant::now(), 0);
        let events = match self.subject {
            Subject::Engine => &SOMETIMES[..],
            Subject::Cluster if self.has_uplinks => cluster::UPLINK_EVENTS,
            Subject::Cluster => cluster::EVENTS,
            Subject::Failover => failover::EVENTS,
            Subject::Split => split::EVENTS,
            Subject::Pools => &pools::EVENTS,
        };
        let mut coverage: BTreeMap<&str, u64> = events.iter().map(|what| (*what, 0)).collect();
        for seed in self.seeds() {
            let report = self.simulate(seed);
            for (what, times) in report.coverage {
                *coverage.entry(what).or_insert(0) += times;
            }
            if let Some(violation) = report.violation {
                failed += 1;
                writeln!(out, "seed {seed}: {violation}")?;
                writeln!(out, "  {}", self.replay_command(seed))?;
            }
        }
        let minutes = start.elapsed().as_secs_f64() / 60.0;
        for (what, times) in &coverage {
            writeln!(out, "{times:9}  {what}")?;
        }
        let rate = f64::from(u32::try_from(self.seeds).unwrap_or(u32::MAX)) / minutes;
        writeln!(out, "{} seeds, {failed} with a violation, {rate:.0} seeds/min", self.seeds)?;
        let never = coverage.values().filter(|times| **times == 0).count();
        if self.seeds >= SEEDS_FOR_COVERAGE && never > 0 {
            writeln!(out, "{never} rare events never occurred")?;
            return Ok(false);
        }
        Ok(failed == 0)
    }

    fn replay(&self, out: &mut impl Write) -> io::Result<bool> {
        let report = self.simulate(self.start);
        for line in &report.lines {
            writeln!(out, "{line}")?;
        }
        writeln!(out, "seed {}: trace {:016x}", self.start, report.trace)?;
        match &report.violation {
            Some(violation) => writeln!(out, "violation: {violation}")?,
            None => writeln!(out, "no violation")?,
        }
        Ok(report.violation.is_none())
    }

    fn meta(&self, out: &mut impl Write) -> io::Result<bool> {
        let mut same = true;
        for seed in self.seeds() {
            let (one, two) = (self.simulate(seed), self.simulate(seed));
            if one.trace != two.trace {
                same = false;
                writeln!(out, "seed {seed}: {:016x}, then {:016x}", one.trace, two.trace)?;
            }
        }
        writeln!(
            out,
            "{} seeds, each twice: {}",
            self.seeds,
            if same { "equal" } else { "DIFFERENT" }
        )?;
        Ok(same)
    }

    /// Tries each type of fault at each point of a run, until the fault no longer occurs.
    fn sweep(&self, out: &mut impl Write) -> io::Result<bool> {
        let planned_faults =
            [PlannedFault::Death, PlannedFault::FailedSync, PlannedFault::FailedWrite];
        let (mut runs, mut failed) = (0, 0);
        for seed in self.seeds() {
            for planned_fault in planned_faults {
                for after in 0.. {
                    let config = Config {
                        planned_fault: Some((planned_fault, after)),
                        ..self.config.clone()
                    };
                    let report = run(seed, &config);
                    runs += 1;
                    if let Some(violation) = &report.violation {
                        failed += 1;
                        writeln!(out, "seed {seed}, {planned_fault:?} after {after}: {violation}")?;
                    }
                    if !report.happened {
                        break;
                    }
                }
            }
        }
        writeln!(out, "{runs} worlds, {failed} with a violation")?;
        Ok(failed == 0)
    }

    fn bugs(&self, out: &mut impl Write) -> io::Result<bool> {
        let mut all = true;
        for bug in Bug::ALL {
            let config = Config { bug: Some(bug), ..self.config.clone() };
            let seeds = self.start..self.start + bug.seeds_max();
            let caught =
                seeds.into_iter().find_map(|seed| Some((seed, run(seed, &config).violation?)));
            if let Some((seed, violation)) = caught {
                writeln!(out, "{bug}: seed {seed}: {violation}")?;
            } else {
                all = false;
                writeln!(out, "{bug}: NOT NOTICED in {} seeds", bug.seeds_max())?;
            }
        }
        Ok(all)
    }

    /// Kills the owners of a split after each of their requests.
    fn deaths(&self, out: &mut impl Write) -> io::Result<bool> {
        let runs = split::kill_after_each_request(self.start, self.stride);
        match &runs {
            Ok(runs) => writeln!(out, "{runs} deaths, no violation")?,
            Err(violation) => writeln!(out, "{violation}")?,
        }
        Ok(runs.is_ok())
    }

    /// Prints for each shortcut in how many seeds it does harm, and the first of them.
    fn shortcuts(&self, out: &mut impl Write) -> io::Result<bool> {
        let mut all = true;
        for shortcut in Shortcut::all().filter(|it| self.shortcut.is_none_or(|only| only == *it)) {
            let seeds = shortcut.seeds(self.start).take(self.seeds().count());
            let mut caught = seeds.filter_map(|seed| Some((seed, cluster::harm(seed, shortcut)?)));
            if let Some((seed, violation)) = caught.next() {
                let (times, seeds) = (1 + caught.count(), self.seeds);
                writeln!(out, "{shortcut}: {times} of {seeds}, seed {seed}: {violation}")?;
            } else {
                all = false;
                writeln!(out, "{shortcut}: NOT NOTICED in {} seeds", self.seeds)?;
            }
        }
        Ok(all)
    }

    /// Kills two successors in a row, after each pair of their requests.
    fn failovers(&self, out: &mut impl Write) -> io::Result<bool> {
        let seen = cluster::interrupt_failovers(self.start, self.stride);
        match &seen {
            Ok(seen) => {
                writeln!(out, "{} requests, {} pairs, no violation", seen.requests, seen.pairs)?;
            }
            Err(violation) => writeln!(out, "{violation}")?,
        }
        Ok(seen.is_ok())
    }

    /// Flips every bit of small directories, and cuts their files at every length.
    fn damage(&self, out: &mut impl Write) -> io::Result<bool> {
        let seen = damage(self.bits, self.stride);
        for violation in &seen.violations {
            writeln!(out, "{violation}")?;
        }
        writeln!(
            out,
            "{} bytes, {} flips, {} cuts: {} refused, {} with failing reads, {} torn, \
             {} harmless, {} without their only log; {} not seen by a scan; {} violations",
            seen.bytes,
            seen.flips,
            seen.cuts,
            seen.refused,
            seen.unreadable,
            seen.torn,
            seen.harmless,
            seen.header_only,
            seen.unseen,
            seen.violations.len()
        )?;
        Ok(seen.violations.is_empty())
    }

    /// Tries every short sequence of operations and every crash state, even in a used directory
    /// unless `--empty` is set.
    fn exhaustive(&self, out: &mut impl Write) -> io::Result<bool> {
        let mut fine = true;
        let starts = if self.empty { &[Start::Empty][..] } else { &[Start::Empty, Start::Used] };
        for &start in starts {
            let begun = Instant::now();
            let seen = explore(start, self.length, (self.part, self.parts));
            for violation in &seen.violations {
                writeln!(out, "{violation}")?;
            }
            writeln!(
                out,
                "from {start:?}: {} sequences, {} states in {:.1} s, {} capped, {} violations",
                seen.sequences,
                seen.states,
                begun.elapsed().as_secs_f64(),
                seen.capped,
                seen.violations.len()
            )?;
            fine &= seen.violations.is_empty();
        }
        Ok(fine)
    }
}

fn named<B: Display>(bugs: impl IntoIterator<Item = B>, name: &str) -> Option<B> {
    bugs.into_iter().find(|bug| bug.to_string() == name)
}

/// Prints for each bug the seed that detects it.
fn print_bugs<B: Display + Copy>(
    out: &mut impl Write,
    bugs: impl IntoIterator<Item = B>,
    seeds_max: u64,
    detect: impl Fn(B) -> Option<(u64, Violation)>,
) -> io::Result<bool> {
    let mut all = true;
    for bug in bugs {
        if let Some((seed, violation)) = detect(bug) {
            writeln!(out, "{bug}: seed {seed}: {violation}")?;
        } else {
            all = false;
            writeln!(out, "{bug}: NOT NOTICED in {seeds_max} seeds")?;
        }
    }
    Ok(all)
}

/// Lets each disk call fail in each way.
fn faults(out: &mut impl Write) -> io::Result<bool> {
    let (mut total, mut failed) = (0, 0);
    for scenario in 0..SCENARIOS {
        for failure in [Failure::Error, Failure::ShortWrite, Failure::NoSpace, Failure::Sync] {
            for sticky in [false, true] {
                let seen = fail_each(scenario, failure, sticky);
                for (after, violation) in &seen.violations {
                    writeln!(
                        out,
                        "{}, {failure:?} after {after}, sticky {sticky}: {violation}",
                        seen.scenario
                    )?;
                }
                total += seen.points;
                failed += seen.violations.len();
            }
        }
    }
    writeln!(out, "{total} failing calls in {SCENARIOS} scenarios, {failed} with a violation")?;
    for sticky in [false, true] {
        let seen = fail_each_read(sticky);
        for (after, violation) in &seen.violations {
            writeln!(out, "reads, after {after}, sticky {sticky}: {violation}")?;
        }
        failed += seen.violations.len();
        writeln!(out, "{} failing reads, {} with a violation", seen.points, seen.violations.len())?;
    }
    Ok(failed == 0)
}

//! `headwater-model`: compares the real server with a model of its HTTP interface.
#![expect(clippy::print_stdout, reason = "a tool's answer is what it prints")]

use std::process::ExitCode;
use std::time::Instant;

use clap::Parser;
use headwater_model::drive::{Failure, Plan, replay, run};
use headwater_model::mixed::{self, Report, Workload};

/// Compares the real server with a small model of its HTTP interface.
#[derive(Debug, Parser)]
enum Args {
    /// Run many cases.
    Run {
        /// Number of cases.
        #[arg(long, default_value_t = 100_000)]
        cases: u64,
        /// Seed [default: random].
        #[arg(long)]
        seed: Option<u64>,
        /// Number of the first case.
        #[arg(long, default_value_t = 0)]
        first: u64,
        #[command(flatten)]
        kind: Kind,
        /// Stop after this many failures.
        #[arg(long, default_value_t = 5)]
        failures: usize,
    },
    /// Run one case and print its requests and responses.
    Replay {
        /// Seed of the run.
        #[arg(long)]
        seed: u64,
        /// Number of the case.
        #[arg(long)]
        case: u64,
        #[command(flatten)]
        kind: Kind,
    },
}

/// The kind of the cases.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
struct Kind {
    /// Add subscriptions, retention rules, the change feed and quotas.
    #[arg(long)]
    mixed: bool,
    /// Check limits and usage, with forks, snapshots, rules and restores.
    #[arg(long, conflicts_with = "mixed")]
    usage: bool,
    /// Mixed cases with the fences of splits.
    #[arg(long, conflicts_with_all = ["mixed", "usage"])]
    split: bool,
    /// Check the limit of idempotency keys while the free memory changes.
    #[arg(long, conflicts_with_all = ["mixed", "usage", "split"])]
    keys: bool,
    /// Mixed cases with pools and leased writes, restores and the fences of splits.
    #[arg(long, conflicts_with_all = ["mixed", "usage", "split", "keys"])]
    pools: bool,
    /// Mixed cases with many forks and redactions, and every form of read around each redaction.
    #[arg(long, conflicts_with_all = ["mixed", "usage", "split", "keys", "pools"])]
    redactions: bool,
    /// Mixed cases with many changes of attributes, and followers of the feed with filters.
    #[arg(long, conflicts_with_all = ["mixed", "usage", "split", "keys", "pools", "redactions"])]
    lists: bool,
    /// Random requests in a case [default: 40, or 100 with one of the flags above].
    #[arg(long)]
    steps: Option<u64>,
}

impl Kind {
    fn steps(&self) -> u64 {
        self.steps.unwrap_or(self.workload().map_or(40, |_| mixed::STEPS))
    }

    fn workload(&self) -> Option<Workload> {
        let flags = [
            (self.mixed, Workload::Mixed),
            (self.usage, Workload::Usage),
            (self.split, Workload::Split),
            (self.keys, Workload::Keys),
            (self.pools, Workload::Pools),
            (self.redactions, Workload::Redactions),
            (self.lists, Workload::Lists),
        ];
        flags.into_iter().find_map(|(is_set, workload)| is_set.then_some(workload))
    }
}

fn main() -> ExitCode {
    match Args::parse() {
        Args::Run { cases, seed, first, kind, failures } => {
            let steps = kind.steps();
            let seed = seed.unwrap_or_else(|| getrandom::u64().expect("the system has randomness"));
            println!("seed {seed}: {cases} cases of {steps} requests");
            let start = Instant::now();
            let plan = Plan { seed, steps, fault: None };
            let (failures, requests) = if let Some(workload) = kind.workload() {
                let Report { failures, requests, coverage } =
                    mixed::run(workload, &plan, first, cases, failures);
                for (situation, count) in coverage.0 {
                    println!("{count:7} cases: {situation}");
                }
                (failures, requests)
            } else {
                run(&plan, first, cases, failures)
            };
            for failure in &failures {
                show(seed, failure);
            }
            let seconds = start.elapsed().as_secs();
            println!("{requests} requests in {seconds} s, {} failures", failures.len());
            if failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Args::Replay { seed, case, kind } => {
            let plan = Plan { seed, steps: kind.steps(), fault: None };
            let replayed = match kind.workload() {
                Some(workload) => mixed::replay(workload, &plan, case),
                None => replay(&plan, case),
            };
            match replayed {
                Ok(trace) => {
                    println!("{trace}");
                    ExitCode::SUCCESS
                }
                Err(failure) => {
                    show(seed, &failure);
                    ExitCode::FAILURE
                }
            }
        }
    }
}

fn show(seed: u64, Failure { case, what, trace }: &Failure) {
    println!("{trace}seed {seed}, case {case}: {what}\n");
}

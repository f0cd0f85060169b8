//! Mixed cases: subscriptions, retention rules, the change feed and quotas, together with all
//! requests on streams, and restarts.
//!
//! Each case has its own server. After each request and each step of the clock, the server does
//! its background work to the end, and the model checks the result over HTTP, and
//! after each step the usage of all buckets.

use std::collections::BTreeSet;

use self::case::Case;
use self::host::Stop;
use crate::coverage::Coverage;
use crate::drive::{Failure, Plan};
use crate::generate;
use crate::rng::Rng;

mod case;
mod host;
mod keys;
mod lists;
mod progress;
mod redactions;
mod split;
mod usage;

/// The usual number of steps of a case.
pub const STEPS: u64 = 100;

/// The requests of a case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    /// All features together.
    Mixed,
    /// Limits and usage, with forks, snapshots, rules and restores.
    Usage,
    /// Like `Mixed`, with the fences of splits, and a move of the bucket at the end.
    Split,
    /// Like `Mixed`, with pools and leased writes, and with restores and the fences of splits.
    Pools,
    /// New and repeated keys on a stream with about 10,000, while the free memory changes.
    Keys,
    /// Like `Mixed` or `Pools`, with many forks and redactions, and all forms of read around them.
    Redactions,
    /// Like `Mixed` or `Pools`, with many changes of attributes, and followers with filters.
    Lists,
}

/// The result of [`run`].
#[derive(Debug, Default)]
pub struct Report {
    /// The reduced failures.
    pub failures: Vec<Failure>,
    /// The number of requests.
    pub requests: u64,
    /// The number of cases in which each situation has occurred.
    pub coverage: Coverage,
}

/// Runs cases from `first` on, until `failures_max` have failed.
pub fn run(workload: Workload, plan: &Plan, first: u64, cases: u64, failures_max: usize) -> Report {
    let mut report = Report::default();
    for number in first..first + cases {
        match run_case(workload, plan, number, &BTreeSet::new()) {
            Ok(case) => {
                report.requests += case.requests;
                report.coverage.add_case(&case.model.coverage);
            }
            Err(failure) => report.failures.push(shrink(workload, plan, failure)),
        }
        if report.failures.len() >= failures_max {
            break;
        }
    }
    report
}

/// Runs one case, and returns its trace.
pub fn replay(workload: Workload, plan: &Plan, number: u64) -> Result<String, Failure> {
    let case = run_case(workload, plan, number, &BTreeSet::new());
    case.map(|case| case.trace).map_err(|failure| shrink(workload, plan, failure))
}

fn run_case(
    workload: Workload,
    plan: &Plan,
    number: u64,
    skip: &BTreeSet<u64>,
) -> Result<Case, Failure> {
    let rng = |step| Rng::of(plan.seed, number, step);
    let mut case = Case::begin(&mut rng(u64::MAX), workload, plan.fault);
    let mut steps = (0..plan.steps).filter(|step| !skip.contains(step));
    let step = match workload {
        Workload::Mixed | Workload::Split => step,
        Workload::Pools => pool_step,
        Workload::Usage => usage::step,
        Workload::Keys => keys::step,
        Workload::Redactions => redaction_step,
        Workload::Lists => list_step,
    };
    let result = steps.try_for_each(|number| {
        let rng = &mut rng(number);
        step(&mut case, rng)?;
        if workload == Workload::Split && rng.one_in(15) {
            case.check_deliveries()?;
            case.interrupt(rng)?;
        }
        case.check_usage()
    });
    let end = |()| match workload {
        Workload::Split => case.move_away(&mut rng(u64::MAX - 1)),
        _ => case.check_progress(),
    };
    match result.and_then(end) {
        Ok(()) => Ok(case),
        Err(what) => Err(Failure { case: number, what, trace: case.trace }),
    }
}

fn step(case: &mut Case, rng: &mut Rng<'_>) -> Result<(), String> {
    match rng.below(40) {
        0 => case.pass(5_000 + rng.below(10_000))?,
        1..9 => case.pass(100 * rng.below(20))?,
        _ => {}
    }
    let restart = rng.one_in(50).then(|| rng.pick(&[Stop::Clean, Stop::Crash]));
    let ask = generate::mixed::ask(rng, &case.model, &case.scope);
    case.exchange(&ask)?;
    // After a write to a stream, the restart comes before the wake.
    if restart.is_none() || ask.stream.is_none() {
        case.check_deliveries()?;
    }
    restart.map_or(Ok(()), |stop| case.restart(stop))
}

fn pool_step(case: &mut Case, rng: &mut Rng<'_>) -> Result<(), String> {
    match rng.below(100) {
        0..3 => case.back_up(),
        3..5 => case.restore()?,
        5 => case.interrupt(rng)?,
        _ => {}
    }
    step(case, rng)
}

fn redaction_step(case: &mut Case, rng: &mut Rng<'_>) -> Result<(), String> {
    case.write_or_redact(rng)?;
    if case.scope.has_pools { pool_step(case, rng) } else { step(case, rng) }
}

fn list_step(case: &mut Case, rng: &mut Rng<'_>) -> Result<(), String> {
    case.write_and_follow(rng)?;
    if case.scope.has_pools { pool_step(case, rng) } else { step(case, rng) }
}

/// Reduces a failing case by leaving out steps, first many at a time.
fn shrink(workload: Workload, plan: &Plan, mut smallest: Failure) -> Failure {
    let mut skip = BTreeSet::new();
    for width in [16, 4, 1].into_iter().filter(|_| plan.fault.is_none()) {
        for part in (0..plan.steps.div_ceil(width)).rev() {
            let more = &skip | &(part * width..(part + 1) * width).collect();
            if more != skip
                && let Err(failure) = run_case(workload, plan, smallest.case, &more)
            {
                (smallest, skip) = (failure, more);
            }
        }
    }
    smallest
}

//! Many worlds, each from its seed.

mod cluster;
mod failover;
mod key_bursts;
mod page_loads;
mod pools;
mod split;
mod sweeps;

use std::collections::BTreeSet;

use headwater_sim::{Bug, Config, SOMETIMES, run};

/// `./test` sets `QUICK`. Fewer seeds run then, and they need not reach the rare events.
fn is_quick() -> bool {
    std::env::var_os("QUICK").is_some()
}

/// `./test` runs only every `stride()`th case of a long list.
fn stride() -> usize {
    if is_quick() { 5 } else { 1 }
}

#[test]
fn five_hundred_seeds_keep_all_invariants() {
    let config = Config::default();
    let mut missing = BTreeSet::from(SOMETIMES);
    for seed in 0..if is_quick() { 20 } else { 500 } {
        let report = run(seed, &config);
        missing.retain(|event| !report.coverage.contains_key(event));
        assert!(
            report.violation.is_none(),
            "seed {seed}: {}\n\
             cargo run -p headwater-sim --release -- replay --seed {seed} --trace",
            report.violation.expect("there is one"),
        );
    }
    // The rarest ones need more seeds. `headwater-sim run` requires all.
    assert!(is_quick() || missing.len() <= 3, "these rare events never occurred: {missing:?}");
}

/// In seed 2160, a write cancels a deletion by a rule. In seed 5582, two crashes each lose a change
/// of the wall clock. In seed 4977, two starts each miss up to a second of downtime.
#[test]
fn seeds_with_rare_coincidences_keep_all_invariants() {
    for seed in [2160, 4977, 5582] {
        let violation = run(seed, &Config::default()).violation;
        assert!(violation.is_none(), "seed {seed}: {}", violation.expect("there is one"));
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let config = Config::default();
    let seeds = 40 / stride();
    let mut traces: Vec<u64> = (0..seeds as u64).map(|seed| run(seed, &config).trace).collect();
    for (seed, trace) in traces.iter().enumerate() {
        assert_eq!(run(seed as u64, &config).trace, *trace, "seed {seed}");
    }
    traces.sort_unstable();
    traces.dedup();
    assert_eq!(traces.len(), seeds, "every seed is a world of its own");
}

#[test]
fn every_injected_bug_is_detected() {
    for bug in Bug::ALL.into_iter().step_by(stride()) {
        let config = Config { bug: Some(bug), ..Config::default() };
        // Only saves time. `headwater-sim bugs` prints the current seeds.
        let likely = (bug == Bug::SegmentReclaimed).then_some(159);
        let mut seeds = likely.into_iter().chain(0..bug.seeds_max());
        let noticed = seeds.any(|seed| run(seed, &config).violation.is_some());
        assert!(noticed, "{bug} went unnoticed in {} seeds", bug.seeds_max());
    }
}

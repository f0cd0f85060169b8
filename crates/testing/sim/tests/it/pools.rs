//! Pools, on one disk and in clusters that split. `headwater-sim pools` and
//! `headwater-sim split --pool` run more seeds.

use std::collections::BTreeSet;

use headwater_sim::cluster::split;
use headwater_sim::pools::{self, Bug, Config, EVENTS, SPLIT_EVENTS};

use crate::{is_quick, stride};

#[test]
fn leases_keep_their_guarantees_through_crashes_and_a_full_disk() {
    let mut missing = BTreeSet::from(EVENTS);
    for seed in 0..if is_quick() { 3 } else { 20 } {
        let report = pools::run(seed, Config::default());
        assert_eq!(report.violation, None, "headwater-sim pools replay --seed {seed} --trace");
        missing.retain(|event| !report.coverage.contains_key(event));
    }
    assert!(is_quick() || missing.is_empty(), "these rare events never occurred: {missing:?}");
}

#[test]
fn leases_keep_their_guarantees_through_failovers_and_splits() {
    let config = split::Config { has_pool: true, ..split::Config::default() };
    let mut missing = BTreeSet::from(SPLIT_EVENTS);
    for seed in 0..if is_quick() { 1 } else { 6 } {
        let report = split::run(seed, config);
        let command = format!("headwater-sim split replay --pool --seed {seed} --trace");
        assert_eq!(report.violation, None, "{command}");
        missing.retain(|event| !report.coverage.contains_key(event));
    }
    assert!(is_quick() || missing.is_empty(), "these rare events never occurred: {missing:?}");
}

#[test]
fn every_injected_bug_is_detected() {
    for bug in Bug::ALL.into_iter().step_by(stride()) {
        assert!(bug.detect(0).is_some(), "{bug} went unnoticed");
    }
}

#[test]
fn a_seed_repeats_its_trace() {
    let trace = |seed, lines| pools::run(seed, Config { bug: None, lines }).trace;
    assert_eq!(trace(1, false), trace(1, true));
    assert_ne!(trace(1, false), trace(2, false));
}

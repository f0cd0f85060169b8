//! The real server against the model, and the model against servers with a fault.

mod sharing;

use headwater_model::coverage::Coverage;
use headwater_model::drive::{Plan, run};
use headwater_model::injected_fault::InjectedFault;
use headwater_model::mixed::{self, Workload};

const STEPS: u64 = 40;

/// `./test` sets `QUICK`. Fewer cases run then, and they need not reach each situation.
fn is_quick() -> bool {
    std::env::var_os("QUICK").is_some()
}

/// `./test` injects only every `stride()`th fault.
fn stride() -> usize {
    if is_quick() { 6 } else { 1 }
}

fn agree(seed: u64) {
    let cases = if is_quick() { 100 } else { 1000 };
    let plan = Plan { seed, steps: STEPS, fault: None };
    let (failures, requests) = run(&plan, 0, cases, 1);
    if let Some(failure) = failures.first() {
        panic!("{}seed {seed}, case {}: {}", failure.trace, failure.case, failure.what);
    }
    assert_eq!(requests, cases * STEPS, "a request of each step was compared");
}

/// A thousand cases that are always the same.
#[test]
fn server_and_model_agree_on_the_fixed_seed() {
    agree(1);
}

/// A thousand cases that nobody has seen; the seed is printed if they fail.
#[test]
fn server_and_model_agree_on_a_new_seed() {
    agree(getrandom::u64().unwrap());
}

/// The model notices each of the faults.
#[test]
fn every_injected_fault_is_detected() {
    for fault in InjectedFault::ALL.into_iter().step_by(stride()) {
        let plan = Plan { seed: 7, steps: STEPS, fault: Some(fault) };
        // Cases run side by side, and a few are enough for most faults.
        let is_found = (0..384).step_by(8).any(|first| !run(&plan, first, 8, 1).0.is_empty());
        assert!(is_found, "{fault:?} was not found");
    }
}

/// A rare case: the close of a closed stream has a wrong record and a wrong offset.
#[test]
fn server_and_model_agree_on_a_close_with_two_failed_conditions() {
    let plan = Plan { seed: 10_179_606_192_078_036_863, steps: STEPS, fault: None };
    let (failures, _requests) = run(&plan, 445, 1, 1);
    assert_eq!(failures.first().map(|failure| &failure.what), None);
}

fn agree_on_cases(workload: Workload, seed: u64, cases: u64) -> Coverage {
    let report =
        mixed::run(workload, &Plan { seed, steps: mixed::STEPS, fault: None }, 0, cases, 1);
    if let Some(failure) = report.failures.first() {
        panic!(
            "{}{workload:?}, seed {seed}, case {}: {}",
            failure.trace, failure.case, failure.what
        );
    }
    report.coverage
}

#[test]
fn mixed_cases_agree_on_the_fixed_seed_and_reach_every_counted_situation() {
    let Coverage(counts) = agree_on_cases(Workload::Mixed, 1, if is_quick() { 10 } else { 50 });
    let of_mixed = counts.iter().filter(|(situation, _)| !situation.contains(": "));
    let reached = of_mixed.filter(|(_, cases)| **cases > 0).count();
    assert!(reached == 29 || (is_quick() && reached > 0), "{counts:#?}");
}

#[test]
fn mixed_cases_agree_on_a_new_seed() {
    agree_on_cases(Workload::Mixed, getrandom::u64().unwrap(), 10);
}

#[test]
fn usage_cases_agree_and_reach_forks_snapshots_and_restores_at_the_limit() {
    let Coverage(counts) = agree_on_cases(Workload::Usage, 1, 30);
    let of_usage = counts.iter().filter(|(situation, _)| situation.starts_with("usage: "));
    assert_eq!(of_usage.filter(|(_, cases)| **cases > 0).count(), 6, "{counts:#?}");
}

#[test]
fn a_key_case_agrees_on_both_sides_of_the_lowered_limit() {
    let Coverage(counts) = agree_on_cases(Workload::Keys, 1, 1);
    let of_keys = counts.iter().filter(|(situation, _)| situation.starts_with("keys: "));
    assert_eq!(of_keys.filter(|(_, cases)| **cases > 0).count(), 3, "{counts:#?}");
}

#[test]
fn split_cases_agree_during_fences_and_after_the_move() {
    assert!(agree_on_cases(Workload::Split, 1, 15).0["split: bucket moves"] > 0);
}

#[test]
fn pool_cases_agree_and_reach_every_counted_situation() {
    let Coverage(counts) = agree_on_cases(Workload::Pools, 1, if is_quick() { 5 } else { 30 });
    let of_pools = counts.iter().filter(|(situation, _)| situation.starts_with("pool: "));
    let reached = of_pools.filter(|(_, cases)| **cases > 0).count();
    assert!(reached == 22 || (is_quick() && reached > 0), "{counts:#?}");
}

#[test]
fn redaction_cases_agree_and_reach_every_counted_situation() {
    let cases = if is_quick() { 3 } else { 20 };
    let Coverage(counts) = agree_on_cases(Workload::Redactions, 1, cases);
    let of_redactions = counts.iter().filter(|(situation, _)| situation.starts_with("redaction: "));
    let reached = of_redactions.filter(|(_, cases)| **cases > 0).count();
    assert!(reached == 10 || (is_quick() && reached > 0), "{counts:#?}");
}

#[test]
fn followers_with_filters_have_the_rows_of_the_filtered_listing() {
    let Coverage(counts) = agree_on_cases(Workload::Lists, 1, if is_quick() { 1 } else { 6 });
    let of_lists = counts.iter().filter(|(situation, _)| situation.starts_with("list: "));
    let reached = of_lists.filter(|(_, cases)| **cases > 0).count();
    assert!(reached == 5 || (is_quick() && reached > 0), "{counts:#?}");
}

/// The same cases pass without a fault.
#[test]
fn mixed_cases_detect_every_injected_fault() {
    let of_mixed = InjectedFault::MIXED.map(|fault| (Workload::Mixed, fault));
    let of_pools = InjectedFault::POOLS.map(|fault| (Workload::Pools, fault));
    let of_redactions = InjectedFault::REDACTIONS.map(|fault| (Workload::Redactions, fault));
    let of_lists = InjectedFault::LISTS.map(|fault| (Workload::Lists, fault));
    let faults = of_mixed.into_iter().chain(of_pools).chain(of_redactions).chain(of_lists);
    for (workload, fault) in faults.step_by(stride()) {
        let plan = Plan { seed: 1, steps: mixed::STEPS, fault: Some(fault) };
        assert!(
            !mixed::run(workload, &plan, 0, 50, 1).failures.is_empty(),
            "{fault:?} was not found"
        );
    }
}

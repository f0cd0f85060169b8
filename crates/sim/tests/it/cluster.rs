//! Several nodes on one object store.

use std::collections::BTreeSet;
use std::time::Duration;

use headwater_sim::cluster::{self, Config, EVENTS, Ending, Shortcut};

/// Each shortcut must do harm within this many seeds of its focus. Most need fewer than five.
const SEEDS_MAX: usize = 500;

/// Where the search begins. A change of the requests may move the harm to later seeds, which only
/// costs time. `headwater-sim cluster bugs` prints the current ones.
fn first_seed(shortcut: Shortcut) -> u64 {
    match shortcut {
        Shortcut::ClaimBeforeSeal => 127,
        Shortcut::ShortWait => 337,
        Shortcut::WaitFromBeforeSeal => 97,
        Shortcut::SweepBlobsUnconfirmed => 405,
        _ => 0,
    }
}

#[test]
fn three_nodes_on_a_failing_store_lose_nothing() {
    let mut events = BTreeSet::new();
    // Further seeds run only while a rare event is missing.
    for seed in 0..1_000 {
        let report = cluster::run(seed, Config::default());
        assert_eq!(report.violation, None, "headwater-sim cluster replay --seed {seed} --trace");
        events.extend(report.coverage.into_keys());
        if seed >= 30 && events.len() == EVENTS.len() {
            break;
        }
    }
    assert_eq!(Vec::from_iter(events), EVENTS);
}

#[test]
fn a_seed_repeats_its_trace() {
    for seed in [0, 7, 8] {
        let run = |lines| cluster::run(seed, Config { lines, shortcut: None });
        let (plain, traced) = (run(false), run(true));
        assert_eq!((plain.trace, plain.coverage), (traced.trace, traced.coverage), "seed {seed}");
        assert!(traced.lines.iter().any(|line| line.ends_with("claim won")));
    }
}

#[test]
fn every_shortcut_does_harm() {
    for shortcut in Shortcut::all() {
        let mut seeds = shortcut.seeds(first_seed(shortcut)).take(SEEDS_MAX);
        let harm = seeds.find_map(|seed| cluster::harm(seed, shortcut));
        assert!(harm.is_some(), "{shortcut} went unnoticed in {SEEDS_MAX} seeds");
    }
}

#[test]
fn two_successors_in_a_row_may_die_after_any_request() {
    let seen = cluster::interrupt_takeovers(0, 50).unwrap();
    assert!(seen.requests > 25 && seen.pairs > 20, "{seen:?}");
}

#[test]
fn a_successor_has_the_state_of_the_owner() {
    for (seed, ending) in (0..12).zip(Ending::ALL.into_iter().cycle()) {
        assert_eq!(cluster::compare_successor(seed, ending), Ok(()), "seed {seed}, {ending:?}");
    }
}

#[test]
fn a_wrong_wall_clock_of_a_successor_does_not_change_a_ttl() {
    let ttl = Duration::from_secs(40);
    // Recovery adds an eighth, and each successor reads the heartbeat up to half a second late.
    let allowed = ttl..=ttl + ttl / 8 + Duration::from_secs(2);
    for ending in Ending::ALL {
        for hours in [-1, 1] {
            let lifetimes = cluster::ttl_lifetimes(ttl, hours, ending).unwrap();
            let is_right = lifetimes.iter().all(|lifetime| allowed.contains(lifetime));
            assert!(is_right, "{ending:?}, {hours} h: {lifetimes:?}");
        }
    }
}

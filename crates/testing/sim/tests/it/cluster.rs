//! Several nodes on one object store.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use headwater_sim::cluster::{
    self, Config, Damaged, EVENTS, Ending, Folder, Listings, Shortcut, UPLINK_EVENTS,
};

/// Each shortcut must do harm within this many seeds of its focus. Most need fewer than ten.
const SEEDS_MAX: usize = 500;

/// Where the search begins. A change of the requests may move the harm to later seeds, which only
/// costs time. `headwater-sim cluster bugs` prints the current ones.
fn first_seed(shortcut: Shortcut) -> u64 {
    match shortcut {
        Shortcut::SealDeleted | Shortcut::BlobDeletedBeforeCommit => 201,
        Shortcut::ClaimBeforeSeal => 67,
        Shortcut::LogNameReused => 57,
        Shortcut::LeaseFromResponse => 42,
        Shortcut::LeaseFromLastAttempt => 121,
        Shortcut::LeaseFromHedge => 596,
        Shortcut::NoWait => 47,
        Shortcut::ShortWait => 3_347,
        Shortcut::WaitFromBeforeSeal => 157,
        Shortcut::NoWaitInOwnDirectory => 107,
        Shortcut::CleanSealBeforeServing => 647,
        Shortcut::FilesWithoutEpoch => 214,
        Shortcut::SweepLaterFiles => 135,
        Shortcut::SweepLaterSlots => 125,
        Shortcut::SweepBlobsUnconfirmed => 45,
        Shortcut::BlobUploadedAfterCommit => 731,
        Shortcut::PingWithoutLease => 360,
        Shortcut::AccessIgnored => 40,
        Shortcut::AppendResent => 66,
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
        if seed >= 10 && crate::is_quick() {
            return;
        }
        if seed >= 30 && events.len() == EVENTS.len() {
            break;
        }
    }
    assert_eq!(Vec::from_iter(events), EVENTS);
}

#[test]
fn clients_of_standbys_see_one_server_while_uplinks_are_cut_and_delayed() {
    let (mut events, config) = (BTreeSet::new(), Config { has_uplinks: true, ..Config::default() });
    for seed in seeds(60) {
        let report = cluster::run(seed, config);
        assert_eq!(report.violation, None, "headwater-sim cluster replay --uplinks --seed {seed}");
        events.extend(report.coverage.into_keys().filter(|event| event.starts_with("uplink")));
        if seed >= 10 && crate::is_quick() {
            return;
        }
    }
    assert_eq!(Vec::from_iter(events), UPLINK_EVENTS);
}

#[test]
fn a_seed_repeats_its_trace() {
    for (seed, has_uplinks) in
        [(3, false), (7, false), (8, false), (9, false), (1, true), (2, true)]
    {
        let run = |lines| cluster::run(seed, Config { lines, shortcut: None, has_uplinks });
        let (plain, traced) = (run(false), run(true));
        assert_eq!((plain.trace, plain.coverage), (traced.trace, traced.coverage), "seed {seed}");
        assert!(traced.lines.iter().any(|line| line.ends_with("claim won")));
    }
}

#[test]
fn every_injected_shortcut_causes_a_violation() {
    for shortcut in Shortcut::all().step_by(crate::stride()) {
        let mut seeds = shortcut.seeds(first_seed(shortcut)).take(SEEDS_MAX);
        let harm = seeds.find_map(|seed| cluster::harm(seed, shortcut));
        assert!(harm.is_some(), "{shortcut} went unnoticed in {SEEDS_MAX} seeds");
    }
}

#[test]
fn two_successors_in_a_row_may_die_after_any_request() {
    let seen = cluster::interrupt_failovers(0, 50).unwrap();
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

/// The seeds of a scenario. `SEEDS=100` runs more of them.
fn seeds(count: u64) -> Range<u64> {
    0..std::env::var("SEEDS").map_or(count, |seeds| seeds.parse().expect("a number"))
}

#[test]
fn an_owner_without_heartbeats_keeps_the_store_while_it_commits() {
    for seed in seeds(2) {
        assert_eq!(cluster::refuse_heartbeats(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn an_owner_whose_commits_are_refused_is_replaced() {
    for seed in seeds(2) {
        assert_eq!(cluster::refuse_commits(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn an_owner_stays_ready_while_the_store_is_slow() {
    for seed in seeds(1) {
        let without_lease = |ms| cluster::slow_down_store(seed, Duration::from_millis(ms)).unwrap();
        assert_eq!(without_lease(1_200), Duration::ZERO, "seed {seed}");
        assert!(without_lease(1_900) > Duration::ZERO, "seed {seed}");
    }
}

#[test]
fn slow_listings_add_less_than_a_second_to_a_failover() {
    for (seed, ending) in seeds(4).zip(Ending::ALL.into_iter().cycle()) {
        let [fast, slow] = cluster::time_failovers(seed, ending).unwrap();
        let runs = format!("seed {seed}, {ending:?}: {fast:?}, {slow:?}");
        assert!(slow.took <= fast.took + Duration::from_secs(1), "{runs}");
        assert_eq!(fast.abandoned_listings, 0, "{runs}");
        // After a clean stop, the seal shows the end of the log without a listing.
        let has_waited = slow.abandoned_listings > 0 && slow.took > fast.took;
        assert!(has_waited || ending == Ending::CleanStop, "no listing was slow in {runs}");
    }
}

#[test]
fn deleted_slots_do_not_end_a_log_that_cannot_be_listed() {
    for seed in seeds(6) {
        assert_eq!(cluster::delete_unlisted_slots(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn over_a_thousand_deleted_slots_do_not_end_such_a_log_either() {
    for seed in seeds(2) {
        assert_eq!(cluster::delete_many_unlisted_slots(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn no_gap_among_several_ends_a_log_that_cannot_be_listed() {
    for seed in seeds(4) {
        assert_eq!(cluster::delete_several_runs(seed, Listings::Slow), Ok(()), "seed {seed}");
    }
}

#[test]
fn no_gap_among_several_ends_a_log_that_is_listed_in_short_pages() {
    for seed in seeds(4) {
        assert_eq!(cluster::delete_several_runs(seed, Listings::ShortPages), Ok(()), "seed {seed}");
    }
}

#[test]
fn each_other_listing_reads_on_after_a_short_page() {
    let runs = seeds(2).flat_map(|seed| Folder::ALL.map(|folder| (seed, folder)));
    let failures = runs.filter_map(|(seed, folder)| {
        let violation = cluster::list_in_short_pages(seed, folder).err()?;
        Some(format!("seed {seed}, {folder:?}: {}", violation.0))
    });
    assert_eq!(failures.collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn a_replica_with_slow_listings_is_restored_whole_or_not_at_all() {
    for seed in seeds(4) {
        assert_eq!(cluster::restore_unlisted_replica(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn old_logs_are_deleted_without_a_listing() {
    for seed in seeds(3) {
        assert_eq!(cluster::sweep_without_listings(seed), Ok(()), "seed {seed}");
    }
}

#[test]
fn writers_wait_less_than_half_a_second_for_a_lost_put() {
    for seed in seeds(4) {
        let waited = cluster::lose_commit(seed).unwrap().as_millis();
        assert!((200..500).contains(&waited), "seed {seed}: {waited} ms");
    }
}

#[test]
fn an_owner_in_a_crash_loop_yields_to_a_standby() {
    for seed in seeds(4) {
        assert_eq!(cluster::crash_loop(seed, seed % 2 == 1), Ok(()), "seed {seed}");
    }
}

#[test]
fn garbage_is_deleted_although_each_run_is_shorter_than_the_delay() {
    for seed in seeds(2) {
        let deleted = cluster::short_runs(seed);
        assert!(matches!(deleted, Ok(1..)), "seed {seed}: {deleted:?}");
    }
}

#[test]
fn an_owner_uploads_lost_objects_again() {
    let prefixes =
        ["", "manifest/", "body/", "log/", "file/", "segment/", "checkpoint/", "blob/", "node/"];
    for (seed, prefix) in seeds(10).zip(prefixes.into_iter().cycle()) {
        assert_eq!(cluster::lose_objects(seed, prefix), Ok(()), "seed {seed}, {prefix:?}");
    }
}

#[test]
fn a_restarted_owner_uploads_lost_objects_again() {
    let prefixes = ["manifest/", "body/", "log/", "file/", "segment/", "checkpoint/", "blob/"];
    for (seed, prefix) in seeds(7).zip(prefixes.into_iter().cycle()) {
        let repaired = cluster::lose_objects_before_start(seed, prefix);
        assert_eq!(repaired, Ok(()), "seed {seed}, {prefix:?}");
    }
}

#[test]
fn an_old_cache_is_not_used_after_a_bucket_was_rolled_back() {
    let roll_back = |seed| cluster::roll_back_bucket(seed).map_err(|why| (seed, why)).unwrap();
    assert!(seeds(3).map(roll_back).sum::<usize>() > 0, "no name was used again");
}

#[test]
fn a_state_that_was_prepared_before_a_rollback_is_not_used() {
    for seed in seeds(2) {
        assert_eq!(cluster::roll_back_under_standby(seed, false), Ok(()), "seed {seed}");
    }
    let harm = (0..20).find_map(|seed| cluster::roll_back_under_standby(seed, true).err());
    assert!(harm.as_ref().is_some_and(|it| it.0.starts_with("stale: a prepared")), "{harm:?}");
}

#[test]
fn a_flipped_bit_in_a_local_file_does_not_reach_the_store() {
    for (prefix, expected) in [("file/", Damaged::Repaired), ("segment/", Damaged::Ended)] {
        let flip = |seed| cluster::flip_local_bit(seed, prefix).map_err(|why| (seed, why)).unwrap();
        let outcomes: BTreeSet<_> = seeds(4).map(flip).collect();
        assert!(outcomes.contains(&expected), "{prefix}: {outcomes:?}");
    }
}

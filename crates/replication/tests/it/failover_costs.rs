//! The requests and the time of a failover after a crash, with the limits of a real server.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_replication::{Clock, Operation, Settings};
use headwater_storage::MemDisk;

use crate::support::{AWAY, History, World};

const RESPONSE_TIME: Duration = Duration::from_millis(40);
const FOLDERS: [&str; 2] = ["log/", "manifest/"];

#[derive(Debug, PartialEq, Eq)]
struct Cost {
    gets: u64,
    listings: u64,
    /// The time beside that of the GETs.
    waited: Duration,
}

fn settings() -> Settings {
    Settings { concurrency: 1, ..Settings::default() }
}

/// The cost of sealing and claiming a store whose owner has crashed, after `change` of that store.
fn take_over(change: impl FnOnce(&Arc<World>)) -> Cost {
    let world = World::new();
    let mut history = History::new();
    let (crashed, store) = world.take_over(&MemDisk::new(), settings()).unwrap();
    (0..10).for_each(|_| history.append(&store, 0, 10).unwrap());
    crashed.heartbeat(world.moment()).unwrap();
    world.response_time.get_or_init(|| RESPONSE_TIME);
    change(&world);

    let began = world.now();
    let mut standby = world.standby(&MemDisk::new(), settings()).unwrap();
    let owner = standby.take_over().unwrap().unwrap();
    let gets = owner.client().requests(Operation::Get);
    let listings = owner.client().requests(Operation::List);
    let gets_ended = began + RESPONSE_TIME * u32::try_from(gets).unwrap();
    let waited = world.now().checked_sub(gets_ended).unwrap();
    history.assert_complete(&world.open(owner.restore().unwrap(), Some(owner)).unwrap());
    Cost { gets, listings, waited }
}

fn with_listings_of(folder: &'static str, time: Duration) -> Cost {
    take_over(|world| world.slow_listing.set((folder, time)).unwrap())
}

#[test]
fn a_listing_that_is_faster_than_its_substitute_is_awaited() {
    let usual = take_over(|_| {});
    for folder in FOLDERS.into_iter().chain([""]) {
        for ms in [600, 1_250] {
            let cost = with_listings_of(folder, Duration::from_millis(ms));
            assert!(cost.gets <= 300, "{folder:?}, {ms} ms: {cost:?}");
            assert_eq!(cost.gets, usual.gets, "{folder:?}, {ms} ms");
        }
    }
}

#[test]
fn a_slower_listing_costs_32_response_times_and_only_its_own_substitute() {
    for (folder, expected_gets) in [("log/", 1_000..1_100), ("manifest/", 16..100)] {
        let cost = with_listings_of(folder, Duration::from_secs(22));
        assert_eq!(cost.waited, 32 * RESPONSE_TIME, "{folder}");
        assert!(expected_gets.contains(&cost.gets), "{folder}: {cost:?}");
    }
}

#[test]
fn three_failed_listings_cost_no_get() {
    let usual = take_over(|_| {});
    for folder in FOLDERS {
        let cost = take_over(|world| {
            let mut failures = [AWAY; 3].into_iter();
            world.slow_listing.set((folder, Duration::from_millis(600))).unwrap();
            world.inject(move |method, key| {
                if method == "list" && key.starts_with(folder) { failures.next() } else { None }
            });
        });
        assert_eq!(cost.listings, usual.listings + 3, "{folder}");
        assert_eq!(cost.gets, usual.gets, "{folder}");
    }
}

#[test]
fn a_folder_that_cannot_be_listed_does_not_keep_the_slots_from_being_listed() {
    let cost = take_over(|world| {
        world.inject(|method, key| (method == "list" && key == "manifest/").then_some(AWAY));
    });
    assert!(cost.gets < 100, "{cost:?}");
}

#[test]
fn quick_listings_cost_no_wait_and_the_same_requests_with_millions_of_commits() {
    let usual = take_over(|_| {});
    assert_eq!(usual.waited, Duration::ZERO);
    assert!(usual.gets <= 30 && usual.listings <= 4, "{usual:?}");

    let with_millions = take_over(|world| {
        let first_slot = world.keys("log/").remove(0);
        let (log, _) = first_slot.rsplit_once('/').unwrap();
        // As the keys of kept commits do, these sort before the slots that a failover reads.
        let keys = (1_000_000..3_000_000).map(|no| format!("{log}/0-{no}"));
        let mut kept = keys.map(|key| (key, Bytes::from_static(b"a commit"))).collect();
        world.memory.objects().append(&mut kept);
    });
    assert_eq!(with_millions, usual);
}

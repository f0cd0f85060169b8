//! A store that cannot list its slots, or lists its manifest versions slowly.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use headwater_replication::{Clock, Owner, Settings, Status, StoreView};
use headwater_storage::{Kind, MemDisk};
use headwater_testkit::eventually;

use crate::audit::{AUDIT_PAUSE, fill, lose};
use crate::support::{AWAY, History, World, settings};

const SLOW: Duration = Duration::from_secs(22);

/// An owner with 10 slots, of which no heartbeat knows. A listing of them is slow.
fn slow_store() -> (Arc<World>, Arc<Owner>, History) {
    let (world, mut history) = (World::new(), History::new());
    let (owner, store) = world.owner();
    owner.heartbeat(world.moment()).unwrap();
    (0..10).for_each(|_| history.append(&store, 0, 10).unwrap());
    world.slow_listing.get_or_init(|| ("log/", SLOW));
    (world, owner, history)
}

fn slots_with_frames(world: &World) -> usize {
    world
        .memory
        .objects()
        .iter()
        .filter(|(key, it)| key.starts_with("log/") && it.len() > 4)
        .count()
}

#[test]
fn a_backup_and_a_failover_wait_half_a_second_each_and_not_at_all_after_a_clean_stop() {
    for (is_clean, waited_ms) in [(false, 1_000), (true, 0)] {
        let (world, owner, history) = slow_store();
        if is_clean {
            owner.release(world.moment()).unwrap();
        }
        let began = world.now();
        history.assert_complete(&world.view().unwrap());
        assert!(world.standby(&MemDisk::new(), settings()).unwrap().tail_bytes().unwrap() > 100);
        history.assert_complete(&world.owner().1);
        assert_eq!(world.now(), began + Duration::from_millis(waited_ms));
    }
}

#[test]
fn each_run_of_deleted_slots_is_reported() {
    for run in (1..10).flat_map(|end| (0..end).map(move |start| start..end)) {
        let (world, _owner, _) = slow_store();
        for key in &world.keys("log/")[run.clone()] {
            world.lose(key);
        }
        let backup = StoreView::open(&world.client(settings())).err();
        let take_over = world.take_over(&MemDisk::new(), settings()).err();
        for error in [backup, take_over] {
            assert_eq!(error.map(|it| it.kind), Some(Kind::Corrupt), "{run:?}");
        }
    }
}

#[test]
fn an_owner_repairs_and_deletes_its_slots() {
    let (world, mut history) = (World::new(), History::new());
    let (owner, store) = world.owner();
    world.settle(&owner).unwrap();
    world.inject(|method, key| (method == "list" && key.starts_with("log/")).then_some(AWAY));
    fill(&mut history, &store, || world.settle(&owner).unwrap());
    assert!(slots_with_frames(&world) <= 6);
    lose(&world, "log/");
    world.sleep(AUDIT_PAUSE);
    world.settle(&owner).unwrap();
    history.assert_complete(&world.owner().1);
}

#[test]
fn a_listing_in_the_background_finds_the_old_slots_after_a_gap() {
    let (world, _first, history) = slow_store();
    world.has_threads.store(true, Ordering::Relaxed);
    let (owner, _store) = world.owner();
    world.lose(&world.keys("log/")[1]);
    world.sleep(Duration::from_secs(3));
    eventually("the old slots are deleted", || {
        world.settle(&owner).unwrap();
        slots_with_frames(&world) == 0
    });
    history.assert_complete(&world.view().unwrap());
}

#[test]
fn a_failover_waits_for_a_listing_of_manifest_versions_only_if_many_are_deleted() {
    for (deleted, waits) in [(0..0, false), (1..10, false), (1..25, true), (0..1, true)] {
        let (world, mut history) = (World::new(), History::new());
        let (owner, store) = world.owner();
        while world.keys("manifest/").len() < 30 {
            history.append(&store, 0, 10).unwrap();
            world.settle(&owner).unwrap();
        }
        for key in &world.keys("manifest/")[deleted.clone()] {
            world.lose(key);
        }
        world.slow_listing.get_or_init(|| ("manifest/", SLOW));
        history.assert_complete(&world.owner().1);
        assert_eq!(world.now() >= SLOW, waits, "{deleted:?}");
    }
}

#[test]
fn a_long_gap_before_the_heartbeat_is_not_sealed_so_its_slots_can_be_put_back() {
    let (world, mut history) = (World::new(), History::new());
    let (owner, store) = world.owner();
    (0..30).for_each(|_| history.append(&store, 0, 10).unwrap());
    owner.heartbeat(world.moment()).unwrap();
    world.slow_listing.get_or_init(|| ("log/", SLOW));
    let remove = |key| world.memory.objects().remove_entry(key).unwrap();
    let keys = world.keys("log/");
    let deleted: Vec<_> = keys[1..29].iter().map(remove).collect();
    assert_eq!(world.take_over(&MemDisk::new(), settings()).err().unwrap().kind, Kind::Corrupt);
    world.memory.objects().extend(deleted);
    history.assert_complete(&world.owner().1);
}

#[test]
fn a_second_gap_is_not_sealed_either() {
    for (is_slow, commits) in [(true, 30), (false, 1_030)] {
        let (world, mut history) = (World::new(), History::new());
        let (owner, store) = world.owner();
        (0..commits).for_each(|_| history.append(&store, 0, 10).unwrap());
        owner.heartbeat(world.moment()).unwrap();
        (0..9).for_each(|_| history.append(&store, 0, 10).unwrap());
        if is_slow {
            world.slow_listing.get_or_init(|| ("log/", SLOW));
        }
        let remove = |key| world.memory.objects().remove_entry(key).unwrap();
        let keys = world.keys("log/");
        let deleted: Vec<_> = keys[..1].iter().chain(&keys[commits..][..8]).map(remove).collect();
        assert_eq!(world.take_over(&MemDisk::new(), settings()).err().unwrap().kind, Kind::Corrupt);
        world.memory.objects().extend(deleted);
        history.assert_complete(&world.owner().1);
    }
}

#[test]
fn a_backup_and_a_start_wait_if_all_listings_are_slow() {
    let (world, mut history) = (World::new(), History::new());
    let (owner, store) = world.owner();
    history.append(&store, 0, 10).unwrap();
    owner.heartbeat(world.moment()).unwrap();
    world.slow_listing.get_or_init(|| ("", SLOW));
    history.assert_complete(&world.view().unwrap());
    history.assert_complete(&world.owner().1);
}

#[test]
fn a_long_gap_is_reported_although_no_heartbeat_or_upload_was_due_since_its_start() {
    let (world, mut history) = (World::new(), History::new());
    let settings = Settings { file_slots_max: 500, ..settings() };
    let (owner, store) = world.take_over(&MemDisk::new(), settings.clone()).unwrap();
    owner.heartbeat(world.moment()).unwrap();
    world.slow_listing.get_or_init(|| ("log/", SLOW));
    for commits in 1..=1_003 {
        history.append(&store, 0, 10).unwrap();
        if commits < 1_000 {
            continue;
        }
        let keys = world.keys("log/");
        let remove = |key| world.memory.objects().remove_entry(key).unwrap();
        let deleted: Vec<_> = keys[..commits - 1].iter().map(remove).collect();
        let error = StoreView::open(&world.client(settings.clone())).err();
        assert_eq!(error.map(|it| it.kind), Some(Kind::Corrupt), "{commits} commits");
        world.memory.objects().extend(deleted);
    }
}

#[test]
fn without_heartbeats_an_owner_goes_on_as_long_as_its_uploads_work() {
    for (has_uploads, expected) in [(true, 1_100), (false, 1_001)] {
        let (world, mut history) = (World::new(), History::new());
        let settings = Settings { file_slots_max: 500, ..settings() };
        let (owner, store) = world.take_over(&MemDisk::new(), settings).unwrap();
        owner.client().close_after(Duration::from_hours(1));
        world.inject(|method, key| (method == "put" && key.starts_with("node/")).then_some(AWAY));
        let commits = (0..1_100).take_while(|_| {
            while has_uploads && owner.upload(world.moment()).unwrap() {}
            history.append(&store, 0, 10).is_ok()
        });
        assert_eq!(commits.count(), expected);
    }
}

#[test]
fn the_restore_of_a_replica_waits_for_the_listing() {
    let (world, mut history) = (World::new(), History::new());
    let (replicator, store) = world.replicate(&MemDisk::new()).unwrap();
    world.catch_up(&replicator).unwrap();
    replicator.heartbeat(world.moment()).unwrap();
    for _ in 0..30 {
        history.append(&store, 0, 10).unwrap();
        replicator.ship(world.moment()).unwrap();
    }
    while world.keys("log/").len() > 1 {
        world.lose(&world.keys("log/")[0]);
    }
    world.slow_listing.get_or_init(|| ("log/", SLOW));
    assert_eq!(world.view().err().map(|it| it.kind), Some(Kind::Corrupt));
}

#[test]
fn the_restart_of_a_replicating_server_does_not_wait_for_a_slow_listing() {
    for prefix in ["", "log/"] {
        let (world, mut history, disk) = (World::new(), History::new(), MemDisk::new());
        let (replicator, store) = world.replicate(&disk).unwrap();
        history.append(&store, 0, 10).unwrap();
        world.catch_up(&replicator).unwrap();
        world.slow_listing.get_or_init(|| (prefix, Duration::from_mins(2)));
        let began = world.now();
        let (_replicator, store) = world.replicate(&disk.copy()).unwrap();
        assert!(world.now() < began + SLOW, "{prefix:?}: {:?}", world.now());
        history.assert_complete(&store);
    }
}

#[test]
fn an_impatient_client_fails_after_the_usual_timeout_and_its_requests_are_counted() {
    let world = World::new();
    let (owner, _store) = world.owner();
    world.slow_listing.get_or_init(|| ("", Duration::from_mins(2)));
    let began = world.now();
    let error = Status::read(&owner.client().impatient()).err();
    assert_eq!(error.map(|it| it.kind), Some(Kind::Unavailable));
    assert!(world.now() < began + SLOW, "{:?}", world.now());
    assert!(owner.client().failures() > 0);
}

#[test]
fn the_slots_of_all_earlier_owners_are_deleted_although_no_listing_succeeds() {
    let (world, mut history) = (World::new(), History::new());
    let keeping = Settings { delete_after: Duration::from_mins(1), ..settings() };
    world.inject(|method, key| (method == "list" && key.starts_with("log/")).then_some(AWAY));
    for commits in [20, 20, 0] {
        let (owner, store) = world.take_over(&MemDisk::new(), keeping.clone()).unwrap();
        owner.heartbeat(world.moment()).unwrap();
        for round in 0..20 {
            if round < commits {
                history.append(&store, 0, 10).unwrap();
            }
            world.sleep(Duration::from_secs(10));
            drop(world.settle(&owner));
        }
    }
    assert_eq!(slots_with_frames(&world), 0);
}

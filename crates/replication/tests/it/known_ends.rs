//! A standby that has watched the store begins its failover with the version and the end of the log
//! that it knows. That saves requests, and hides no lost object.

use std::sync::Arc;

use headwater_core::ids::Lsn;
use headwater_replication::failover::UplinkSign;
use headwater_replication::{Clock, Operation, Settings, Standby};
use headwater_storage::{Kind, MemDisk, Result};

use crate::support::{History, World, settings};

const COMMITS: usize = 40;

/// A store with several versions and a long tail, and a standby that is about to take over.
fn abandoned() -> (Arc<World>, History, Standby) {
    let (world, mut history) = (World::new(), History::new());
    for _ in 0..5 {
        let (owner, store) = world.owner();
        history.append(&store, 0, 10).unwrap();
        world.settle(&owner).unwrap();
    }
    let long_files = Settings { file_slots_max: 500, ..settings() };
    let (owner, store) = world.take_over(&MemDisk::new(), long_files).unwrap();
    world.settle(&owner).unwrap();
    (0..COMMITS / 2).for_each(|_| history.append(&store, 0, 10).unwrap());
    owner.heartbeat(world.moment()).unwrap();
    (0..COMMITS / 2).for_each(|_| history.append(&store, 0, 10).unwrap());

    let mut standby = world.standby(&MemDisk::new(), settings()).unwrap();
    standby.set_uplink_sign(UplinkSign::Lost);
    while !standby.should_take_over() {
        world.sleep(settings().poll_interval());
        standby.poll().unwrap();
    }
    (world, history, standby)
}

/// The last group that the successor has.
fn take_over(world: &World, history: &History, mut standby: Standby) -> Result<Lsn> {
    let owner = loop {
        if let Some(owner) = standby.take_over()? {
            break owner;
        }
    };
    history.check(&world.open(owner.restore()?, Some(owner))?)
}

/// The outcome of a failover after `damage`, which has to be that of a node that knows nothing.
fn outcome(damage: impl Fn(&World)) -> Result<u64, Kind> {
    let [with_hints, without] = [true, false].map(|has_watched| {
        let (world, history, watcher) = abandoned();
        damage(&world);
        let standby =
            if has_watched { Ok(watcher) } else { world.standby(&MemDisk::new(), settings()) };
        let last = standby.and_then(|standby| take_over(&world, &history, standby));
        last.map(|last| history.lsn().0 - last.0).map_err(|error| error.kind)
    });
    assert_eq!(with_hints, without);
    with_hints
}

/// The key of an object, counted from the last one below `prefix`.
fn from_end(world: &World, prefix: &str, back: usize) -> String {
    world.keys(prefix).into_iter().nth_back(back).unwrap()
}

fn lose_last(world: &World, prefix: &str, count: usize) {
    (0..count).for_each(|_| world.lose(&from_end(world, prefix, 0)));
}

#[test]
fn the_seal_and_the_claim_take_ten_requests_with_three_listings() {
    let (world, history, mut standby) = abandoned();
    let client = Arc::clone(standby.client());
    let counts = || [Operation::Get, Operation::List, Operation::Put].map(|it| client.requests(it));
    let before = counts();
    let owner = standby.take_over().unwrap().unwrap();
    let sent: Vec<_> = counts().iter().zip(before).map(|(now, before)| now - before).collect();
    assert_eq!(sent, [5, 3, 2]);
    history.assert_complete(&world.open(owner.restore().unwrap(), Some(owner)).unwrap());
}

#[test]
fn lost_last_slots_are_damage_if_the_heartbeat_names_them() {
    assert_eq!(outcome(|_| {}), Ok(0));
    assert_eq!(outcome(|world| lose_last(world, "log/", 1)), Ok(1));
    assert_eq!(outcome(|world| lose_last(world, "log/", COMMITS / 2 + 1)), Err(Kind::Corrupt));
    assert_eq!(outcome(|world| lose_last(world, "log/", COMMITS)), Err(Kind::Corrupt));
}

#[test]
fn a_lost_or_damaged_slot_before_the_last_one_is_damage() {
    for back in [1, 2, COMMITS / 2, COMMITS - 1] {
        let lose = |world: &World| world.lose(&from_end(world, "log/", back));
        assert_eq!(outcome(lose), Err(Kind::Corrupt), "{back}");
        let overwrite = |world: &World| {
            let key = from_end(world, "log/", back);
            world.memory.objects().insert(key, "not a slot of a log".into());
        };
        assert_eq!(outcome(overwrite), Err(Kind::Corrupt), "{back}");
    }
}

#[test]
fn the_loss_of_the_last_owners_versions_is_damage_and_that_of_an_old_one_is_not() {
    assert_eq!(outcome(|world| lose_last(world, "manifest/", 2)), Err(Kind::Corrupt));
    assert_eq!(outcome(|world| world.lose("manifest/")), Err(Kind::Corrupt));
    assert_eq!(outcome(|world| world.lose(&from_end(world, "manifest/", 3))), Ok(0));
}

#[test]
fn the_loss_of_the_newest_version_has_the_same_outcome_as_without_the_hint() {
    assert_eq!(outcome(|world| lose_last(world, "manifest/", 1)), Ok(0));
}

#[test]
fn the_lost_claim_of_a_later_owner_is_damage() {
    let (world, history, standby) = abandoned();
    let known = world.keys("manifest/").len();
    world.owner().0.heartbeat(world.moment()).unwrap();
    lose_last(&world, "manifest/", world.keys("manifest/").len() - known);
    assert_eq!(take_over(&world, &history, standby).unwrap_err().kind, Kind::Corrupt);
}

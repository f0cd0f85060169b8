//! When a standby takes over, and what it refuses.

use std::sync::Arc;
use std::time::Duration;

use headwater_remote::{Clock, Standby};
use headwater_storage::{Kind, MemDisk};
use parking_lot::Mutex;

use crate::support::{History, NOW, World, settings};

/// Polls for `duration`, and returns whether the standby would take over then.
fn watch(world: &World, standby: &mut Standby, duration: Duration) -> bool {
    let until = world.now() + duration;
    while world.now() < until {
        world.sleep(settings().poll_interval());
        standby.poll().unwrap();
    }
    standby.should_take_over()
}

#[test]
fn a_standby_waits_while_the_heartbeat_changes_or_the_store_is_away() {
    let (world, half) = (World::new(), settings().takeover_after / 2);
    let (owner, _) = world.owner();
    let mut standby = world.standby(&MemDisk::new(), settings()).unwrap();
    for _ in 0..5 {
        owner.heartbeat(NOW).unwrap();
        assert!(!watch(&world, &mut standby, half));
    }
    world.sleep(Duration::from_hours(1));
    assert!(!watch(&world, &mut standby, half / 8));
    assert!(watch(&world, &mut standby, half));
}

#[test]
fn a_successor_serves_at_once_only_after_a_clean_stop_of_a_serving_owner() {
    let (world, disk) = (World::new(), MemDisk::new());
    world.take_over(&disk, settings()).unwrap();
    let successor = |disk: &MemDisk| {
        assert!(world.standby(disk, settings()).unwrap().should_take_over());
        world.take_over(disk, settings()).unwrap().0
    };
    let restarted = successor(&disk);
    assert!(!restarted.lease().has_begun());
    restarted.release(NOW).unwrap();
    let second = successor(&MemDisk::new());
    assert!(!second.lease().has_begun());
    world.sleep(Duration::from_secs(3));
    second.release(NOW).unwrap();
    assert!(successor(&MemDisk::new()).lease().has_begun());
}

#[test]
fn an_owner_that_wins_each_race_for_a_slot_is_fenced_too() {
    let (world, history) = (World::new(), Arc::new(Mutex::new(History::new())));
    let ((old, store), written) = (world.owner(), Arc::clone(&history));
    world.inject(move |method, _| {
        let mut written = written.lock();
        assert!(written.lsn().0 < 1_000, "the take-over does not end");
        let commits = if method == "create" { 20 } else { 0 };
        (0..commits).for_each(|_| drop(written.append(&store, 0, 10)));
        None
    });
    let (_, successor) = world.owner();
    assert!(old.lease().has_ended());
    world.calmly(|| history.lock().assert_complete(&successor));
}

#[test]
fn the_tail_stays_short_and_replaced_objects_are_deleted() {
    let (world, mut history) = (World::new(), History::new());
    let foreign =
        ["blob/notes.txt", "log/0000000001-notes", "node/0000000001/x", "body/0000000001-x"];
    world
        .memory
        .objects()
        .extend(foreign[..3].iter().map(|key| ((*key).to_owned(), "foreign".into())));
    for run in 0..3 {
        let (owner, store) = world.owner();
        world.memory.objects().insert(foreign[3].to_owned(), "foreign".into());
        owner.keep_blobs(history.blob().into_iter());
        for _ in 0..100 {
            history.append(&store, 0, 100).unwrap();
            owner.upload().unwrap();
        }
        history.publish(&store, 100).unwrap();
        // Compaction pauses for the uploads.
        for _ in 0..4 {
            history.compact(&store);
            owner.upload().unwrap();
        }
        assert!(run == 0 || !owner.collect_garbage().unwrap(), "the last owner may still read");
        world.sleep(Duration::from_secs(3));
        while run == 2 && (owner.upload().unwrap() || owner.collect_garbage().unwrap()) {}
    }
    for key in foreign {
        assert!(world.memory.objects().remove(key).is_some(), "{key}");
    }
    let counts = ["blob/", "body/", "checkpoint/"].map(|prefix| world.keys(prefix).len());
    assert_eq!(counts, [1, 1, 1]);
    let (slots, files) = (world.keys("log/"), world.keys("file/"));
    assert!(slots.len() <= 2 + 6 && files.len() < 10, "{slots:#?} {files:#?}");
    history.assert_complete(&world.owner().1);
}

#[test]
fn a_deleted_object_is_damage_and_never_a_shorter_history() {
    for prefix in ["log/", "body/", "file/", "manifest/"] {
        let (world, mut history) = (World::new(), History::new());
        let (owner, store) = world.owner();
        (0..10).for_each(|_| history.append(&store, 0, 10).unwrap());
        while owner.upload().unwrap() || owner.collect_garbage().unwrap() {}
        for key in world.keys(prefix).iter().take(2) {
            world.memory.objects().remove(key);
        }
        let refused = world.take_over(&MemDisk::new(), settings()).err();
        assert_eq!(refused.map(|error| error.kind), Some(Kind::Corrupt), "{prefix}");
    }
}

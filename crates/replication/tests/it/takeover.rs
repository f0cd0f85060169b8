//! When a standby takes over, and what it refuses.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use headwater_replication::{Clock, Settings, Standby};
use headwater_storage::{Kind, MemDisk};
use headwater_store_client::ErrorKind;
use parking_lot::Mutex;

use crate::support::{Fault, History, NOW, World, settings};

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
fn a_standby_waits_while_the_heartbeat_changes_or_the_store_is_unreachable() {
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
        assert!(written.lsn().0 < 1_000, "the failover does not end");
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
            owner.upload(NOW).unwrap();
        }
        history.publish(&store, 100).unwrap();
        // Compaction pauses for the uploads.
        for _ in 0..4 {
            history.compact(&store);
            owner.upload(NOW).unwrap();
        }
        assert!(run == 0 || !owner.collect_garbage(NOW).unwrap(), "the last owner may still read");
        world.sleep(Duration::from_secs(3));
        while run == 2 && (owner.upload(NOW).unwrap() || owner.collect_garbage(NOW).unwrap()) {}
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
        while owner.upload(NOW).unwrap() || owner.collect_garbage(NOW).unwrap() {}
        for key in world.keys(prefix).iter().take(2) {
            world.memory.objects().remove(key);
        }
        let refused = world.take_over(&MemDisk::new(), settings()).err();
        assert_eq!(refused.map(|error| error.kind), Some(Kind::Corrupt), "{prefix}");
    }
}

#[test]
fn a_standby_waits_for_an_owner_that_commits_without_heartbeats() {
    let (world, mut history) = (World::new(), History::new());
    let (_owner, store) = world.owner();
    let mut standby = world.standby(&MemDisk::new(), settings()).unwrap();
    for _ in 0..30 {
        history.append(&store, 0, 10).unwrap();
        assert!(!watch(&world, &mut standby, Duration::from_secs(2)));
    }
    assert!(watch(&world, &mut standby, settings().takeover_after * 3 / 2));
}

#[test]
fn a_standby_takes_over_from_an_owner_in_a_crash_loop() {
    // How long each run serves, and after how many restarts the standby takes over.
    for (serves, expected) in [(None, Some(1)), (Some(1), Some(2)), (Some(9), None)] {
        let (world, disk) = (World::new(), MemDisk::new());
        let mut standby = None;
        let restarts = (0..5).find(|_| {
            let (owner, _) = world.take_over(&disk, settings()).unwrap();
            let standby =
                standby.get_or_insert_with(|| world.standby(&MemDisk::new(), settings()).unwrap());
            let takes_over = watch(&world, standby, settings().poll_interval());
            if let Some(seconds) = serves {
                owner.keep_blobs(std::iter::empty());
                world.sleep(Duration::from_secs(2 + seconds));
            }
            owner.heartbeat(world.moment()).unwrap();
            takes_over
        });
        assert_eq!(restarts, expected, "{serves:?}");
    }
}

#[test]
fn the_directory_of_a_standby_refuses_an_empty_store_and_another_one() {
    let (world, disk) = (World::new(), MemDisk::new());
    world.owner();
    world.standby(&disk, settings()).unwrap();
    let original = std::mem::take(&mut *world.memory.objects());
    let refusal = || world.standby(&disk, settings()).err().map(|error| error.kind);
    assert_eq!(refusal(), Some(Kind::Format));
    assert!(world.keys("").is_empty());
    world.owner();
    assert_eq!(refusal(), Some(Kind::Format));
    *world.memory.objects() = original;
    assert_eq!(refusal(), None);
}

#[test]
fn each_failover_fails_if_the_last_slots_are_lost() {
    let (world, mut history) = (World::new(), History::new());
    let (owner, store) = world.owner();
    (0..3).for_each(|_| history.append(&store, 0, 10).unwrap());
    world.settle(&owner).unwrap();
    world.lose(&world.keys("log/")[2]);
    for _ in 0..2 {
        let mut standby = world.standby(&MemDisk::new(), settings()).unwrap();
        let successor = standby.take_over().unwrap().unwrap();
        successor.heartbeat(world.moment()).unwrap();
        assert_eq!(successor.restore().err().unwrap().kind, Kind::Corrupt);
    }
    world.lose("node/");
    assert_eq!(history.check(&world.owner().1).unwrap().0, 2);
}

#[test]
fn one_wrong_answer_at_any_point_of_a_failover_costs_only_time() {
    let (world, mut history) = (World::new(), History::new());
    let (owner, store) = world.owner();
    history.publish(&store, 100).unwrap();
    (0..8).for_each(|_| history.append(&store, 0, 10).unwrap());
    world.settle(&owner).unwrap();
    let stored = world.memory.objects().clone();
    let patient = Settings { timeout: Duration::from_secs(10), ..settings() };
    for fault in [Fault::Page, Fault::Damage, Fault::NotFound, Fault::Fail(ErrorKind::Refused)] {
        for nth in 0.. {
            *world.memory.objects() = stored.clone();
            let requests = Arc::new(AtomicUsize::new(0));
            let counter = Arc::clone(&requests);
            world.inject(move |_, _| {
                (counter.fetch_add(1, Ordering::Relaxed) == nth).then_some(fault)
            });
            let (_, successor) = world.take_over(&MemDisk::new(), patient.clone()).unwrap();
            history.assert_complete(&successor);
            if requests.load(Ordering::Relaxed) <= nth {
                break;
            }
        }
    }
}

#[test]
fn an_error_page_of_a_gateway_counts_as_an_outage() {
    let world = World::new();
    let (owner, _) = world.owner();
    let mut standby = world.standby(&MemDisk::new(), settings()).unwrap();
    world.inject(|_, _| Some(Fault::Page));
    assert_eq!(owner.renew_lease().unwrap_err().kind, Kind::Unavailable);
    assert_eq!(standby.poll().unwrap_err().kind, Kind::Unavailable);
    world.inject(|_, _| None);
    owner.renew_lease().unwrap();
    assert!(owner.lease().is_valid() && !watch(&world, &mut standby, Duration::from_secs(1)));
}

#[test]
fn wrong_downloads_that_differ_are_no_damage() {
    use Fault::{Damage, NotFound, Page};
    for faults in [[Damage, Damage, Page], [Page, Page, NotFound], [NotFound, NotFound, Damage]] {
        let (world, mut history) = (World::new(), History::new());
        let (owner, store) = world.owner();
        history.append(&store, 0, 10).unwrap();
        world.settle(&owner).unwrap();
        let mut faults = faults.into_iter();
        world.inject(move |method, key| {
            let is_body = method == "get" && key.starts_with("body/");
            is_body.then(|| faults.next()).flatten()
        });
        history.assert_complete(&world.owner().1);
    }
}

#[test]
fn a_copy_of_the_directory_of_an_owner_stands_by_at_another_address() {
    let (world, disk) = (World::new(), MemDisk::new());
    world.take_over(&disk, settings()).unwrap();
    for (location_id, is_moved, takes_over) in [(1, true, true), (2, false, true), (2, true, false)]
    {
        let mut node = world.node(location_id);
        node.url.extend(is_moved.then_some('0'));
        let standby = Standby::new(world.client(settings()), Arc::new(disk.copy()), node).unwrap();
        assert_eq!(standby.should_take_over(), takes_over, "{location_id} {is_moved}");
    }
}

//! A store that loses objects gets them again, or the loss is reported.

use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::StreamId;
use headwater_format::segment::{LEVEL_LAST, Segment};
use headwater_replication::layout::{Body, FileName, StoredFile};
use headwater_replication::{Clock, Operation, Settings};
use headwater_storage::{Kind, MemDisk, Store};

use crate::support::{AWAY, History, STREAMS, World, settings};

/// Everything, and each kind of object.
pub(crate) const LOSSES: [&str; 8] =
    ["", "manifest/", "body/", "log/", "file/", "segment/", "checkpoint/", "blob/"];

/// Longer than the pause between two audits of a small store.
pub(crate) const AUDIT_PAUSE: Duration = Duration::from_mins(2);

/// Writes segments, a checkpoint, log files, a tail, and a snapshot.
pub(crate) fn fill(history: &mut History, store: &Store<()>, upload: impl Fn()) {
    history.publish(store, 1_000).unwrap();
    for round in 0..43 {
        history.append(store, round % STREAMS, 900).unwrap();
        if round == 30 {
            history.compact(store);
        }
        upload();
    }
}

pub(crate) fn lose(world: &World, prefix: &str) {
    assert!(!world.keys(prefix).is_empty(), "{prefix}");
    world.lose(prefix);
}

/// A store without an owner whose body has `count` segments. No stream refers to them.
pub(crate) fn store_with_segments(count: u32) -> Arc<World> {
    let world = World::new();
    let (owner, _store) = world.owner();
    world.settle(&owner).unwrap();
    owner.release(world.moment()).unwrap();
    let key = world.keys("body/").pop().unwrap();
    let mut body = Body::decode(&key, &world.memory.objects()[&key]).unwrap();
    for no in 1..=count {
        let streams = [StreamId(1 << 50); 2];
        body.manifest.segments.push(Segment {
            no,
            level: LEVEL_LAST,
            files: [1; 2],
            streams,
            len: 1,
        });
        let name = FileName::Segment(1, no);
        body.files.push(StoredFile { name, len: 1, object_lens: [1].into() });
        world.memory.objects().insert(name.key(0), "x".into());
    }
    body.manifest.last_segment = count;
    world.memory.objects().insert(key, body.encode());
    world
}

#[test]
fn the_audit_finds_a_loss_on_each_page_of_files() {
    let world = store_with_segments(2_001);
    for no in [1, 1_000, 1_001, 2_000, 2_001] {
        lose(&world, &FileName::Segment(1, no).key(0));
    }
    let (owner, _store) = world.owner();
    let before = owner.client().requests(Operation::List);
    while owner.upload(world.moment()).unwrap() {}
    assert_eq!(owner.health().missing_objects, 5);
    assert!(owner.client().requests(Operation::List) - before <= 5);
}

#[test]
fn a_replica_uploads_lost_objects_again_while_it_runs_at_its_stop_and_at_its_start() {
    for (prefix, when) in
        LOSSES.into_iter().flat_map(|it| ["run", "stop", "start"].map(|at| (it, at)))
    {
        let (world, disk, mut history) = (World::new(), MemDisk::new(), History::new());
        let (mut replicator, store) = world.replicate(&disk).unwrap();
        fill(&mut history, &store, || world.catch_up(&replicator).unwrap());
        lose(&world, prefix);
        match when {
            "run" => world.sleep(AUDIT_PAUSE),
            "stop" => replicator.release(world.moment()).unwrap(),
            _ => replicator = world.replicate(&disk).unwrap().0,
        }
        // Lag 0 means restorable at each step.
        replicator.ship(world.moment()).unwrap();
        while replicator.upload(world.moment()).unwrap() {
            if when == "start" && replicator.lag().bytes == 0 {
                history.assert_complete(&world.view().unwrap());
            }
        }
        assert_eq!((replicator.lag().bytes, replicator.lag().ms), (0, 0), "{prefix} {when}");
        assert!(when == "start" || replicator.health().repairs > 0, "{prefix} {when}");
        history.assert_complete(&world.view().unwrap());
    }
}

#[test]
fn an_emptied_or_rolled_back_bucket_is_noticed_within_one_heartbeat() {
    for is_emptied in [true, false] {
        let (world, mut history) = (World::new(), History::new());
        let (replicator, store) = world.replicate(&MemDisk::new()).unwrap();
        world.catch_up(&replicator).unwrap();
        let backup = world.memory.objects().clone();
        fill(&mut history, &store, || world.catch_up(&replicator).unwrap());
        *world.memory.objects() = backup.into_iter().filter(|_| !is_emptied).collect();
        world.sleep(settings().heartbeat_interval());
        replicator.upload(world.moment()).unwrap();
        assert!(replicator.lag().bytes > 0 && replicator.health().missing_objects > 0);
        world.catch_up(&replicator).unwrap();
        assert_eq!((replicator.lag().bytes, replicator.health().missing_objects), (0, 0));
        history.assert_complete(&world.view().unwrap());
    }
}

#[test]
fn a_lost_or_shortened_part_of_an_inherited_snapshot_is_uploaded_again() {
    for keeps in [None, Some(3)] {
        let (world, disk, mut history) = (World::new(), MemDisk::new(), History::new());
        let (replicator, store) = world.replicate(&disk).unwrap();
        history.publish(&store, (4 << 20) + 5).unwrap();
        world.catch_up(&replicator).unwrap();
        let key = world.keys("blob/").remove(1);
        let part = world.memory.objects().remove(&key).unwrap();
        world.memory.objects().extend(keeps.map(|len| (key, part.slice(..len))));
        world.catch_up(&world.replicate(&disk).unwrap().0).unwrap();
        history.assert_complete(&world.view().unwrap());
    }
}

#[test]
fn an_owner_uploads_lost_objects_from_its_cache_and_counts_the_others() {
    for (prefix, cache_bytes) in LOSSES.map(|it| (it, 1 << 30)).into_iter().chain([("segment/", 0)])
    {
        let (world, mut history) = (World::new(), History::new());
        let (owner, store) =
            world.take_over(&MemDisk::new(), Settings { cache_bytes, ..settings() }).unwrap();
        fill(&mut history, &store, || world.settle(&owner).unwrap());
        lose(&world, prefix);
        world.sleep(AUDIT_PAUSE);
        world.settle(&owner).unwrap();
        if cache_bytes == 0 {
            assert!(owner.health().missing_objects > 0);
        } else {
            assert_eq!(owner.health().missing_objects, 0, "{prefix}");
            history.assert_complete(&world.owner().1);
        }
    }
}

#[test]
fn no_node_creates_a_new_store_while_the_owner_of_an_emptied_bucket_runs() {
    let world = World::new();
    let (owner, _store) = world.owner();
    world.settle(&owner).unwrap();
    let mut standby = world.standby(&MemDisk::new(), settings()).unwrap();
    world.lose("");
    while !standby.should_take_over() {
        world.sleep(Duration::from_secs(1));
        standby.poll().unwrap();
    }
    assert_eq!(standby.take_over().err().unwrap().kind, Kind::Corrupt);
    owner.heartbeat(world.moment()).unwrap();
    assert_eq!(world.standby(&MemDisk::new(), settings()).err().unwrap().kind, Kind::Corrupt);
}

#[test]
fn a_writer_is_fenced_if_another_has_begun_a_store_after_the_loss() {
    let world = World::new();
    let (old, _store) = world.owner();
    world.settle(&old).unwrap();
    world.lose("");
    let _new = world.owner();
    let objects = world.memory.objects().clone();
    world.sleep(AUDIT_PAUSE);
    assert_eq!(old.upload(world.moment()).unwrap_err().kind, Kind::Fenced);
    assert!(*world.memory.objects() == objects);
}

#[test]
fn a_replica_is_repaired_after_a_batch_whose_first_log_file_is_compacted() {
    let (world, mut history) = (World::new(), History::new());
    let (replicator, store) = world.replicate(&MemDisk::new()).unwrap();
    (0..20).for_each(|_| history.append(&store, 0, 1_000).unwrap());
    world.catch_up(&replicator).unwrap();
    history.compact(&store);
    world.catch_up(&replicator).unwrap();
    assert!(world.keys("file/").is_empty());
    lose(&world, "");
    replicator.release(world.moment()).unwrap();
    history.assert_complete(&world.view().unwrap());
}

#[test]
fn a_loss_is_reported_while_its_repair_fails() {
    let (world, mut history) = (World::new(), History::new());
    let (replicator, store) = world.replicate(&MemDisk::new()).unwrap();
    fill(&mut history, &store, || world.catch_up(&replicator).unwrap());
    lose(&world, "blob/");
    world.inject(|method, key| (method == "put" && key.starts_with("blob/")).then_some(AWAY));
    world.sleep(AUDIT_PAUSE);
    assert_eq!(world.catch_up(&replicator).unwrap_err().kind, Kind::Unavailable);
    assert!(replicator.lag().bytes > 0 && replicator.health().missing_objects == 1);
}

#[test]
fn a_rollback_of_the_last_slots_is_repaired_within_one_heartbeat() {
    let (world, mut history) = (World::new(), History::new());
    let (owner, store) = world.owner();
    let mut backups = Vec::new();
    for _ in 0..3 {
        history.append(&store, 0, 10).unwrap();
        world.sleep(settings().heartbeat_interval());
        world.settle(&owner).unwrap();
        backups.push(world.memory.objects().clone());
    }
    *world.memory.objects() = backups.remove(0);
    history.append(&store, 0, 10).unwrap();
    world.sleep(settings().heartbeat_interval());
    world.settle(&owner).unwrap();
    history.assert_complete(&world.owner().1);
}

#[test]
fn an_owner_repairs_a_loss_at_its_stop() {
    for prefix in LOSSES {
        let (world, mut history) = (World::new(), History::new());
        let (owner, store) = world.owner();
        fill(&mut history, &store, || world.settle(&owner).unwrap());
        lose(&world, prefix);
        owner.upload_rest(world.moment()).unwrap();
        owner.release(world.moment()).unwrap();
        history.assert_complete(&world.owner().1);
    }
}

#[test]
fn a_replica_whose_newest_version_is_damaged_is_uploaded_again_at_the_start() {
    let (world, disk, mut history) = (World::new(), MemDisk::new(), History::new());
    let (replicator, store) = world.replicate(&disk).unwrap();
    fill(&mut history, &store, || world.catch_up(&replicator).unwrap());
    let newest = world.keys("manifest/").pop().unwrap();
    world.memory.objects().insert(newest, "damage".into());
    world.catch_up(&world.replicate(&disk).unwrap().0).unwrap();
    history.assert_complete(&world.view().unwrap());
}

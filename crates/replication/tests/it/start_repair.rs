//! The directory of the last owner repairs a store that has lost objects before the start.

use std::sync::Arc;

use headwater_replication::{Clock, Owner, Settings, Standby, Status};
use headwater_storage::{Disk, Kind, MemDisk, Result};
use headwater_testkit::{Call, with_hook};

use crate::audit::{LOSSES, fill, lose};
use crate::support::{AWAY, Fault, History, World, flip_a_bit, settings};

/// A store whose owner has ended.
struct Ended {
    world: Arc<World>,
    disk: MemDisk,
    history: History,
}

impl Ended {
    /// The last three commits are later than the heartbeat, unless the owner stops cleanly.
    fn new(is_clean: bool) -> Self {
        let (world, disk, mut history) = (World::new(), MemDisk::new(), History::new());
        let (owner, store) = world.take_over(&disk, settings()).unwrap();
        fill(&mut history, &store, || world.settle(&owner).unwrap());
        (0..3).for_each(|_| history.append(&store, 0, 10).unwrap());
        if is_clean {
            owner.upload_rest(world.moment()).unwrap();
            owner.release(world.moment()).unwrap();
        }
        Self { world, disk, history }
    }

    fn restart(&self) -> Result<Arc<Owner>> {
        let (owner, store) = self.world.take_over(&self.disk, settings())?;
        owner.keep_blobs(self.history.blob().into_iter());
        self.history.assert_complete(&store);
        self.world.settle(&owner).map(|()| owner)
    }

    /// The restarted owner and then a node with an empty disk have every commit.
    fn assert_repaired(&self, case: &str) {
        let health = self.restart().unwrap_or_else(|error| panic!("{case}: {error}")).health();
        assert!(health.repairs > 0 && health.missing_objects == 0, "{case}: {health:?}");
        self.history.assert_complete(&self.world.owner().1);
    }

    /// The keys that a restore reads, apart from files.
    fn needed(&self) -> Vec<String> {
        let Status { version, tail_slots, .. } =
            Status::read(&self.world.client(settings())).unwrap();
        let (log, mut keys) = (version.tail[0], vec![self.world.keys("manifest/").pop().unwrap()]);
        keys.push(version.body.unwrap().key());
        keys.extend((log.first..log.first + tail_slots).map(|slot| log.name.key(slot)));
        keys
    }
}

#[test]
fn a_start_uploads_each_kind_of_lost_object() {
    for (prefix, is_clean) in LOSSES[1..].iter().flat_map(|it| [(it, false), (it, true)]) {
        let ended = Ended::new(is_clean);
        lose(&ended.world, prefix);
        ended.assert_repaired(&format!("{prefix} {is_clean}"));
    }
}

#[test]
fn a_start_replaces_each_lost_or_damaged_version_body_and_slot() {
    let keys = Ended::new(false).needed();
    assert!(keys.len() >= 5, "{keys:?}");
    for (key, is_damaged) in keys.iter().flat_map(|key| [(key, false), (key, true)]) {
        let ended = Ended::new(false);
        let mut object = ended.world.memory.objects().remove(key).unwrap().to_vec();
        if is_damaged {
            object[20] ^= 1;
            ended.world.memory.objects().insert(key.clone(), object.into());
        }
        ended.assert_repaired(&format!("{key} {is_damaged}"));
    }
}

#[test]
fn a_start_repairs_a_version_that_its_owner_has_created_but_not_copied() {
    for prefix in ["log/", "body/"] {
        let (world, disk, mut history) = (World::new(), MemDisk::new(), History::new());
        let (owner, store) = world.take_over(&disk, settings()).unwrap();
        fill(&mut history, &store, || world.settle(&owner).unwrap());
        (0..20).for_each(|_| history.append(&store, 0, 900).unwrap());
        let versions = world.keys("manifest/").len();
        world.inject(|method, key| {
            let fault = if method == "create" { Fault::LoseResponse } else { AWAY };
            key.starts_with("manifest/").then_some(fault)
        });
        world.settle(&owner).unwrap_err();
        world.inject(|_, _| None);
        assert_eq!(world.keys("manifest/").len(), versions + 1);
        lose(&world, prefix);
        Ended { world, disk, history }.assert_repaired(prefix);
    }
}

#[test]
fn a_start_repairs_a_log_that_a_failed_failover_has_sealed_too_early() {
    let ended = Ended::new(true);
    lose(&ended.world, "log/");
    let failed = ended.world.standby(&MemDisk::new(), settings()).unwrap().take_over();
    let failed = failed.unwrap().unwrap();
    failed.heartbeat(ended.world.moment()).unwrap();
    assert_eq!(failed.restore().err().unwrap().kind, Kind::Corrupt);
    ended.assert_repaired("log/");
}

#[test]
fn a_repair_that_is_interrupted_at_any_request_is_continued_by_the_next_start() {
    for requests in 0.. {
        let (ended, mut count) = (Ended::new(false), 0);
        for prefix in ["manifest/", "body/", "log/", "file/"] {
            lose(&ended.world, prefix);
        }
        ended.world.inject(move |_, _| {
            count += 1;
            (count > requests).then_some(AWAY)
        });
        let is_done = ended.restart().is_ok();
        ended.world.inject(|_, _| None);
        ended.restart().unwrap_or_else(|error| panic!("after {requests} requests: {error}"));
        ended.history.assert_complete(&ended.world.owner().1);
        if is_done {
            break;
        }
    }
}

#[test]
fn an_emptied_bucket_is_uploaded_again_only_after_a_confirmation() {
    let ended = Ended::new(false);
    lose(&ended.world, "");
    let refusal = ended.restart().err().unwrap();
    assert!(refusal.detail.contains("store-cache/UPLOAD_AGAIN"), "{refusal}");
    assert!(ended.world.keys("").is_empty());
    ended.disk.create("UPLOAD_AGAIN").unwrap();
    ended.assert_repaired("");
    assert!(ended.disk.open("UPLOAD_AGAIN").is_err());
}

#[test]
fn a_directory_does_not_upload_its_manifest_after_a_later_owner() {
    let mut ended = Ended::new(true);
    let (later, store) = ended.world.owner();
    ended.history.append(&store, 0, 10).unwrap();
    later.heartbeat(ended.world.moment()).unwrap();
    lose(&ended.world, "manifest/");
    assert_eq!(ended.restart().err().unwrap().kind, Kind::Corrupt);
    assert!(ended.world.keys("manifest/").is_empty());
}

#[test]
fn only_the_last_owner_starts_after_all_its_versions_are_lost() {
    let mut ended = Ended::new(true);
    let (before, older_disk) = (ended.world.keys("manifest/"), std::mem::take(&mut ended.disk));
    let (last, store) = ended.world.take_over(&ended.disk, settings()).unwrap();
    last.keep_blobs(ended.history.blob().into_iter());
    ended.history.append(&store, 0, 10).unwrap();
    ended.world.settle(&last).unwrap();
    ended
        .world
        .memory
        .objects()
        .retain(|key, _| !key.starts_with("manifest/") || before.contains(key));
    for disk in [older_disk, MemDisk::new()] {
        assert_eq!(ended.world.standby(&disk, settings()).err().unwrap().kind, Kind::Corrupt);
    }
    assert_eq!(ended.world.view().err().unwrap().kind, Kind::Corrupt);
    ended.assert_repaired("the last epoch");
}

#[test]
fn lost_commits_that_a_successor_has_gone_on_without_are_kept() {
    let ended = Ended::new(false);
    ended.needed().iter().rev().take(2).for_each(|slot| ended.world.lose(slot));
    let (successor, _store) = ended.world.owner();
    ended.world.settle(&successor).unwrap();
    ended.world.take_over(&ended.disk, settings()).unwrap();
    assert_eq!(ended.disk.list("lost").unwrap().len(), 2);
}

#[test]
fn a_start_keeps_the_state_of_a_rolled_back_bucket() {
    for appends in [1, 30] {
        let (world, disk, mut history) = (World::new(), MemDisk::new(), History::new());
        let (owner, store) = world.take_over(&disk, settings()).unwrap();
        history.append(&store, 0, 10).unwrap();
        world.settle(&owner).unwrap();
        let (backup, lsn) = (world.memory.objects().clone(), history.lsn());
        for _ in 0..appends {
            history.append(&store, 0, 10).unwrap();
            world.sleep(settings().heartbeat_interval());
            world.settle(&owner).unwrap();
        }
        *world.memory.objects() = backup;
        let (_, store) = world.take_over(&disk, settings()).unwrap();
        assert_eq!(history.check(&store).unwrap(), lsn);
    }
}

#[test]
fn a_damaged_copy_is_not_uploaded() {
    let ended = Ended::new(true);
    let key = ended.needed().swap_remove(1);
    ended.world.lose(&key);
    flip_a_bit(&ended.disk, &format!("copy/{}", key.replace('/', ".")));
    assert_eq!(ended.restart().err().unwrap().kind, Kind::Corrupt);
    assert!(ended.world.keys(&key).is_empty());
}

#[test]
fn an_unreadable_copy_does_not_stop_a_start() {
    let Ended { world, disk, history } = Ended::new(true);
    let unreadable = with_hook(&disk, |call, path| match call {
        Call::Read if path.starts_with("copy/") => Err(std::io::Error::other("a bad sector")),
        _ => Ok(()),
    });
    let mut standby = Standby::new(world.client(settings()), unreadable, world.node(1)).unwrap();
    let owner = standby.take_over().unwrap().unwrap();
    let store = world.open(owner.restore().unwrap(), Some(Arc::clone(&owner) as _)).unwrap();
    history.assert_complete(&store);
}

#[test]
fn copies_are_limited_to_the_newest_version_and_to_the_free_space() {
    let ended = Ended::new(false);
    assert_eq!(ended.disk.list("copy").unwrap().len(), ended.needed().len() + 1);
    let (disk, full) = (MemDisk::new(), Settings { free_bytes_min: u64::MAX, ..settings() });
    disk.set_capacity(1 << 30);
    let (owner, _store) = ended.world.take_over(&disk, full).unwrap();
    ended.world.settle(&owner).unwrap();
    assert!(disk.list("copy").unwrap().is_empty());
}

//! A store whose pages of a listing have one object each. That may be a stray one, which says
//! nothing about the rest. `slow_listings.rs` has the search for the end of a log.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use headwater_core::ids::WallTime;
use headwater_replication::layout::{BodyName, Heartbeat, Load, Member, Version};
use headwater_replication::{Client, Node, Standby, Status};
use headwater_storage::{Kind, MemDisk};

use super::bucket::Write;
use super::env::Env;
use super::host::Host;
use super::loss::{AUDITS, setup};
use super::nodes::Nodes;
use super::scenarios::used_store;
use super::setup::Machine;
use super::slow_listings::{SLOW_LISTING, owner_without_versions};
use super::task::{SECOND, Task};
use crate::oracle::{Check, Violation, violation};

/// More versions than a reader without a listing looks ahead.
const DELETED_VERSIONS: u64 = 20;

/// What is listed.
#[derive(Debug, Clone, Copy)]
pub enum Folder {
    /// For the nodes of the cluster.
    Members,
    /// For a later owner whose versions are lost.
    Heartbeats,
    /// For versions after deleted ones.
    Versions,
    /// For the same, if the listing of the versions is slow.
    Bodies,
    /// For the room that a failover needs.
    Slots,
    /// Each folder with data, for the audit and the sweep.
    Files,
}

impl Folder {
    /// All folders.
    pub const ALL: [Self; 6] =
        [Self::Members, Self::Heartbeats, Self::Versions, Self::Bodies, Self::Slots, Self::Files];
}

/// What depends on the listing of `folder` must be the same as with full pages.
pub fn list_in_short_pages(seed: u64, folder: Folder) -> Result<(), Violation> {
    match folder {
        Folder::Members => find_members(seed),
        Folder::Heartbeats => find_later_owner(seed),
        Folder::Versions => find_newest_version(seed, None),
        Folder::Bodies => find_newest_version(seed, Some(Version::PREFIX)),
        Folder::Slots => measure_tail(seed),
        Folder::Files => repair_and_sweep(seed),
    }
}

fn find_members(seed: u64) -> Check {
    let nodes = left_store(seed, 1)?;
    let member = Member {
        url: "http://node".to_owned(),
        token_hash: [0; 32],
        version: String::new(),
        commit: String::new(),
        wall: WallTime(0),
        epoch: 0,
        uplinks: 0,
        load: Load::default(),
    };
    for id in 1..=3 {
        put(&nodes.env, &Member::key(id), member.encode())?;
    }
    nodes.env.bucket.lock().add_stray_after(&Member::key(0));
    match ask(&nodes.env, |client| client.members()) {
        Ok(members) if members.len() == 3 => Ok(()),
        found => violation!("the store has three members, but the listing gets {found:?}"),
    }
}

fn find_later_owner(seed: u64) -> Check {
    let nodes = left_store(seed, 1)?;
    let heartbeat = nodes.env.bucket.lock().get(&Heartbeat::key(1));
    put(&nodes.env, &Heartbeat::key(2), heartbeat.expect("the owner has served"))?;
    nodes.env.bucket.lock().add_stray_after(&Heartbeat::key(1));
    match ask(&nodes.env, |client| Status::read(&client).map(drop)) {
        Err(error) if error.kind == Kind::Corrupt => Ok(()),
        found => violation!("lost: the versions of a later owner are missed: {found:?}"),
    }
}

fn find_newest_version(seed: u64, slow_prefix: Option<&'static str>) -> Check {
    let nodes = left_store(seed, DELETED_VERSIONS + 3)?;
    let mut bucket = nodes.env.bucket.lock();
    (1..=DELETED_VERSIONS).for_each(|number| bucket.lose(&Version::key(number)));
    bucket.add_stray_after(&Version::key(0));
    bucket.add_stray_after(&BodyName { epoch: 0, version: 0 }.key());
    if slow_prefix.is_some() {
        bucket.slow_prefix = slow_prefix;
        bucket.slot_listing_delay = SLOW_LISTING;
    }
    let newest = bucket.newest.clone();
    drop(bucket);
    let found = ask(&nodes.env, |client| client.newest_version(None));
    if slow_prefix.is_some() && nodes.env.bucket.lock().abandoned_listings == 0 {
        return violation!("the listing of the versions has not been slow");
    }
    match found {
        Ok(found) if found == newest => Ok(()),
        found => violation!("lost: the newest version is {newest:?}, not {found:?}"),
    }
}

fn measure_tail(seed: u64) -> Check {
    let (mut nodes, owner) = owner_without_versions(seed, 500)?;
    let bucket = &owner.host.env.bucket;
    nodes.shared.has_clients.set(true);
    nodes.run_until("a long tail", || bucket.lock().first_log().1.count() > 30)?;
    owner.host.end();
    let mut bucket = bucket.lock();
    let (log, slots) = bucket.first_log();
    bucket.add_stray_after(&log.name.key(slots.start));
    bucket.page_objects_max = Some(1);
    let stored = slots.filter_map(|slot| bucket.get(&log.name.key(slot)));
    let expected: u64 = stored.map(|slot| slot.len() as u64).sum();
    drop(bucket);
    let measured = ask(&nodes.env, |client| {
        let url = "http://standby".to_owned();
        let node = Node { id: 99, url, store_url: "s3://simulated".to_owned(), location_id: None };
        Standby::new(client, Arc::new(MemDisk::new()), node)?.tail_bytes()
    });
    match measured {
        Ok(bytes) if bytes == expected => Ok(()),
        measured => violation!("the tail has {expected} bytes, not {measured:?}"),
    }
}

/// The owner must upload the last file of each folder again, and its successor delete all garbage.
fn repair_and_sweep(seed: u64) -> Check {
    let (mut nodes, owner) = used_store(setup(seed), 2 * SECOND)?;
    nodes.run_for(AUDITS)?;
    let mut bucket = nodes.env.bucket.lock();
    bucket.page_objects_max = Some(1);
    let last_of = |folder| bucket.named.iter().rfind(|key| key.starts_with(folder)).cloned();
    let lost: Vec<_> =
        ["checkpoint/", "file/", "segment/"].into_iter().filter_map(last_of).collect();
    for key in &lost {
        bucket.lose(key);
    }
    drop(bucket);
    if lost.is_empty() {
        return violation!("the store has no files to lose");
    }
    let bucket = &owner.host.env.bucket;
    nodes.run_until("the repair", || lost.iter().all(|key| bucket.lock().get(key).is_some()))?;
    nodes.check_fresh_node()
}

/// A store with short pages, whose owner was killed after it had written `last_version`.
fn left_store(seed: u64, last_version: u64) -> Check<Nodes> {
    let (mut nodes, owner) = used_store(setup(seed), SECOND)?;
    let bucket = &owner.host.env.bucket;
    nodes.shared.has_clients.set(true);
    nodes.run_until("enough versions", || {
        bucket.lock().newest.as_ref().is_some_and(|newest| newest.number >= last_version)
    })?;
    owner.host.end();
    bucket.lock().page_objects_max = Some(1);
    Ok(nodes)
}

fn put(env: &Env, key: &str, object: Bytes) -> Check {
    env.bucket.lock().write(key, &Write::Put(object), env.now()).map(drop)
}

/// Runs `question` with a new client, while no node runs.
fn ask<T: 'static>(env: &Arc<Env>, question: impl FnOnce(Arc<Client>) -> T + 'static) -> T {
    let client = Host::new(env, 0, Machine::default()).client();
    let answer = Rc::new(Cell::new(None));
    let of_task = Rc::clone(&answer);
    let mut task = Task::new(move || of_task.set(Some(question(client))));
    while let Some(duration) = task.resume() {
        env.advance_to(env.now() + duration);
    }
    answer.take().expect("the task has ended")
}

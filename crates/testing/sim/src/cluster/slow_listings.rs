//! A store that keeps so many commits that a listing of them outlasts the usual timeouts.

use std::rc::Rc;
use std::time::Duration;

use headwater_replication::layout::{self, BodyName, LogName};
use headwater_storage::MemDisk;

use super::nodes::Nodes;
use super::process::Process;
use super::scenarios::{Ending, check_successor, used_store};
use super::setup::Setup;
use super::task::{MS, Micros, SECOND};
use crate::oracle::{Check, Violation, violation};

const SLOW_LISTING: Micros = 22 * SECOND;

/// An owner with a tail of several slots. A listing of slots takes `listing_delay` from now on.
fn busy_owner(seed: u64, listing_delay: Micros) -> Check<(Nodes, Rc<Process>)> {
    let mut setup = Setup { write_interval: 80 * MS, latency: MS, ..Setup::random(seed) };
    setup.settings.file_slots_max = 40;
    let (nodes, owner) = used_store(setup, 3 * SECOND)?;
    nodes.env.bucket.lock().slot_listing_delay = listing_delay;
    Ok((nodes, owner))
}

/// The time of a take-over with fast listings, and with slow ones.
pub fn time_take_overs(seed: u64, ending: Ending) -> Result<[Duration; 2], Violation> {
    let time = |listing_delay| -> Check<_> {
        let (mut nodes, owner) = busy_owner(seed, listing_delay)?;
        nodes.env.bucket.lock().listings_wait_until = Some(0);
        let successor = nodes.start(1, MemDisk::new());
        ending.apply(&owner, &successor);
        let began = nodes.env.now();
        nodes.run_until_serving(&successor)?;
        let took = Duration::from_micros(nodes.env.now() - began);
        check_successor(&mut nodes, &owner, &successor).map(|()| took)
    };
    Ok([time(0)?, time(SLOW_LISTING)?])
}

/// After a crash, somebody deletes some slots before the last one. The claim of the successor must
/// still name all, so that it fails instead of serving a shorter history.
pub fn delete_unlisted_slots(seed: u64) -> Result<(), Violation> {
    let (nodes, owner) = busy_owner(seed, SLOW_LISTING)?;
    delete_from_tail(nodes, &owner, 6, usize::MAX)
}

/// The same with over 1,000 slots, which the owner has written before a heartbeat or a manifest
/// version was due.
pub fn delete_many_unlisted_slots(seed: u64) -> Result<(), Violation> {
    let mut setup = Setup { write_interval: 5 * MS, latency: MS, ..Setup::random(seed) };
    (setup.options.log_file_bytes, setup.options.replay_bytes_max) = (8 << 20, 8 << 20);
    (setup.settings.file_slots_max, setup.settings.takeover_after) = (500, Duration::from_mins(1));
    let (nodes, owner) = used_store(setup, 0)?;
    nodes.env.bucket.lock().slot_listing_delay = SLOW_LISTING;
    owner.host.state.lock().refused_prefix = Some(BodyName::PREFIX);
    delete_from_tail(nodes, &owner, 1_100, 50)
}

/// Kills `owner` when its tail has `tail_slots`. Only the last one and fewer than `kept_max` of the
/// first ones remain.
fn delete_from_tail(
    mut nodes: Nodes,
    owner: &Process,
    tail_slots: usize,
    kept_max: usize,
) -> Check {
    let bucket = &owner.host.env.bucket;
    let first_log = || bucket.lock().newest.as_ref().expect("a claim").tail[0];
    let slots = || {
        let log = first_log();
        let is_stored = |slot: &u64| bucket.lock().get(&log.name.key(*slot)).is_some();
        (log.first..u64::MAX).take_while(is_stored).collect::<Vec<_>>()
    };
    nodes.shared.has_clients.set(true);
    nodes.run_until("a long tail", || slots().len() >= tail_slots)?;
    owner.host.end();
    let (log, mut earlier) = (first_log().name, slots());
    let end = earlier.pop().map(|last| last + 1);
    let first_deleted = nodes.env.rng.lock().index(earlier.len().min(kept_max));
    for slot in &earlier[first_deleted..] {
        bucket.lock().lose(&log.key(*slot));
    }
    let successor = nodes.start(1, MemDisk::new());
    nodes.run_until("a claim", || successor.host.is_owner())?;
    match first_log() {
        claimed if (claimed.name, claimed.end) == (log, end) => Ok(()),
        claimed => violation!("lost: the log ends at {end:?}, but the claim has {claimed:?}"),
    }
}

/// No listing of slots ever ends. A successor must delete the slots of its predecessor anyway.
pub fn sweep_without_listings(seed: u64) -> Result<(), Violation> {
    let (mut nodes, owner) = busy_owner(seed, Micros::MAX)?;
    owner.host.end();
    let successor = nodes.start(1, MemDisk::new());
    check_successor(&mut nodes, &owner, &successor)?;
    let is_old_slot = |key: &String| {
        key.starts_with(LogName::PREFIX) && layout::epoch_of(key) == owner.host.epoch()
    };
    nodes.run_until("the deletion of the old slots", || {
        !owner.host.env.bucket.lock().logs_and_images().iter().any(is_old_slot)
    })?;
    nodes.env.bucket.lock().slot_listing_delay = 0;
    nodes.check_fresh_node()
}

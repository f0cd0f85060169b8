//! A store that keeps so many commits that a listing of them outlasts the usual timeouts.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use headwater_replication::layout::{self, BodyName, LogName};
use headwater_storage::MemDisk;

use super::env::Env;
use super::nodes::Nodes;
use super::process::Process;
use super::scenarios::{Ending, check_successor, used_store};
use super::setup::Setup;
use super::task::{MS, Micros, SECOND};
use crate::oracle::{Check, Violation, violation};

pub(super) const SLOW_LISTING: Micros = 22 * SECOND;

/// Why one quick listing does not show all slots.
#[derive(Debug, Clone, Copy)]
pub enum Listings {
    /// It times out.
    Slow,
    /// Its page has only a few objects.
    ShortPages,
}

/// What a failover has cost.
#[derive(Debug, Clone, Copy)]
pub struct TimedFailover {
    /// The time until the successor has served.
    pub took: Duration,
    /// The listings that have timed out meanwhile.
    pub abandoned_listings: u64,
}

/// An owner with a tail of several slots. A listing of slots takes `listing_delay` from now on.
fn busy_owner(seed: u64, listing_delay: Micros) -> Check<(Nodes, Rc<Process>)> {
    let mut setup = Setup { write_interval: 80 * MS, latency: MS, ..Setup::random(seed) };
    setup.settings.file_slots_max = 40;
    let (nodes, owner) = used_store(setup, 3 * SECOND)?;
    nodes.env.bucket.lock().slot_listing_delay = listing_delay;
    Ok((nodes, owner))
}

/// A failover with fast listings, and one with slow ones.
pub fn time_failovers(seed: u64, ending: Ending) -> Result<[TimedFailover; 2], Violation> {
    let time = |listing_delay| -> Check<_> {
        let (mut nodes, owner) = busy_owner(seed, listing_delay)?;
        nodes.env.bucket.lock().listings_wait_until = Some(0);
        let successor = nodes.start(1, MemDisk::new());
        ending.apply(&owner, &successor);
        let began = nodes.env.now();
        nodes.run_until_serving(&successor)?;
        let took = Duration::from_micros(nodes.env.now() - began);
        let abandoned_listings = nodes.env.bucket.lock().abandoned_listings;
        check_successor(&mut nodes, &owner, &successor)?;
        Ok(TimedFailover { took, abandoned_listings })
    };
    Ok([time(0)?, time(SLOW_LISTING)?])
}

/// After a crash, somebody deletes some slots before the last one. The claim of the successor must
/// still name all, so that it fails instead of serving a shorter history.
pub fn delete_unlisted_slots(seed: u64) -> Result<(), Violation> {
    let (nodes, owner) = busy_owner(seed, SLOW_LISTING)?;
    delete_from_tail(nodes, &owner, 6, |env, Range { start, end }| {
        (start + env.below(end - start)..end).collect()
    })
}

/// The same with over 1,000 slots, which the owner has written before a heartbeat or a manifest
/// version was due.
pub fn delete_many_unlisted_slots(seed: u64) -> Result<(), Violation> {
    let (nodes, owner) = owner_without_versions(seed, 500)?;
    nodes.env.bucket.lock().slot_listing_delay = SLOW_LISTING;
    delete_from_tail(nodes, &owner, 1_100, |env, Range { start, end }| {
        (start + env.below(50)..end).collect()
    })
}

/// The same with several gaps, of which one page or one look-ahead shows only the first ones.
pub fn delete_several_runs(seed: u64, listings: Listings) -> Result<(), Violation> {
    let (nodes, owner) = owner_without_versions(seed, 20)?;
    let mut bucket = nodes.env.bucket.lock();
    match listings {
        Listings::Slow => bucket.slot_listing_delay = SLOW_LISTING,
        Listings::ShortPages => bucket.page_objects_max = Some(nodes.env.pick(&[1, 3, 20])),
    }
    drop(bucket);
    delete_from_tail(nodes, &owner, 100, |env, Range { start, end }| {
        (start..end).filter(|slot| *slot == start || slot + 8 >= end || env.one_in(10)).collect()
    })
}

/// An owner whose tail keeps growing, and whose heartbeats are rare.
pub(super) fn owner_without_versions(
    seed: u64,
    file_slots_max: u64,
) -> Check<(Nodes, Rc<Process>)> {
    let mut setup = Setup { write_interval: 5 * MS, latency: MS, ..Setup::random(seed) };
    (setup.options.log_file_bytes, setup.options.replay_bytes_max) = (8 << 20, 8 << 20);
    setup.settings.file_slots_max = file_slots_max;
    setup.settings.takeover_after = Duration::from_mins(1);
    let (nodes, owner) = used_store(setup, 0)?;
    owner.host.state.lock().refused_prefix = Some(BodyName::PREFIX);
    Ok((nodes, owner))
}

/// Kills `owner` when its tail has `tail_slots`, and deletes the slots that `choose` takes from
/// those before the last one. With short pages, stray objects take their places.
fn delete_from_tail(
    mut nodes: Nodes,
    owner: &Process,
    tail_slots: usize,
    choose: fn(&Env, Range<u64>) -> Vec<u64>,
) -> Check {
    let bucket = &owner.host.env.bucket;
    nodes.shared.has_clients.set(true);
    nodes.run_until("a long tail", || bucket.lock().first_log().1.count() >= tail_slots)?;
    owner.host.end();
    let (log, Range { start, end }) = bucket.lock().first_log();
    for slot in choose(&nodes.env, start..end - 1) {
        let mut bucket = bucket.lock();
        bucket.lose(&log.name.key(slot));
        if bucket.page_objects_max.is_some() {
            bucket.add_stray_after(&log.name.key(slot));
        }
    }
    let successor = nodes.start(1, MemDisk::new());
    nodes.run_until("a claim", || successor.host.is_owner())?;
    match bucket.lock().first_log().0 {
        claimed if (claimed.name, claimed.end) == (log.name, Some(end)) => Ok(()),
        claimed => violation!("lost: the log ends at {end}, but the claim has {claimed:?}"),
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

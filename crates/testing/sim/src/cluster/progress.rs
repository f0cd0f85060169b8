//! Planned faults after which progress must count, not activity.

use std::time::Duration;

use headwater_replication::layout::{Heartbeat, LogName};
use headwater_storage::MemDisk;

use super::host::micros;
use super::scenarios::used_store;
use super::setup::Setup;
use super::task::{MS, SECOND};
use crate::oracle::{Violation, violation};

/// A node in a crash loop must have lost the store after this many starts.
const STARTS_MAX: usize = 5;

/// The store refuses the heartbeats of an owner. It must keep the store while it commits, and lose
/// it afterwards.
pub fn refuse_heartbeats(seed: u64) -> Result<(), Violation> {
    // New manifest versions would be signs of life too.
    let mut setup = Setup { write_interval: 80 * MS, ..Setup::random(seed) };
    (setup.options.log_file_bytes, setup.options.replay_bytes_max) = (1 << 20, 1 << 20);
    (setup.settings.file_slots_max, setup.settings.takeover_after) = (500, Duration::from_secs(2));
    let (mut nodes, owner) = used_store(setup, 0)?;
    let standby = nodes.start(1, MemDisk::new());
    owner.host.state.lock().refused_prefix = Some(Heartbeat::PREFIX);
    nodes.use_for(&owner, 6 * SECOND)?;
    if owner.host.is_fenced() {
        return violation!("an owner that commits was replaced");
    }
    nodes.run_until_serving(&standby)?;
    nodes.check_data(&standby)
}

/// The store refuses the commits of an owner for good, but accepts its heartbeats. A standby must
/// take over.
pub fn refuse_commits(seed: u64) -> Result<(), Violation> {
    let (mut nodes, owner) = used_store(Setup::random(seed), SECOND)?;
    let standby = nodes.start(1, MemDisk::new());
    owner.host.state.lock().refused_prefix = Some(LogName::PREFIX);
    nodes.shared.has_clients.set(true);
    nodes.run_until_serving(&standby)?;
    nodes.use_for(&standby, SECOND)?;
    nodes.check_data(&standby)
}

/// An owner is killed and restarted at once, again and again: soon after its claim, or else soon
/// after it has begun to serve. A standby must take over.
pub fn crash_loop(seed: u64, serves: bool) -> Result<(), Violation> {
    let (mut nodes, mut owner) = used_store(Setup::random(seed), SECOND)?;
    let standby = nodes.start(1, MemDisk::new());
    let short = micros(nodes.env.setup.settings.takeover_after) / 2;
    for _ in 0..STARTS_MAX {
        owner = nodes.start(0, owner.disk.copy());
        nodes.run_until("a claim", || {
            let has_started =
                if serves { owner.is_serving.get() } else { owner.host.epoch().is_some() };
            has_started || standby.host.is_owner()
        })?;
        nodes.run_for(short)?;
        if standby.host.is_owner() {
            nodes.start(0, owner.disk.copy());
            nodes.run_until_serving(&standby)?;
            nodes.use_for(&standby, SECOND)?;
            return nodes.check_data(&standby);
        }
    }
    violation!("the standby has not taken over in {STARTS_MAX} starts of the owner")
}

/// Each run of the owner is shorter than the delay of deletions. The garbage of the first run must
/// be deleted nevertheless. Returns the number of its objects.
pub fn short_runs(seed: u64) -> Result<usize, Violation> {
    let mut setup = Setup { write_interval: 80 * MS, ..Setup::random(seed) };
    (setup.settings.delete_after, setup.latency) = (Duration::from_secs(8), MS);
    let (mut nodes, mut owner) = used_store(setup, 3 * SECOND)?;
    let mut garbage = nodes.env.bucket.lock().garbage(&owner.term().model.borrow());
    nodes.env.bucket.lock().named_since.clear();
    for _ in 0..6 {
        if nodes.env.one_in(2) {
            owner.must_stop.set(true);
            nodes.run_until("a stop", || owner.host.has_ended())?;
        }
        owner = nodes.start(0, owner.disk.copy());
        nodes.run_until_serving(&owner)?;
        nodes.use_for(&owner, 200 * MS)?;
        nodes.run_for(3 * SECOND)?;
    }
    // An upload precedes the version that names it.
    garbage.retain(|key| !nodes.env.bucket.lock().named_since.contains(key));
    if let Some(key) = garbage.iter().find(|key| nodes.env.bucket.lock().get(key).is_some()) {
        return violation!("garbage stays: {key}");
    }
    nodes.check_data(&owner).map(|()| garbage.len())
}

//! Planned loss and damage: in the bucket, and on the disk of an owner.

use std::rc::Rc;
use std::time::Duration;

use headwater_core::ids::StreamName;
use headwater_engine::Preparedness;
use headwater_replication::layout::{FileName, Part};
use headwater_storage::{Disk, MemDisk};

use super::network::LATE_MAX;
use super::nodes::Nodes;
use super::process::Process;
use super::scenarios::{create, used_store};
use super::setup::Setup;
use super::task::{MS, Micros, SECOND};
use crate::oracle::{Check, Violation, violation};

/// Long enough for two audits.
pub(super) const AUDITS: Micros = 15 * SECOND;

/// What has become of an owner with a damaged file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Damaged {
    /// It has repaired the file from the store.
    Repaired,
    /// It has ended.
    Ended,
    /// It has not needed the damaged bytes.
    Unaffected,
}

/// A busy owner with a cache for everything, and frequent audits.
pub(super) fn setup(seed: u64) -> Setup {
    let mut setup = Setup { write_interval: 80 * MS, ..Setup::random(seed) };
    (setup.settings.cache_bytes, setup.settings.takeover_after) = (1 << 30, Duration::from_secs(1));
    setup.options.compact_bytes = 1;
    setup
}

/// The bucket loses all objects with `prefix` under a running owner and a standby. After the audit,
/// a fresh node must have every acknowledged write. With an odd seed, clients go on writing.
pub fn lose_objects(seed: u64, prefix: &str) -> Result<(), Violation> {
    let (mut nodes, owner) = used_store(setup(seed), SECOND)?;
    nodes.start(1, MemDisk::new());
    nodes.shared.has_clients.set(true);
    // A node that has never seen the store takes an empty one for a new one.
    nodes.run_for(500 * MS)?;
    let (env, model) = (&owner.host.env, &owner.term().model);
    nodes
        .run_until("an object to lose", || env.bucket.lock().needs_any(prefix, &model.borrow()))?;
    env.bucket.lock().lose(prefix);
    nodes.use_for(&owner, seed % 2 * SECOND)?;
    nodes.run_for(AUDITS)?;
    let health = owner.owner().health();
    if !owner.has_lease() || health.missing_objects > 0 {
        return violation!("the owner has not repaired the store: {health:?}");
    }
    nodes.check_fresh_node()
}

/// The bucket loses all objects with `prefix` after its owner was killed. The start of that node
/// must repair it. With an odd seed, clients write until the kill.
pub fn lose_objects_before_start(seed: u64, prefix: &str) -> Result<(), Violation> {
    let (mut nodes, owner) = used_store(setup(seed), SECOND)?;
    nodes.shared.has_clients.set(seed % 2 == 1);
    nodes.run_for(500 * MS + nodes.env.below(SECOND))?;
    owner.host.end();
    nodes.shared.has_clients.set(false);
    nodes.run_for(LATE_MAX)?;
    nodes.env.bucket.lock().lose(prefix);
    let restarted = nodes.start(0, owner.disk.copy());
    nodes.run_until_serving(&restarted)?;
    nodes.run_for(AUDITS)?;
    nodes.check_fresh_node()
}

/// The bucket is rolled back while all nodes are stopped, and another node continues it. Then a
/// node takes over whose cache has the discarded files. Returns how many of their names are reused.
pub fn roll_back_bucket(seed: u64) -> Result<usize, Violation> {
    // The same seed gives the same bucket a second time.
    let copied = || -> Check<_> {
        let (mut nodes, owner) = used_store(setup(seed), SECOND)?;
        stop(&mut nodes, &owner)?;
        Ok((nodes, owner.disk.copy()))
    };
    let ((mut discarded, disk), (mut nodes, _)) = (copied()?, copied()?);
    let cache = run_and_stop(&mut discarded, disk)?.disk.copy();
    // This gives the next owner another id.
    nodes.start(1, MemDisk::new()).host.end();
    run_and_stop(&mut nodes, MemDisk::new())?;

    let (old, new) = (discarded.env.bucket.lock(), nodes.env.bucket.lock());
    let is_reused = |key: &&String| FileName::of_key(key).is_some() && old.get(key) != new.get(key);
    let reused = old.named.intersection(&new.named).filter(is_reused).count();
    drop(new);
    let owner = run_and_stop(&mut nodes, cache)?;
    if !owner.host.is_owner() {
        return violation!("the node with the old cache has not kept the store");
    }
    nodes.check_fresh_node().map(|()| reused)
}

/// A standby prepares a history that is then discarded. The bucket goes on with another one of the
/// same length, in objects of the same names. The standby must recover cold. With `skips_check`, an
/// injected bug, it takes its last version to be in the store.
pub fn roll_back_under_standby(seed: u64, skips_check: bool) -> Result<(), Violation> {
    let history = |skipped_ids: usize, stream: &str| -> Check<_> {
        let (mut nodes, first) = used_store(setup(seed), SECOND)?;
        stop(&mut nodes, &first)?;
        (0..skipped_ids).for_each(|_| nodes.start(1, MemDisk::new()).host.end());
        let owner = nodes.start(0, MemDisk::new());
        nodes.run_until_serving(&owner)?;
        let name = StreamName::on_base(stream).expect("a legal name");
        owner.submit(create(&name, Duration::from_hours(1)));
        let standby = nodes.start(1, MemDisk::new());
        // The purge puts all groups into complete files.
        owner.engine().purges.request();
        nodes.run_for(AUDITS)?;
        let preparer = &standby.preparer;
        nodes.run_until("a prepared standby", || {
            preparer.preparedness.get() == Preparedness::Prepared
                && preparer.preparation.borrow().is_some()
        })?;
        Ok((nodes, owner, standby))
    };
    let (discarded, _, misled) = history(0, "/discarded")?;
    let (mut nodes, owner, standby) = history(1, "/continued")?;
    standby.preparer.preparation.replace(misled.preparer.preparation.take());
    let trusted = discarded.env.bucket.lock().newest.clone().filter(|_| skips_check);
    standby.store.memory.lock().trusted_version = trusted;
    // The failover comes before the standby looks at the store again.
    standby.preparer.is_suspended.set(true);
    owner.host.end();
    nodes.run_until_serving(&standby)?;
    nodes.check_data(&standby)
}

fn run_and_stop(nodes: &mut Nodes, disk: MemDisk) -> Check<Rc<Process>> {
    let owner = nodes.start(0, disk);
    nodes.run_until_serving(&owner)?;
    nodes.check_data(&owner)?;
    nodes.use_for(&owner, SECOND)?;
    stop(nodes, &owner).map(|()| owner)
}

fn stop(nodes: &mut Nodes, owner: &Process) -> Check {
    owner.must_stop.set(true);
    nodes.run_until("a stop", || owner.host.has_ended())
}

/// Flips a bit in a local file of the owner that is going to get a key with `prefix`. The bit must
/// not reach the store, and a fresh node must have every acknowledged write.
pub fn flip_local_bit(seed: u64, prefix: &str) -> Result<Damaged, Violation> {
    let (mut nodes, owner) = used_store(setup(seed), SECOND)?;
    nodes.shared.has_clients.set(true);
    let (name, mut bytes) = wait_for_file(&mut nodes, &owner, prefix)?;
    let at = nodes.env.rng.lock().index(bytes.len());
    bytes[at] ^= 1 << nodes.env.below(8);
    let file = owner.disk.open(&name.path());
    file.and_then(|file| file.write_at(&bytes[at..=at], at as u64)).expect("the file exists");
    owner.has_damage.set(true);
    owner.host.log(format_args!("a bit of {} at {at} flips", name.path()));

    for _ in 0..4 * SECOND / (20 * MS) {
        nodes.run_for(20 * MS)?;
        if stored_byte(&nodes, name, at as u64) == Some(bytes[at]) {
            return violation!("the flipped bit at {at} is in {}", name.key(0));
        }
    }
    let outcome = match owner.owner().health().repairs {
        _ if owner.host.has_ended() => Damaged::Ended,
        0 => Damaged::Unaffected,
        _ => Damaged::Repaired,
    };
    nodes.check_fresh_node().map(|()| outcome)
}

/// Waits for a local file that is not uploaded yet. Returns it without the zeros at its end.
fn wait_for_file(nodes: &mut Nodes, owner: &Process, prefix: &str) -> Check<(FileName, Vec<u8>)> {
    for _ in 0..60 * SECOND / (20 * MS) {
        nodes.run_for(20 * MS)?;
        for (path, mut bytes) in owner.disk.contents().into_iter().rev() {
            bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
            let is_wanted = |name: &FileName| name.key(0).starts_with(prefix) && bytes.len() > 200;
            if let Some(name) = FileName::new(&path, owner.owner().epoch()).filter(is_wanted)
                && nodes.env.bucket.lock().get(&name.key(0)).is_none()
            {
                return Ok((name, bytes));
            }
        }
    }
    violation!("waited in vain for a file for {prefix}")
}

fn stored_byte(nodes: &Nodes, name: FileName, at: u64) -> Option<u8> {
    let bucket = nodes.env.bucket.lock();
    let part = Part::new(bucket.newest.as_ref()?.store_id, name, 0);
    part.check(&bucket.get(&part.key())?).data.get(usize::try_from(at).ok()?).copied()
}

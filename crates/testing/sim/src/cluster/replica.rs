//! A replica in a store that lists its slots slowly. One task does all steps of the server in turn.

use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::StreamName;
use headwater_engine::{Engine, Remote};
use headwater_replication::{Node, Replicator, StoreView};
use headwater_storage::{Error, Kind, MemDisk};

use super::Config;
use super::env::Env;
use super::host::Host;
use super::ledger::check_equal;
use super::scenarios::create;
use super::setup::{Machine, Setup};
use super::slow_listings::SLOW_LISTING;
use super::task::Task;
use crate::oracle::{Check, Violation, violation};

/// The commits of a run. That is more than a reader without a listing looks ahead in a simulation.
const COMMITS: u64 = 40;

/// A server crashes twice, each time long after its last heartbeat. A restore must get all commits
/// that it has uploaded, and must fail once somebody has deleted most of them.
pub fn restore_unlisted_replica(seed: u64) -> Result<(), Violation> {
    let env = Arc::new(Env::new(Setup::random(seed), Config::default()));
    env.bucket.lock().slot_listing_delay = SLOW_LISTING;
    let shared = Arc::clone(&env);
    let mut task = Task::new(move || {
        shared.report(crash_and_restore(&shared));
    });
    while let Some(duration) = task.resume() {
        env.advance_to(env.now() + duration);
    }
    env.check()
}

fn crash_and_restore(env: &Arc<Env>) -> Check {
    let host = |id| Host::new(env, id, Machine::default());
    let failed = |error: Error| Violation(format!("an intact replica fails: {error}"));
    let mut disk = MemDisk::new();
    for run in 1..=2 {
        let engine = replicate(&host(run), &disk).map_err(failed)?;
        let restored = restore(&host(0)).map_err(failed)?;
        check_equal(&engine, &restored)?;
        disk = disk.copy();
    }
    let mut bucket = env.bucket.lock();
    let (log, slots) = bucket.first_log();
    for slot in slots.start + env.below(5)..slots.end - 1 {
        bucket.lose(&log.name.key(slot));
    }
    drop(bucket);
    match restore(&host(0)) {
        Err(error) if error.kind == Kind::Corrupt => Ok(()),
        Err(error) => violation!("a restore does not report deleted slots, but: {error}"),
        Ok(engine) => violation!("lost: a restore ends at lsn {}", engine.durable_lsn().0),
    }
}

/// Starts a server, which writes one heartbeat and then uploads a slot for each commit.
fn replicate(host: &Host, disk: &MemDisk) -> Result<Arc<Engine>, Error> {
    let (url, store_url) = ("http://node".to_owned(), "s3://simulated".to_owned());
    let node = Node { id: host.id, url, store_url, location_id: Some(1) };
    let began = host.env.now();
    let replicator = Replicator::new(host.client(), Arc::new(disk.clone()), node)?;
    if host.env.now() >= began + SLOW_LISTING {
        host.env.fail("a server with all data on its disk has waited for a listing".to_owned());
    }
    let (remote, options) = (Remote::Replicator(Arc::clone(&replicator)), &host.env.setup.options);
    let engine = Engine::open_remote(host.dependencies(replicator.disk()), remote, options.clone())
        .map_err(|it| it.0)?;
    replicator.ship(engine.now())?;
    while replicator.upload(engine.now())? {}
    replicator.heartbeat(engine.now())?;
    for no in 0..COMMITS {
        let name = StreamName::on_base(&format!("/{}/{no}", host.id)).expect("a legal name");
        let submitted = engine.submit(&create(&name, Duration::from_hours(1)).command);
        assert!(submitted.is_ok(), "the engine accepts writes");
        while engine.commit()? {}
        replicator.ship(engine.now())?;
    }
    Ok(engine)
}

fn restore(host: &Host) -> Result<Arc<Engine>, Error> {
    let view = StoreView::open(&host.client())?;
    Engine::open(host.dependencies(view.disk()), host.env.setup.options.clone()).map_err(|it| it.0)
}

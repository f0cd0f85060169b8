//! Restores to a point in time. They take no simulated time, and their requests do not fail.

use std::sync::Arc;

use headwater_core::ids::WallTime;
use headwater_engine::Engine;
use headwater_engine::clock::Clock;
use headwater_replication::layout::Version;
use headwater_replication::{Client, Status, StoreView};
use headwater_storage::Error;
use headwater_testkit::Rng;

use super::bucket::version_in;
use super::host::{Host, micros};
use super::nodes::Nodes;
use super::setup::Machine;
use super::task::{MS, Micros};
use crate::oracle::{Check, Violation, violation};

/// Restores a moment of the range that the store reports, and compares it with the ledger.
pub(super) fn check_random_moment(nodes: &Nodes, rng: &mut Rng) -> Check {
    let (env, host) = (&nodes.env, Host::new(&nodes.env, 0, Machine::default()));
    if env.bucket.lock().newest.is_none() {
        return Ok(());
    }
    let client = host.client();
    let status = Status::read(&client).map_err(|error| Violation(format!("status: {error}")))?;
    let Some(range) = status.restorable else { return Ok(()) };

    // The range follows the last heartbeat, but deletions do not wait for the next one.
    let start = host.wall().0 - env.now() / MS;
    let delay = micros(env.setup.settings.delete_after);
    let kept_from = start + env.bucket.lock().deleted_at.saturating_sub(delay) / MS + 1;
    let (from, to) = (range.start().0, range.end().0);
    let anywhere = rng.within(from, to);
    let time = *rng.pick(&[from, kept_from.clamp(from, to), anywhere, anywhere]);
    let end_of_ms: Micros = (time - start + 1) * MS - 1;
    host.log(format_args!("restores the state at {end_of_ms}"));

    let failure = match restore(&host, &client, WallTime(time)) {
        Err(error) => error.to_string(),
        Ok((view, engine)) => {
            let checked = nodes.shared.ledger.borrow().check_restored(&engine, end_of_ms);
            let damage = view.damage().pop().map(|(_, error)| error);
            let Some(error) = view.check().err().or(damage) else {
                count(&host, &status.version, WallTime(time));
                return checked.map_err(|why| why.prefixed(&format!("restore of {end_of_ms}")));
            };
            error.to_string()
        }
    };
    if time >= kept_from {
        return violation!("missing: the restore of {end_of_ms} fails: {failure}");
    }
    host.event("restore: moment has expired");
    Ok(())
}

fn restore(
    host: &Host,
    client: &Arc<Client>,
    time: WallTime,
) -> Result<(StoreView, Arc<Engine>), Error> {
    let view = StoreView::open_at(client, time)?;
    let dependencies = host.dependencies(view.disk());
    let engine = Engine::open(dependencies, host.env.setup.options.clone()).map_err(|it| it.0)?;
    Ok((view, engine))
}

fn count(host: &Host, newest: &Version, time: WallTime) {
    host.event("restore: compared");
    let bucket = host.env.bucket.lock();
    let versions = (0..newest.number).map(Version::key);
    let mut versions = versions.filter_map(|key| version_in(&key, &bucket.get(&key)?));
    let is_later = |it: &Version| it.history.is_some_and(|history| history.state_at > time);
    if versions.any(|it| is_later(&it) && it.epoch < newest.epoch) {
        host.event("restore: across a failover");
    }
}

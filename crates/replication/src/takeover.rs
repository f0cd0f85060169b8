//! The start of a node with `--durable-in`, for the server and the simulator:
//!
//! ```text
//! read the store ─► stand by ─► claim ─► restore ─► open the engine ─► wait for the old lease
//! ```
//! A candidate may prepare the state while it stands by. That changes none of these steps, but
//! leaves less to the restore and to the engine.

use std::sync::Arc;
use std::time::Duration;

use headwater_format::disk::Disk;
use headwater_format::error::{Error, Kind, Result};

use crate::client::Client;
use crate::failover::UplinkSign;
use crate::layout::Version;
use crate::owner::{Owner, Recovery};
use crate::standby::Standby;
use crate::start_repair::suggest_repair;

/// How often a new owner checks whether its lease has begun.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The process that wants to own the store.
pub trait Candidate {
    /// An open engine.
    type Engine;
    /// Why the start ends.
    type Error;

    /// Converts an error of the store that does not pass.
    fn store_error(&self, error: Error) -> Self::Error;

    /// Reports the result of a step that uses the store.
    fn report(&mut self, error: Option<&Error>);

    /// Whether the process has got a stop signal.
    fn is_stopping(&self) -> bool;

    /// Whether to claim the store now. Usually that is [`Standby::should_take_over`].
    fn should_claim(&mut self, standby: &Standby) -> bool;

    /// Called before each pause of a standby, with the version that names the owner.
    fn stand_by(&mut self, newest: Option<&Version>);

    /// Waits until the next poll.
    fn pause(&mut self, standby: &Standby) {
        standby.client().clock().sleep(standby.client().settings().poll_interval());
    }

    /// What the uplinks of this node say about the owner that `standby` knows.
    fn uplink_sign(&self, _standby: &Standby) -> UplinkSign {
        UplinkSign::Unknown
    }

    /// Begins to call [`Owner::heartbeat`] and [`Owner::renew_lease`] regularly.
    fn start_heartbeat(&mut self, owner: &Arc<Owner>) -> Result<(), Self::Error>;

    /// Brings the state that it has prepared up to [`Owner::claim`], or drops it.
    fn catch_up(&mut self, _owner: &Owner) -> Recovery {
        Recovery::Cold
    }

    /// Opens the engine on the restored data directory, and starts the uploads.
    fn open(&mut self, disk: Arc<dyn Disk>) -> Result<Self::Engine, Self::Error>;
}

/// Repeats `read` until the store has answered. The errors of a store that `is_known` to the
/// directory will pass, so the start waits for it. `None` after a stop signal.
pub fn join<C: Candidate, T>(
    candidate: &mut C,
    client: &Client,
    is_known: bool,
    read: impl Fn() -> Result<T>,
) -> Result<Option<T>, C::Error> {
    if candidate.is_stopping() {
        return Ok(None);
    }
    repeat(candidate, client, is_known, read)
}

/// Stands by until the owner has stopped, and replaces it. Returns when no earlier owner can be
/// serving any more, or after a stop signal: with the engine, if that is open.
pub fn take_over<C: Candidate>(
    candidate: &mut C,
    mut standby: Standby,
) -> Result<Option<C::Engine>, C::Error> {
    let Some(owner) = claim(candidate, &mut standby)? else { return Ok(None) };
    let client = owner.client();
    candidate.start_heartbeat(&owner)?;
    let recovery = candidate.catch_up(&owner);
    let restore = || owner.restore_for(recovery);
    let Some(disk) = repeat(candidate, client, true, restore)? else { return Ok(None) };
    let engine = candidate.open(disk)?;
    while !owner.lease().has_begun() && !candidate.is_stopping() {
        client.clock().sleep(LEASE_CHECK_INTERVAL);
    }
    // If this fails, requests wait for the next renewal.
    drop(owner.renew_lease());
    Ok(Some(engine))
}

fn claim<C: Candidate>(
    candidate: &mut C,
    standby: &mut Standby,
) -> Result<Option<Arc<Owner>>, C::Error> {
    while !candidate.is_stopping() {
        if candidate.should_claim(standby)
            && let Some(Some(owner)) = unless_temporary(candidate, standby.take_over())?
        {
            return Ok(Some(owner));
        }
        candidate.stand_by(standby.newest());
        candidate.pause(standby);
        standby.set_uplink_sign(candidate.uplink_sign(standby));
        unless_temporary(candidate, standby.poll())?;
        standby.set_uplink_sign(candidate.uplink_sign(standby));
    }
    Ok(None)
}

/// Repeats a step for the store's timeout, while its error may pass. If it `waits`, it goes on for
/// as long as the store is unavailable. After a stop signal, it returns `None` instead of a further
/// attempt. The first one is always made, since a node can release its claim only with an engine.
fn repeat<C: Candidate, T>(
    candidate: &mut C,
    client: &Client,
    waits: bool,
    step: impl Fn() -> Result<T>,
) -> Result<Option<T>, C::Error> {
    let deadline = || client.now() + client.settings().timeout;
    let mut until = deadline();
    loop {
        let result = match step() {
            Err(error) if waits && error.kind == Kind::Unavailable => {
                until = deadline();
                Err(error)
            }
            Err(error) if client.now() >= until => {
                return Err(candidate.store_error(suggest_repair(error)));
            }
            result => result,
        };
        if let Some(done) = unless_temporary(candidate, result)? {
            return Ok(Some(done));
        }
        client.clock().sleep(client.settings().poll_interval());
        if candidate.is_stopping() {
            return Ok(None);
        }
    }
}

/// `None` if the store is away, or has damage that its owner may repair.
fn unless_temporary<C: Candidate, T>(
    candidate: &mut C,
    result: Result<T>,
) -> Result<Option<T>, C::Error> {
    candidate.report(result.as_ref().err());
    match result {
        Err(error) if matches!(error.kind, Kind::Unavailable | Kind::Corrupt) => {
            tracing::warn!(%error, "the object store is unavailable");
            Ok(None)
        }
        result => result.map(Some).map_err(|error| candidate.store_error(error)),
    }
}

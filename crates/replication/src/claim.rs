//! Claims: a node begins an epoch by creating the next manifest version with its own name.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use headwater_core::state::Now;
use headwater_format::error::{Error, Result};
use headwater_format::manifest;
use parking_lot::Mutex;

use crate::client::Client;
use crate::clock::millis;
use crate::layout::{Heartbeat, History, Lag, Mode, Version};
use crate::settings::Node;
use crate::versions;

/// How often an owner that gives up checks whether its other heartbeats have ended.
const WRITE_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// An epoch that this process has won.
pub(crate) struct Claim {
    pub(crate) client: Arc<Client>,
    pub(crate) node: Node,
    /// The first version of the epoch.
    pub(crate) version: Version,
    /// All versions from the claim up to this one are known to be of this epoch.
    confirmed: AtomicU64,
    /// The last version that this process has begun to create. It is at most one after `confirmed`.
    attempted: AtomicU64,
    /// The first slot in the tail of the last version that this process has added.
    tail_start: AtomicU64,
    heartbeats: AtomicU64,
    /// When the store has last accepted a heartbeat.
    heartbeat_at: Mutex<Option<Duration>>,
    heartbeats_in_flight: AtomicU64,
    has_uplinks: AtomicBool,
    has_given_up: AtomicBool,
}

/// What a heartbeat says about its writer.
#[derive(Clone, Copy)]
pub(crate) struct Progress {
    pub(crate) lag: Lag,
    pub(crate) serving: Duration,
    pub(crate) missing_objects: u64,
}

/// The version with which `node` claims the store after the newest version and its heartbeat. It
/// names the same body, so nothing is uploaded for an epoch that is not won yet.
pub(crate) fn after(
    client: &Client,
    newest: Option<&Version>,
    heartbeat: Option<Heartbeat>,
    node: &Node,
    mode: Mode,
) -> Version {
    if let Some(history) = newest.and_then(|it| it.history) {
        choose_delete_after(client, Duration::from_millis(history.kept_for_ms));
    }
    Version {
        number: newest.map_or(0, |newest| newest.number + 1),
        store_id: newest.map_or(node.id, |newest| newest.store_id),
        mode,
        epoch: newest.map_or(1, |newest| newest.epoch + 1),
        owner: node.id,
        url: node.url.clone(),
        body: newest.and_then(|newest| newest.body),
        tail: newest.map(|newest| newest.tail.clone()).unwrap_or_default(),
        crashes: 0,
        history: newest.and_then(|newest| newest.history).map(|history| History {
            // The clock of the last owner may have been ahead.
            kept_from: history.kept_at(heartbeat).min(client.clock().wall_time()),
            kept_for_ms: millis(client.delete_after()),
            ..history
        }),
        data_features: newest.map_or(manifest::Features::NONE, |newest| newest.data_features),
        origin: newest.and_then(|newest| newest.origin.clone()),
        has_segment_lists: newest.is_some_and(|newest| newest.has_segment_lists),
    }
}

/// Sets how long this server keeps unused objects, after one that has kept them for `before`.
fn choose_delete_after(client: &Client, before: Duration) {
    let now = client.settings().delete_after_following(before);
    client.set_delete_after(now);
    if now < before {
        tracing::warn!(
            ?before,
            ?now,
            "--store-delete-after is shorter than that of the last server; older states will \
             be deleted"
        );
    } else if now > client.settings().delete_after {
        tracing::info!(?now, "--store-delete-after is not set: keeping that of the last server");
    }
}

/// Panics unless `claim` fences the owner of `newest`, who would create the same number next.
fn assert_begins_epoch(claim: &Version, newest: &Version) {
    assert!(
        claim.epoch > newest.epoch && claim.number == newest.number + 1,
        "invariant violated: a claim raises the epoch and takes the next version, but epoch {} in \
         version {} would follow epoch {} in version {}",
        claim.epoch,
        claim.number,
        newest.epoch,
        newest.number
    );
}

/// Panics unless `version` is of the epoch of `claim`, and leaves no gap after the `confirmed`
/// version. A successor's claim could be in such a gap.
fn assert_continues_epoch(version: &Version, claim: &Version, confirmed: u64) {
    let allowed_numbers = claim.number + 1..=confirmed + 1;
    assert!(
        version.epoch == claim.epoch && allowed_numbers.contains(&version.number),
        "invariant violated: an owner writes consecutive versions of its own epoch, but that of \
         epoch {} would write version {} of epoch {} after version {confirmed}",
        claim.epoch,
        version.number,
        version.epoch
    );
}

impl Claim {
    /// Creates `version`, which follows the store's `newest` one. `None` if another node has
    /// written this number.
    pub(crate) fn make(
        client: &Arc<Client>,
        node: &Node,
        newest: Option<&Version>,
        version: Version,
    ) -> Result<Option<Arc<Self>>> {
        if let Some(newest) = newest {
            assert_begins_epoch(&version, newest);
        }
        let is_won = versions::create(client, &version)?;
        let claim = Self {
            client: Arc::clone(client),
            node: node.clone(),
            confirmed: version.number.into(),
            attempted: version.number.into(),
            version,
            tail_start: AtomicU64::default(),
            heartbeats: AtomicU64::default(),
            heartbeat_at: Mutex::default(),
            heartbeats_in_flight: AtomicU64::default(),
            has_uplinks: AtomicBool::default(),
            has_given_up: AtomicBool::default(),
        };
        Ok(is_won.then(|| Arc::new(claim)))
    }

    /// Creates the next version of this epoch.
    ///
    /// # Errors
    /// `Fenced` if another node has written this number.
    pub(crate) fn add_version(&self, version: &Version) -> Result<()> {
        assert_continues_epoch(version, &self.version, self.confirmed.load(Ordering::Acquire));
        self.attempted.fetch_max(version.number, Ordering::SeqCst);
        if !versions::create(&self.client, version)? {
            return Err(Error::fenced(&Version::key(version.number)));
        }
        self.confirmed.fetch_max(version.number, Ordering::AcqRel);
        self.tail_start.store(version.tail.last().map_or(0, |log| log.first), Ordering::Relaxed);
        Ok(())
    }

    /// The first slot of this process's log that a successor has to read.
    pub(crate) fn tail_start(&self) -> u64 {
        self.tail_start.load(Ordering::Relaxed)
    }

    /// Checks that no other node had claimed the store when this call began. Versions are never
    /// deleted, so a missing version has never existed.
    ///
    /// Two requests in a row would outlast the lease on a slow store. So this reads the version
    /// after the one that is being created, whose own response usually arrives meanwhile.
    ///
    /// # Errors
    /// `Fenced` if there is a later claim.
    pub(crate) fn confirm(&self) -> Result<()> {
        let last = self.attempted.load(Ordering::SeqCst);
        // If this process has created that version, it did so after this call began.
        self.check_missing_or_own(last + 1)?;
        if self.confirmed.load(Ordering::Acquire) < last {
            self.check_missing_or_own(last)?;
        }
        Ok(())
    }

    fn check_missing_or_own(&self, number: u64) -> Result<()> {
        let decode = |bytes: Bytes| Version::decode(number, &bytes);
        let version = self.client.get_for_lease(&Version::key(number), decode);
        // The claim of a newer program may have a format that this one cannot decode.
        match versions::unless_unreadable(version)? {
            Some(None) => Ok(()),
            Some(Some(version)) if version.owner == self.version.owner => {
                self.confirmed.fetch_max(number, Ordering::AcqRel);
                Ok(())
            }
            _ => Err(Error::fenced(&Version::key(number))),
        }
    }

    pub(crate) fn set_has_uplinks(&self, has_uplinks: bool) {
        self.has_uplinks.store(has_uplinks, Ordering::Relaxed);
    }

    pub(crate) fn heartbeat_interval(&self) -> Duration {
        self.client.settings().owner_heartbeat_interval(self.has_uplinks.load(Ordering::Relaxed))
    }

    /// Makes all further heartbeats say that this node has stopped. Returns when no earlier one can
    /// overwrite them.
    pub(crate) fn give_up(&self) {
        self.has_given_up.store(true, Ordering::SeqCst);
        while self.heartbeats_in_flight.load(Ordering::SeqCst) > 0 {
            self.client.clock().sleep(WRITE_CHECK_INTERVAL);
        }
    }

    /// Returns the object.
    pub(crate) fn write_heartbeat(
        &self,
        now: Now,
        of: Progress,
        has_stopped: bool,
    ) -> Result<Bytes> {
        self.heartbeats_in_flight.fetch_add(1, Ordering::SeqCst);
        let heartbeat = Heartbeat {
            count: self.heartbeats.fetch_add(1, Ordering::Relaxed),
            time: now.node,
            wall: now.wall,
            lag: of.lag,
            has_stopped: has_stopped || self.has_given_up.load(Ordering::SeqCst),
            interval_ms: millis(self.heartbeat_interval()),
            serving_ms: millis(of.serving),
            missing_objects: of.missing_objects,
        };
        let object = heartbeat.encode();
        let written = self.client.put(&Heartbeat::key(self.version.epoch), &object);
        self.heartbeats_in_flight.fetch_sub(1, Ordering::SeqCst);
        written?;
        *self.heartbeat_at.lock() = Some(self.client.now());
        Ok(object)
    }

    /// Whether the store has accepted one of the last two heartbeats.
    pub(crate) fn has_recent_heartbeat(&self) -> bool {
        let recent = self.client.settings().heartbeat_interval() * 2;
        self.heartbeat_at.lock().is_some_and(|at| self.client.now() <= at + recent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(number: u64, epoch: u64) -> Version {
        Version {
            number,
            store_id: 1,
            mode: Mode::Durable,
            epoch,
            owner: 1,
            url: String::new(),
            body: None,
            tail: Vec::new(),
            crashes: 0,
            history: None,
            data_features: manifest::Features::NONE,
            origin: None,
            has_segment_lists: false,
        }
    }

    #[test]
    #[should_panic = "epoch 3 in version 8 would follow epoch 3 in version 7"]
    fn a_claim_does_not_repeat_an_epoch() {
        assert_begins_epoch(&version(8, 3), &version(7, 3));
    }

    #[test]
    #[should_panic = "would write version 9 of epoch 3 after version 7"]
    fn an_owner_does_not_skip_a_version() {
        assert_continues_epoch(&version(9, 3), &version(5, 3), 7);
    }
}

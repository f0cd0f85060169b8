//! What the owner of the source does in the store of the target.

use std::collections::BTreeSet;
use std::sync::{Arc, Once};
use std::time::Duration;

use headwater_core::state::Now;
use headwater_format::error::{Error, Kind, Result};
use headwater_store_client::{self as objects, ObjectStore, StoreUrl};

use super::copies::Copies;
use super::cut::{Cut, Piece};
use super::nodes::RunningNode;
use crate::client::Client;
use crate::clock::millis;
use crate::layout::{
    Audited, BLOB_PREFIX, BodyName, FILE_PREFIXES, Heartbeat, History, Lag, LogName, Member,
    Origin, Slot, TailLog, Version, WeakerAccess,
};
use crate::owner::Owner;
use crate::{parallel, versions};

/// About how many objects one step copies.
const STEP_OBJECTS: usize = 256;

/// The target counts as without an owner if its heartbeat is overdue by this time.
const HEARTBEAT_DELAY_MAX: Duration = Duration::from_secs(10);

/// Why the audit of a target does not end without an operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuditObstacle {
    /// Its owner has found that this many objects are lost.
    LostObjects(u64),
    /// No node runs, or each failover fails.
    NoOwner,
}

/// Opens another prefix of the owner's store.
pub type Connect = dyn Fn(&StoreUrl) -> objects::Result<Arc<dyn ObjectStore>> + Send + Sync;

/// The target of a split, and what this process has copied to it.
pub struct Target {
    owner: Arc<Owner>,
    url: StoreUrl,
    client: Arc<Client>,
    /// For the source. The times of copies must not change the timeouts of the owner.
    copier: Arc<Client>,
    /// For the target. It sends only deletions, so that its failures are those of deletions.
    deleter: Arc<Client>,
    copied: BTreeSet<Piece>,
    copied_objects: usize,
    /// The rest of the current round.
    pending: Vec<Piece>,
    pending_objects: usize,
    first_denial: Once,
}

impl Target {
    /// Sends no request.
    pub fn connect(owner: &Arc<Owner>, url: &str, connect: &Connect) -> Result<Self> {
        let url: StoreUrl = url.parse().map_err(|why| Error::format("", why))?;
        let store = connect(&url).map_err(|error| Error::format("", error.message))?;
        let (client, copier) = (owner.client().sibling(Some(store)), owner.client().sibling(None));
        let deleter = client.sibling(None);
        Ok(Self {
            owner: Arc::clone(owner),
            url,
            client,
            copier,
            deleter,
            copied: BTreeSet::new(),
            copied_objects: 0,
            pending: Vec::new(),
            pending_objects: 0,
            first_denial: Once::new(),
        })
    }

    /// The newest version of the target.
    ///
    /// # Errors
    /// `Format` unless the target waits for a split of this owner's store.
    pub fn reservation(&self) -> Result<Version> {
        let newest = versions::newest_remaining(&self.client)?;
        let problem = match (&newest, newest.as_ref().and_then(Version::awaited_source)) {
            (Some(newest), Some(source)) if source.store_id == self.owner.store_id() => {
                return Ok(newest.clone());
            }
            (_, Some(source)) => format!("is reserved for a split of {}", source.url),
            (Some(_), None) => {
                "has data already, as after the start of a node without --split-from: use an empty \
                 prefix"
                    .to_owned()
            }
            (None, None) => "has no node that was started with --split-from".to_owned(),
        };
        Err(Error::format("", format!("{} {problem}", self.url)))
    }

    /// Like [`Self::reservation`], and also fails unless a node of the target runs, and the nodes
    /// of both clusters have this version. Only then can their settings be compared.
    pub fn reservation_with_node(&self) -> Result<Version> {
        let reservation = self.reservation()?;
        let mut members = self.client.running_members()?;
        if members.is_empty() {
            return Err(Error::format("", format!("no node of {} is running", self.url)));
        }
        members.extend(self.owner.client().running_members()?);
        let own = Member::OWN_VERSION;
        if let Some((_, Member { url, version, .. })) =
            members.iter().find(|(_, member)| member.version != own)
        {
            let detail = format!(
                "the node at {url} runs version {version}, and the owner {own}: a split needs the \
                 same version on all nodes"
            );
            return Err(Error::format("", detail));
        }
        Ok(reservation)
    }

    /// The nodes of the target.
    pub fn running_nodes(&self) -> Result<Vec<RunningNode>> {
        self.client.running_nodes()
    }

    /// Records whether the operator allows [`WeakerAccess`], so that a successor knows it.
    pub fn allow_weaker_access(&self, allows: bool) -> Result<()> {
        match (self.allows_weaker_access()?, allows) {
            (false, true) => self.client.put(WeakerAccess::KEY, &WeakerAccess::encode()),
            (true, false) => self.client.delete(WeakerAccess::KEY),
            _ => Ok(()),
        }
    }

    /// What [`Self::allow_weaker_access`] has recorded.
    pub fn allows_weaker_access(&self) -> Result<bool> {
        Ok(self.client.get(WeakerAccess::KEY, Ok)? == Some(WeakerAccess::encode()))
    }

    /// Begins a round with the objects of `cut` that the target lacks. Returns their number.
    pub fn begin_round(&mut self, cut: &Cut) -> usize {
        self.pending = cut.pieces_without(&self.copied).collect();
        self.pending_objects = self.pending.iter().copied().map(Piece::count).sum();
        self.pending_objects
    }

    /// How many objects are copied, and how many the round has left.
    pub fn progress(&self) -> [u64; 2] {
        [self.copied_objects as u64, self.pending_objects as u64]
    }

    /// Copies some objects of the round. Returns false if it has ended.
    ///
    /// # Errors
    /// `Corrupt` if the source lacks an object. That ends the round: a later one may not need it.
    pub fn copy_some(&mut self) -> Result<bool> {
        if self.pending.is_empty() {
            return Ok(false);
        }
        // A former owner must not bring back what the target has deleted.
        self.owner.claim.confirm()?;
        let mut first = self.pending.len();
        let mut objects = 0;
        while first > 0 && objects < STEP_OBJECTS {
            first -= 1;
            objects += self.pending[first].count();
        }
        let copied = self.copy_pending(first, &self.copier, &self.client);
        if copied.as_ref().is_err_and(|error| error.kind == Kind::Corrupt) {
            self.pending.clear();
            self.pending_objects = 0;
        }
        copied?;
        self.note_copied(first);
        Ok(true)
    }

    /// Copies the rest of `cut`, which has the fence, and returns the ready version after
    /// `reservation`. It fails if that takes longer than `time`.
    pub fn prepare(
        &mut self,
        reservation: &Version,
        cut: &Cut,
        now: Now,
        time: Duration,
    ) -> Result<Version> {
        let (copier, client) = (self.copier.sibling(None), self.client.sibling(None));
        copier.close_after(time);
        client.close_after(time);
        self.begin_round(cut);
        self.copy_pending(0, &copier, &client)?;
        self.note_copied(0);

        // All these names are of the owner's epoch, and the target begins with the next one.
        let (epoch, number) = (self.owner.epoch(), reservation.number + 1);
        let body = BodyName { epoch, version: number };
        let sealed = LogName { epoch, id: reservation.store_id };
        let objects = [
            (body.key(), cut.full.body.encode()),
            (sealed.key(0), Slot::Seal { is_clean: true }.encode()),
            (Heartbeat::key(epoch), last_heartbeat(cut, now).encode()),
        ];
        let threads = client.settings().concurrency;
        parallel::map(&objects, threads, |(key, bytes)| client.put(key, bytes))?;
        let history = History {
            state_at: now.wall,
            state_lsn: cut.last_lsn,
            published_at: now.node,
            kept_from: now.wall,
            kept_for_ms: millis(client.delete_after()),
        };
        Ok(Version {
            number,
            epoch,
            body: Some(body),
            tail: vec![cut.log, TailLog { name: sealed, first: 0, end: None }],
            history: Some(history),
            origin: reservation.origin.clone().map(|it| Origin { is_ready: true, ..it }),
            data_features: reservation.data_features.with(self.owner.data_features()),
            has_segment_lists: !cut.full.lists.is_empty(),
            ..reservation.clone()
        })
    }

    /// Creates the version from [`Self::prepare`]. Returns false if the fence was abandoned before.
    /// After an error, only [`Self::settle`] finds out which version there is.
    pub fn decide(&self, ready: &Version) -> Result<bool> {
        versions::create(&self.client, ready)
    }

    /// Abandons the fence with this version of the store `store_id`, unless the version exists.
    /// Returns whether it is ready.
    pub fn settle(&self, store_id: u128, number: u64) -> Result<bool> {
        let read = |number| {
            let key = Version::key(number);
            let version = self.client.require(&key, None, |it| Version::decode(number, &it))?;
            let other = || Error::format(&key, format!("{} has other data", self.url));
            Some(version).filter(|it| it.store_id == store_id).ok_or_else(other)
        };
        let abandoned = Version { number, ..read(0)? };
        versions::create(&self.client, &abandoned)?;
        Ok(read(number)?.awaited_source().is_none())
    }

    /// Whether the target with this id has reported a complete audit.
    pub fn is_audited(&self, store_id: u128) -> Result<bool> {
        Ok(self.client.get(Audited::KEY, Ok)? == Some(Audited { store_id }.encode()))
    }

    /// What the heartbeat of the target says. An owner also writes it during a long failover.
    pub fn audit_obstacle(&self) -> Result<Option<AuditObstacle>> {
        let Some(newest) = versions::newest_remaining(&self.client)? else {
            return Ok(Some(AuditObstacle::NoOwner));
        };
        let Some(heartbeat) = versions::heartbeat(&self.client, newest.epoch)? else {
            return Ok(Some(AuditObstacle::NoOwner));
        };
        if heartbeat.missing_objects > 0 {
            return Ok(Some(AuditObstacle::LostObjects(heartbeat.missing_objects)));
        }
        let age_ms = self.client.clock().wall_time().0.saturating_sub(heartbeat.wall.0);
        let is_silent = age_ms > heartbeat.interval_ms + millis(HEARTBEAT_DELAY_MAX);
        let fails_to_start = newest.crashes > 0 && heartbeat.serving_ms == 0;
        Ok((is_silent || fails_to_start).then_some(AuditObstacle::NoOwner))
    }

    /// Deletes some copies of a cancelled split, but no version. Returns false if none is left.
    pub fn delete_some(&self) -> Result<bool> {
        let others = [BLOB_PREFIX, LogName::PREFIX, BodyName::PREFIX, Heartbeat::PREFIX];
        for prefix in FILE_PREFIXES.into_iter().chain(others) {
            let keys: Vec<_> = self.client.list(prefix, "")?.into_iter().map(|it| it.key).collect();
            if !keys.is_empty() {
                // A later split of a successor uses the same names.
                self.reservation()?;
                self.owner.claim.confirm()?;
                let threads = self.deleter.settings().concurrency;
                parallel::map(&keys, threads, |key| self.deleter.delete_copy(key))?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a request of [`Self::delete_some`] has failed, so that it may take effect later.
    pub fn has_failed_deletion(&self) -> bool {
        self.deleter.failures() > 0
    }

    /// Records that the pending pieces from `first` on are copied.
    fn note_copied(&mut self, first: usize) {
        for piece in self.pending.drain(first..) {
            self.pending_objects -= piece.count();
            self.copied_objects += piece.count();
            self.copied.insert(piece);
        }
    }

    fn copy_pending(&self, first: usize, source: &Client, target: &Client) -> Result<()> {
        let Self { owner, url: target_url, first_denial, .. } = self;
        Copies { owner, source, target, target_url, first_denial }.run(&self.pending[first..])
    }
}

/// From this heartbeat, the first owner of the target gets the node time and the end of the log.
fn last_heartbeat(cut: &Cut, now: Now) -> Heartbeat {
    Heartbeat {
        count: 0,
        time: now.node,
        wall: now.wall,
        lag: Lag { stored: cut.last_lsn, ..Lag::default() },
        has_stopped: true,
        interval_ms: 0,
        serving_ms: 0,
        missing_objects: 0,
    }
}

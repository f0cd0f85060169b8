//! What a node with `--durable-in` knows about the owner of the store. The election writes it, and
//! the requests to a standby read it.
//!
//! ```text
//! starting ─► standby ─► taking over ─► owner
//!     └──────────────────────▲
//! ```

mod occupancy;
mod successors;

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use headwater_core::ids::{NodeTime, WallTime};
use headwater_core::state::Now;
use headwater_engine::clock::{Clock as _, SystemClock};
use headwater_engine::{Engine, Preparedness, Quotas, Remote};
use headwater_os::{platform, random};
use headwater_replication::failover::Contact;
use headwater_replication::layout::Heartbeat;
use headwater_replication::{Client, Settings};
use headwater_uplink::trust::Identity;
use headwater_uplink::{AccessCopy, ReadCounts};
use parking_lot::{Condvar, Mutex};
use tokio::sync::{Notify, SetOnce, watch};

pub(crate) use self::occupancy::{Occupancy, REPORT_LIFETIME, RoomElsewhere};
pub(crate) use self::successors::Successor;
use self::successors::Successors;
use crate::common::certificates::node_key::NodeKey;
use crate::config::Config;
use crate::config::node_url::NodeUrl;

/// How long a new standby delays its readiness for its first uplink.
const FIRST_UPLINK_WAIT: Duration = Duration::from_secs(5);

/// This node's view of its cluster.
pub(crate) struct Cluster {
    /// The URL of this node.
    pub(crate) url: NodeUrl,
    pub(crate) commit: &'static str,
    quotas: Quotas,
    /// Set when the store has passed its probe.
    pub(crate) client: OnceLock<Arc<Client>>,
    /// Set when this node has first tried to reach an owner.
    pub(crate) first_check: SetOnce<()>,
    /// Set when the first uplink is open, has failed, or is not needed.
    first_uplink: SetOnce<()>,
    /// Whether this node has answered a readiness check with 200 as a standby.
    pub(crate) was_ready: AtomicBool,
    /// What this process shows to other nodes: as the owner, and as a standby.
    pub(crate) key: NodeKey,
    pub(crate) identity: Arc<Identity>,
    /// Set when this node's object in the store was first written.
    pub(crate) registered: SetOnce<()>,
    /// Set when the first attempt to write it has ended.
    pub(crate) has_tried_to_register: SetOnce<()>,
    /// Held while a worker opens its uplink, so that only the first one gets all keys.
    pub(crate) joining: tokio::sync::Mutex<()>,
    /// Held too once that worker has reached the owner. The others wait longer for this one.
    pub(crate) welcoming: tokio::sync::Mutex<()>,
    /// Held by the worker that sends the next report of read bytes.
    pub(crate) reporting: tokio::sync::Mutex<()>,
    /// The owner's keys and buckets, while this node is a standby.
    pub(crate) access: AccessCopy,
    /// The bytes that this node has sent to readers as a standby, and has not reported.
    pub(crate) reads: ReadCounts,
    /// The standbys that this node may name when it stops as the owner.
    pub(crate) successors: Successors,
    /// Whether this node has the state in memory, while it is a standby.
    pub(crate) preparedness: watch::Sender<Preparedness>,
    role: watch::Sender<Role>,
    /// Set when this node first stands by for its own store.
    store_id: OnceLock<u128>,
    /// `None` until this node may write its object: before the first claim, the store stays empty.
    listing: watch::Sender<Option<Listing>>,
    contact: Mutex<Contact>,
    /// Wakes the election when it has to poll sooner.
    contact_changed: Condvar,
    /// Notified at each poll that finds this standby cut off.
    pub(crate) cut_off: Notify,
    /// The last epoch whose owner has stopped or was replaced, and when its drain time ends.
    drain: Mutex<(u64, Duration)>,
    drain_timeout: Duration,
    reaches_store: AtomicBool,
    engine: SetOnce<Arc<Engine>>,
    clock: SystemClock,
    started_at: WallTime,
}

/// An epoch of a store. It has one owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) store: u128,
    pub(crate) epoch: u64,
    /// The id of the owner's process.
    pub(crate) owner: u128,
    /// Whether the store is that of `--split-from`, and not this node's own.
    pub(crate) is_of_source: bool,
}

impl Claim {
    /// Stands for a standby of another cluster, as the peer of a connection. No owner has epoch 0.
    pub(crate) fn of_standby(store: u128, node_id: u128) -> Self {
        Self { store, epoch: 0, owner: node_id, is_of_source: false }
    }

    pub(crate) fn is_of_standby(self) -> bool {
        self.epoch == 0
    }
}

/// What this node needs to keep its object in the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Listing {
    /// See [`headwater_replication::layout::Member::epoch`].
    pub(crate) epoch: u64,
    /// Whether the newest claim is that of another process with this node's URL.
    pub(crate) is_url_claimed: bool,
}

/// The role of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Role {
    /// It has not read the store yet.
    Starting,
    /// Another node has made `claim`. `owner` is `None` if there is no valid URL.
    Standby { claim: Claim, owner: Option<NodeUrl> },
    /// It has claimed `epoch`, and restores the state.
    TakingOver { epoch: u64 },
    /// It serves. This is final.
    Owner,
}

impl Role {
    /// The claim of the source, while this node waits for a split.
    pub(crate) fn source_claim(&self) -> Option<Claim> {
        let Self::Standby { claim, .. } = self else { return None };
        claim.is_of_source.then_some(*claim)
    }

    /// The newest epoch that a node knows before it serves.
    pub(crate) fn epoch(&self) -> Option<u64> {
        match self {
            Self::Standby { claim, .. } => Some(claim.epoch),
            Self::TakingOver { epoch } => Some(*epoch),
            Self::Starting | Self::Owner => None,
        }
    }
}

/// The time for the rules of [`headwater_replication::failover`].
pub(crate) fn now() -> Duration {
    platform::current().boot_clock()
}

impl Cluster {
    pub(crate) fn new(url: NodeUrl, config: &Config) -> io::Result<Arc<Self>> {
        let policy = config.store.peer_policy();
        let (role, reaches_store) = (watch::Sender::new(Role::Starting), AtomicBool::new(true));
        let (client, first_check, was_ready, engine) = Default::default();
        let (listing, contact, contact_changed, cut_off) = Default::default();
        let (registered, has_tried_to_register, joining, reporting, access) = Default::default();
        let (clock, key) = (SystemClock::new(), NodeKey::generate()?);
        Ok(Arc::new(Self {
            url,
            commit: config.commit,
            quotas: config.limits.quotas,
            started_at: clock.wall(),
            clock,
            reads: ReadCounts::default(),
            successors: Successors::default(),
            preparedness: watch::Sender::default(),
            drain: Mutex::default(),
            drain_timeout: config.drain_timeout,
            identity: Arc::new(Identity::new(policy, random::bytes(), &key.certificate)),
            key,
            registered,
            has_tried_to_register,
            joining,
            welcoming: tokio::sync::Mutex::default(),
            reporting,
            access,
            client,
            first_check,
            first_uplink: SetOnce::new(),
            was_ready,
            role,
            store_id: OnceLock::new(),
            listing,
            contact,
            contact_changed,
            cut_off,
            reaches_store,
            engine,
        }))
    }

    /// See [`Quotas::buckets_with_shares`]. It counts the buckets of a standby's copy.
    pub(crate) fn buckets_with_shares(&self) -> usize {
        self.quotas.buckets_with_shares(self.access.bucket_count())
    }

    /// The id of this node's object in the store. A restart replaces the object of the last run.
    pub(crate) fn member_id(&self) -> u128 {
        Self::member_id_at(&self.url)
    }

    /// The id of the object of the node with this URL.
    pub(crate) fn member_id_at(url: &NodeUrl) -> u128 {
        let hash = blake3::hash(url.to_string().as_bytes());
        hash.as_bytes().first_chunk().copied().map_or(0, u128::from_be_bytes)
    }

    pub(crate) fn role(&self) -> Role {
        self.role.borrow().clone()
    }

    /// The id of this node's store, once it is known.
    pub(crate) fn store_id(&self) -> Option<u128> {
        match self.engine().and_then(|engine| engine.remote()) {
            Some(Remote::Owner(owner)) => Some(owner.store_id()),
            _ => self.store_id.get().copied(),
        }
    }

    /// Returns whether the role has changed.
    pub(crate) fn set_role(&self, new: &Role) -> bool {
        if let Role::Standby { claim, .. } = new
            && !claim.is_of_source
            && claim.epoch > 0
        {
            self.store_id.get_or_init(|| claim.store);
        }
        self.role.send_if_modified(|role| std::mem::replace(role, new.clone()) != *new)
    }

    /// Resolves when the role meets `condition`.
    pub(crate) async fn wait_for(&self, condition: impl FnMut(&Role) -> bool) {
        let _self_has_the_sender = self.role.subscribe().wait_for(condition).await.is_ok();
    }

    /// Resolves when the owner of `claim` must not be waited for any longer. The source of a split
    /// gets `grace` for its last responses after the split, since it goes on serving.
    pub(crate) async fn wait_for_successor(&self, claim: Claim, grace: Duration) {
        if !claim.is_of_source {
            return self.wait_for(|role| role.epoch().is_none_or(|it| it > claim.epoch)).await;
        }
        self.wait_for(|role| role.source_claim() != Some(claim)).await;
        if self.role().source_claim().is_none() {
            tokio::time::sleep(grace).await;
        }
    }

    /// Whether the store has answered the last call of the election.
    pub(crate) fn reaches_store(&self) -> bool {
        self.reaches_store.load(Ordering::Relaxed)
    }

    pub(crate) fn set_reaches_store(&self, reaches: bool) {
        self.reaches_store.store(reaches, Ordering::Relaxed);
    }

    /// Lets this node write its object to the store.
    pub(crate) fn set_listing(&self, listing: Listing) {
        self.listing.send_replace(Some(listing));
    }

    /// Waits for the first [`Self::set_listing`].
    pub(crate) async fn listing(&self) -> Listing {
        let mut listings = self.listing.subscribe();
        listings.wait_for(Option::is_some).await.ok().and_then(|it| *it).unwrap_or_default()
    }

    /// What this node knows from its connections to the owner. Its times are those of [`now`].
    pub(crate) fn contact(&self) -> Contact {
        *self.contact.lock()
    }

    /// Records an event of a connection to the owner. `event` gets the time.
    pub(crate) fn note(&self, event: impl FnOnce(&mut Contact, Duration)) {
        event(&mut self.contact.lock(), now());
        self.contact_changed.notify_one();
    }

    /// Records that the owner of `epoch` stops, and the member that it names as its successor.
    pub(crate) fn note_bye(&self, epoch: u64, successor: Option<u128>) {
        self.note_drain(epoch);
        let is_named = successor.map(|member| member == self.member_id());
        self.note(|contact, now| {
            if is_named == Some(true) && !contact.has_bye(epoch) {
                tracing::info!(epoch, "the owner stops, and names this node as its successor");
            }
            contact.note_bye(now, epoch, is_named == Some(false));
        });
    }

    /// Records that the owner of `epoch` answers no further calls, but ends its responses.
    pub(crate) fn note_drain(&self, epoch: u64) {
        let mut drain = self.drain.lock();
        if epoch > drain.0 {
            *drain = (epoch, now().saturating_add(self.drain_timeout));
        }
    }

    /// Whether the drain time of the owner of `epoch` is running.
    pub(crate) fn is_draining(&self, epoch: u64) -> bool {
        let (draining, until) = *self.drain.lock();
        draining == epoch && now() < until
    }

    /// Records the newest epoch in the store, and its heartbeat.
    pub(crate) fn note_poll(&self, epoch: u64, heartbeat: Option<Heartbeat>) {
        let mut contact = self.contact.lock();
        let was_cut_off = contact.is_cut_off();
        contact.note_poll(now(), epoch, heartbeat);
        if !contact.is_cut_off() {
            return;
        }
        if !was_cut_off {
            tracing::warn!(epoch, "the owner serves, but does not respond to this standby");
        }
        self.cut_off.notify_waiters();
    }

    /// Blocks until the next read of the store is due.
    pub(crate) fn wait_for_poll(&self, settings: &Settings, heeds_pings: bool) {
        let (began, mut contact) = (now(), self.contact.lock());
        let due = |contact: &Contact| began + contact.poll_interval(now(), settings, heeds_pings);
        while let Some(rest) = due(&contact).checked_sub(now()) {
            self.contact_changed.wait_for(&mut contact, rest);
        }
    }

    /// Records a frame from the owner of `epoch`. That makes no poll due, so it wakes nobody.
    pub(crate) fn note_frame(&self, epoch: u64) {
        self.contact.lock().note_frame(epoch);
    }

    pub(crate) fn note_owner_reached(&self) {
        self.contact.lock().note_answer(now());
        self.note_checked();
    }

    /// Records an attempt to reach an owner.
    pub(crate) fn note_checked(&self) {
        let _not_the_first = self.first_check.set(()).is_err();
    }

    /// Records that an uplink is open, has failed, or is not needed.
    pub(crate) fn note_uplink_settled(&self) {
        let _not_the_first = self.first_uplink.set(()).is_err();
    }

    /// Waits until the owner knows this standby, if it can. A deploy stops the owner as soon as the
    /// standby is ready, and the owner waits only for the load of a standby that it knows.
    pub(crate) async fn wait_for_first_uplink(&self) {
        drop(tokio::time::timeout(FIRST_UPLINK_WAIT, self.first_uplink.wait()).await);
    }

    /// The engine, once this node is the owner.
    pub(crate) fn engine(&self) -> Option<&Arc<Engine>> {
        self.engine.get()
    }

    /// Resolves when this node is the owner.
    pub(crate) async fn promoted(&self) -> &Arc<Engine> {
        self.engine.wait().await
    }

    /// The time since the start of this process.
    pub(crate) fn uptime(&self) -> Duration {
        Duration::from_millis(self.clock.monotonic_ms())
    }

    /// The time of this machine. Its node time is not that of the owner.
    pub(crate) fn own_time(&self) -> Now {
        let node = NodeTime(self.started_at.0).plus(self.clock.monotonic_ms());
        Now::new(node, self.clock.wall())
    }

    /// Makes this node the owner.
    pub(crate) fn promote(&self, engine: &Arc<Engine>) {
        let _not_the_first = self.engine.set(Arc::clone(engine)).is_err();
        self.set_role(&Role::Owner);
    }
}

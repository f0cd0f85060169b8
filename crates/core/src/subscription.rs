//! Subscriptions (`protocol.md` §25): their commands, and the effect of their entries.
//!
//! ```text
//!        pending            claim (pull-wake only)
//! idle ──────────► woken ──────────► claimed
//!   ▲                │                  │
//!   └────────────────┴──────────────────┘ done, release, or a deadline passes
//! ```
//! What is pending is not stored: it follows from tails and cursors, so a crash loses no wake.
//! A pool has one such wake for each stream, which begins with its claim (`pool.rs`).

mod alarm;
mod keys;
mod links;
mod pool;
mod position;
mod progress;
mod retry;
mod turn;
mod turn_failure;
mod update;
mod wake;
mod worker;

use std::collections::BTreeSet;
use std::sync::Arc;

pub use self::alarm::{ALARM_MS_MAX, Alarm};
pub(crate) use self::keys::add as add_webhook_key;
pub use self::links::{Link, LinkPage, LinkStart, LinkType, PageSize};
pub use self::pool::{LEASES_MAX, Offer, PoolClaim, is_failing};
pub use self::position::{AlarmChange, Position, SeekCursor};
pub use self::progress::{Backlog, Due, SHARED_PERIOD_MS};
pub use self::retry::{Failure, Retry};
pub use self::turn::{EXPIRY_ERROR, EndedTurn, LeaseEnd};
pub use self::turn_failure::TurnFailure;
pub use self::update::Update;
pub use self::wake::{Attempt, WebhookResult};
pub use self::worker::{Ack, Fence};
use crate::decision::{Decision, Logged, Receipt, Undecided};
use crate::entry::{Effects, Entry, SubscriptionChange as Change};
use crate::ids::{Offset, StreamId, StreamName, SubscriptionName};
use crate::limits::{EffectiveLimit, Limit};
use crate::refusal::{Refusal, SubscriptionRefusal};
use crate::state::{Bucket, Now, State, View};
use crate::values::{Definition, Stall, Subscription, Tail};

/// A command on one subscription.
#[derive(Debug, Clone)]
pub struct SubscriptionCommand {
    /// The subscription.
    pub name: SubscriptionName,
    /// What to do.
    pub verb: Verb,
    /// Random bits, for the id of a new wake and the jitter of a retry.
    pub random: u64,
    /// How many subscriptions the bucket has, and the default of its limit.
    pub subscriptions: Quota,
    /// How many links they have.
    pub links: Quota,
}

/// The use of something that is limited for each bucket.
#[derive(Debug, Clone, Copy)]
pub struct Quota {
    /// The current number.
    pub used: usize,
    /// The maximum.
    pub limit: usize,
}

/// The operations on a subscription. Tails in them are evidence from the shards of the streams.
#[derive(Debug, Clone)]
pub enum Verb {
    /// `PUT`, with the first cursors of the linked streams that exist.
    Create(Arc<Definition>, Vec<(StreamId, Offset)>),
    /// `PATCH`.
    Update(Update),
    /// `POST …/seek`.
    Seek(Vec<Position>),
    /// `DELETE`.
    Delete,
    /// `POST …/streams`, with the tails of those streams that exist.
    Link(Vec<StreamName>, Vec<Tail>),
    /// `DELETE …/streams/{path}`.
    Unlink(StreamName),
    /// Removes the cursor and the alarm of a stream that has ended.
    RemoveCursor(StreamId),
    /// Begins a wake, or tries again to append its event.
    Wake(Attempt),
    /// Records the result of a webhook request, or why it has failed.
    Delivered(Fence, Result<WebhookResult, Failure>),
    /// Records a failed webhook request whose retry is scheduled already.
    RecordRetry(Retry),
    /// Begins the wake of a webhook ahead of its retry, with the streams to announce.
    Prepare(Vec<Tail>),
    /// Ends the delay of a webhook whose receiver is back.
    RetryEarly,
    /// Ends a wake that was not delivered and whose streams can no longer be read as announced.
    Cancel,
    /// See [`Due::EndUnclaimed`].
    EndUnclaimed(Stall),
    /// See [`Due::Reset`].
    Reset,
    /// Ends a wake whose lease is over.
    ExpireLease {
        /// Whether a webhook request of this wake still waits for its response.
        is_unanswered: bool,
    },
    /// Between two leases, stores the streams that the last one has left unacknowledged.
    KeepUnacknowledged(Vec<Tail>),
    /// `POST …/claim` by a worker, with the pending streams.
    Claim(String, Vec<Tail>),
    /// `POST …/callback` and `POST …/ack`, with the streams whose acks do not prevent a stall.
    Ack(Ack<Position>, BTreeSet<StreamId>),
    /// `POST …/release`.
    Release(Fence),
    /// `POST …/claim` on a pool.
    BeginLeases(Offer),
    /// `POST …/ack` and `POST …/release` on a pool. A release is `done` without offsets. The leases
    /// of an ack's claim begin after the acks, in the same group of entries.
    AckLeases(Vec<Ack<Position>>, Option<Offer>),
    /// Ends the leases of a pool with these generations, at their deadline or after a restore.
    EndLeases(Vec<u64>),
}

impl SubscriptionCommand {
    pub(crate) fn decide(&self, view: &View<'_>, now: Now) -> Result<Decision, Undecided> {
        let bucket = view.shard(self.name.bucket().shard())?.bucket(self.name.bucket())?;
        let Some(subscription) = bucket.subscriptions.get(self.name.id()) else {
            return match &self.verb {
                Verb::Create(definition, tails) => Ok(self.create(bucket, definition, tails)?),
                Verb::Delete => Ok(Decision::Repeat(Receipt::Done)),
                _ => Err(SubscriptionRefusal::NotFound.into()),
            };
        };
        let mut event = Vec::new();
        let changes = match &self.verb {
            Verb::Create(asked, _) if asked.config == subscription.definition.config => Vec::new(),
            Verb::Create(..) => return Err(SubscriptionRefusal::Differs.into()),
            Verb::Delete => vec![Change::Deleted],
            Verb::Update(update) => subscription.update(update, now)?,
            Verb::Seek(positions) => subscription.seek(positions, self.links)?,
            Verb::Link(names, tails) => subscription.link(names, tails, self.links)?,
            Verb::Unlink(name) => subscription.unlink(name, view.shard(name.shard())?.find(name)),
            Verb::RemoveCursor(stream) => vec![Change::CursorRemoved(*stream)],
            Verb::Wake(attempt) => subscription.wake(self, attempt, view, now, &mut event)?,
            Verb::Delivered(fence, result) => {
                subscription.delivered(fence, result, self.random, now.node)?
            }
            Verb::RecordRetry(retry) => {
                vec![subscription.progressed(|progress| progress.record(retry))]
            }
            Verb::Prepare(pending) => subscription.prepare(pending, self.random, now.node),
            Verb::RetryEarly => vec![subscription.move_retry(now.node)],
            Verb::Cancel => vec![subscription.progressed(|progress| progress.wake = None)],
            Verb::EndUnclaimed(stall) => vec![subscription.end_wake(*stall, self.random, now.node)],
            Verb::Reset => vec![subscription.reset()],
            Verb::ExpireLease { is_unanswered } => {
                subscription.expire_lease(*is_unanswered, self.random, now.node)
            }
            Verb::KeepUnacknowledged(tails) => subscription.keep_unacknowledged(tails),
            Verb::Claim(worker, pending) => {
                subscription.claim(worker, pending, self.random, now)?
            }
            Verb::Ack(ack, incidental) => {
                subscription.ack(ack, incidental, self.links, self.random, now.node)?
            }
            Verb::Release(fence) => subscription.release(fence, self.random, now.node)?,
            Verb::BeginLeases(offer) => subscription.ack_and_lease(&[], Some(offer), now)?,
            Verb::AckLeases(acks, offer) => {
                subscription.ack_and_lease(acks, offer.as_ref(), now)?
            }
            Verb::EndLeases(generations) => vec![subscription.end_leases(generations)],
        };
        Ok(self.write(changes, event))
    }

    fn create(
        &self,
        bucket: &Bucket,
        definition: &Arc<Definition>,
        tails: &[(StreamId, Offset)],
    ) -> Result<Decision, SubscriptionRefusal> {
        let Quota { used, limit: default } = self.subscriptions;
        let own = bucket.limits().get(Limit::Subscriptions);
        let limit = EffectiveLimit::of(own, Some(default as u64));
        if let Some(limit) = limit.filter(|limit| used as u64 >= limit.value) {
            return Err(SubscriptionRefusal::Limit(limit));
        }
        self.links.check_links(tails.len().max(definition.config.streams.len()))?;
        let created = Change::Created(Arc::clone(definition));
        Ok(self.write(vec![created, Change::CursorsSet(tails.to_vec())], Vec::new()))
    }

    /// Adds the changes of the subscription to the other entries of the command.
    fn write(&self, changes: Vec<Change>, mut group: Vec<Logged>) -> Decision {
        let changes = changes.into_iter().filter(|change| !change.is_empty());
        let entry = |change| Entry::Subscription(self.name.clone(), Box::new(change));
        group.extend(changes.map(entry).map(Logged::from));
        if group.is_empty() {
            return Decision::Repeat(Receipt::Done);
        }
        Decision::Write(group, Receipt::Done)
    }
}

impl Bucket {
    /// The ids of the subscriptions in order, from `start` (inclusive) on.
    pub fn subscription_ids_from(&self, start: &str) -> impl Iterator<Item = &str> {
        self.subscriptions.range(start.to_owned()..).map(|(id, _)| id.as_str())
    }
}

impl State {
    /// The subscription with this name. It is in the shard of its bucket.
    pub fn subscription(&self, name: &SubscriptionName) -> Result<&Subscription, Refusal> {
        let found = self.bucket(name.bucket())?.subscriptions.get(name.id());
        found.ok_or(SubscriptionRefusal::NotFound.into())
    }

    /// The names of all subscriptions of this shard.
    pub fn subscription_names(&self) -> impl Iterator<Item = SubscriptionName> {
        self.buckets.iter().flat_map(|(bucket_id, bucket)| {
            let ids = bucket.subscriptions.keys();
            ids.filter_map(|id| SubscriptionName::new(bucket_id.clone(), id).ok())
        })
    }

    /// Whether a subscription of this shard is a pool.
    pub fn has_pool(&self) -> bool {
        self.subscriptions().any(|subscription| subscription.definition.config.is_pool())
    }

    /// Whether a pool of this shard has an alarm.
    pub fn has_alarm(&self) -> bool {
        self.subscriptions().any(|subscription| !subscription.alarms.is_empty())
    }

    fn subscriptions(&self) -> impl Iterator<Item = &Subscription> {
        self.buckets.values().flat_map(|bucket| bucket.subscriptions.values())
    }

    pub(crate) fn apply_subscription(
        &mut self,
        name: &SubscriptionName,
        change: &Change,
    ) -> Effects {
        let Some(Bucket { subscriptions, .. }) = self.buckets.get_mut(name.bucket()) else {
            return Effects::default();
        };
        match (change, subscriptions.get_mut(name.id())) {
            (Change::Created(definition), _) => {
                subscriptions.insert(name.id().into(), Subscription::new(Arc::clone(definition)));
            }
            (_, None) => {}
            (Change::Updated(definition), Some(found)) => found.definition = Arc::clone(definition),
            (Change::Deleted, _) => drop(subscriptions.remove(name.id())),
            (Change::Linked(names), Some(found)) => found.explicit.extend(names.iter().cloned()),
            (Change::Unlinked(name), Some(found)) => drop(found.explicit.remove(name)),
            (Change::CursorsSet(cursors), Some(found)) => {
                found.cursors.extend(cursors.iter().copied());
            }
            (Change::CursorRemoved(stream), Some(found)) => {
                found.cursors.remove(stream);
                found.alarms.remove(stream);
            }
            (Change::AlarmsSet(alarms), Some(found)) => found.apply_alarms_set(alarms),
            (Change::Announced(tails), Some(found)) => found.announced.clone_from(tails),
            (Change::LeasesBegun(leases), Some(found)) => found.apply_leases_begun(leases),
            (Change::LeasesEnded(generations), Some(found)) => {
                for generation in generations {
                    found.leases.remove(*generation);
                }
            }
            (Change::Progressed(progress), Some(found)) => {
                found.progress = progress.clone();
                if progress.wake.is_none() {
                    found.announced = Vec::new();
                }
            }
        }
        Effects::default()
    }
}

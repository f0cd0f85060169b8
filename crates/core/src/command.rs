//! Commands: the requests to the core. [`Command::decide`] checks a command against the shards that
//! it names, without changing them. [`State::apply`] then applies the resulting entries.

mod fence;
mod typed;

pub use self::typed::{AsCommand, FromReceipt, MultiReceipt, TypedCommand};
use crate::access::{Key, KeyId};
pub use crate::decision::{
    AppendReceipt, Body, BodySize, CreateReceipt, Data, Decision, Evidence, Logged, PublishReceipt,
    Receipt, StoredBlob, Target, Undecided,
};
use crate::entry::Entry;
use crate::ids::{BucketId, Lsn, ShardNo, StreamId, StreamName};
use crate::keys;
use crate::limits::LimitChanges;
use crate::refusal::Refusal;
use crate::retention_rule::RetentionRule;
use crate::split::{self, SplitStep};
pub use crate::state::View;
use crate::state::{ClockStep, Now, State, step_clock};
use crate::stream::append::Append;
use crate::stream::attributes::{MergeAttributes, SetAttributes};
use crate::stream::condition::Conditions;
use crate::stream::create::Create;
use crate::stream::idle_producers::{self, Forgettable};
use crate::stream::redact::Redact;
use crate::stream::retention::Retain;
use crate::stream::rule::{self, ApplyRule};
use crate::stream::snapshot::Publish;
use crate::subscription::{SubscriptionCommand, Verb, add_webhook_key};
use crate::values::{LeaseName, Secret};

/// All operations that can change a shard.
#[derive(Debug, Clone)]
pub enum Command {
    /// `PUT /{bucket}`, with the default retention rule.
    CreateBucket(BucketId, Option<RetentionRule>),
    /// `PUT /-/retention-rule/{bucket}`.
    SetDefaultRule(BucketId, RetentionRule),
    /// `PUT`, `PATCH` or `DELETE /-/limits/{bucket}`.
    SetLimits(BucketId, LimitChanges),
    /// Records that this many bytes of a bucket were sent to readers.
    CountReads(BucketId, u64),
    /// `DELETE /{bucket}`.
    DeleteBucket(BucketId),
    /// `PUT {stream}`.
    Create(Box<Create>),
    /// `POST {stream}`.
    Append(Append),
    /// `DELETE {stream}`.
    Delete(StreamName),
    /// `PUT {stream}/snapshot/…`, once the body is stored.
    Publish(Publish),
    /// `PUT {stream}/retention/…`.
    Retain(Retain),
    /// `POST {stream}/redactions`, once its ranges are checked.
    Redact(Box<Redact>),
    /// `PUT {stream}/retention-rule`.
    SetRule(StreamName, RetentionRule),
    /// Trims or deletes a stream by its retention rule.
    ApplyRule(ApplyRule),
    /// `PUT {stream}/attrs`.
    SetAttributes(SetAttributes),
    /// `PATCH {stream}/attrs`.
    MergeAttributes(MergeAttributes),
    /// Records that reads renewed a TTL window.
    Renew(StreamId),
    /// Forgets up to this many idle producers of a stream, to free memory.
    ForgetProducers(StreamId, Forgettable, usize),
    /// Ends a stream whose lifetime is over.
    Expire(StreamName),
    /// Removes a soft-deleted stream that has lost its last fork.
    Remove(StreamId),
    /// Records a step of the wall clock relative to node time.
    StepClock(ClockStep),
    /// Writes an entry that changes nothing.
    NoOp,
    /// Any of the commands on a stream, on conditions.
    If(Box<Conditional>),
    /// `POST /-/keys`.
    CreateKey {
        /// The new key.
        key: Box<Key>,
        /// The most keys of the server. Expired ones do not count.
        keys_max: usize,
    },
    /// `DELETE /-/keys/{id}`.
    RevokeKey(KeyId),
    /// Any operation on a subscription.
    Subscription(Box<SubscriptionCommand>),
    /// Creates a key that signs webhooks.
    AddWebhookKey {
        /// The new key.
        seed: Secret,
        /// Whether it replaces the current key. Otherwise it is only stored if there is none.
        rotate: bool,
    },
    /// Changes the phase of a split.
    Split(Box<SplitStep>),
    /// Ends a stream whose bucket another cluster has.
    DropStream(StreamName),
    /// Removes such a bucket after its streams, or some of its subscriptions.
    DropBucket(BucketId),
}

/// A command that changes something only if its conditions hold.
#[derive(Debug, Clone)]
pub struct Conditional {
    /// The conditions.
    pub conditions: Conditions,
    /// The command.
    pub command: Command,
}

impl Conditional {
    pub(crate) fn decide(&self, view: &View<'_>, now: Now) -> Result<Decision, Undecided> {
        let Self { conditions, command } = self;
        let stream = match command.stream() {
            Some(name) => match view.shard(name.shard())?.live(name, now) {
                Err(gone) if conditions.incarnation.is_some() => return Err(gone.into()),
                found => found.ok(),
            },
            None => None,
        };
        if let Some(stream) = stream
            && let Err(refusal) = conditions.check_incarnation(stream)
        {
            return self.decide_for_other(refusal, view, now);
        }
        let decision = command.decide(view, now);
        match &decision {
            Ok(Decision::Write(..))
            | Err(Undecided::Refuse(
                Refusal::StreamSeq { .. }
                | Refusal::RecordMismatch { .. }
                | Refusal::StreamDiffers { .. },
            )) => conditions.check(stream)?,
            // If the stream is closed at another offset, another request closed it, and this one is
            // not a repetition.
            Ok(Decision::Repeat(Receipt::Appended(receipt))) if receipt.producer.is_none() => {
                conditions.check_offset(stream)?;
            }
            Ok(Decision::Repeat(Receipt::Created(receipt))) if receipt.producer.is_none() => {
                conditions.check(stream)?;
            }
            _ => {}
        }
        decision
    }

    /// Decides a command that names another incarnation than its stream has. An earlier revision
    /// stays valid for an append that does not depend on what its writer has read, and for a
    /// producer's repetition. Their receipts have that revision.
    #[cold]
    fn decide_for_other(
        &self,
        refusal: Refusal,
        view: &View<'_>,
        now: Now,
    ) -> Result<Decision, Undecided> {
        let (Refusal::StreamRedacted, Command::Append(append), Some(named)) =
            (&refusal, &self.command, self.conditions.incarnation)
        else {
            return Err(refusal.into());
        };
        let mut decision = self.command.decide(view, now);
        let is_repetition =
            append.producer.is_some() && matches!(decision, Ok(Decision::Repeat(_)));
        if !is_repetition && (self.conditions.is_on_content() || append.record_match.is_some()) {
            return Err(refusal.into());
        }
        if let Ok(
            Decision::Write(_, Receipt::Appended(receipt))
            | Decision::Repeat(Receipt::Appended(receipt)),
        ) = &mut decision
        {
            receipt.tag.revision = named.revision;
        }
        decision
    }
}

impl Command {
    /// The same command, on conditions.
    #[must_use]
    pub fn only_if(self, conditions: Conditions) -> Self {
        if conditions.is_empty() {
            return self;
        }
        Self::If(Box::new(Conditional { conditions, command: self }))
    }

    /// The command without its conditions.
    pub fn unconditional(&self) -> &Self {
        match self {
            Self::If(conditional) => &conditional.command,
            command => command,
        }
    }

    /// The lease without which it may change nothing.
    #[inline]
    pub fn lease(&self) -> Option<&LeaseName> {
        let conditions = match self {
            Self::If(conditional) => &conditional.conditions,
            Self::Publish(publish) => &publish.conditions,
            Self::Retain(retain) => &retain.conditions,
            _ => return None,
        };
        conditions.lease.as_deref()
    }

    /// The first shard that the decision needs. [`Undecided::Widen`] names the others.
    pub fn shard(&self) -> ShardNo {
        match self {
            Self::CreateBucket(bucket, _)
            | Self::SetDefaultRule(bucket, _)
            | Self::SetLimits(bucket, _)
            | Self::CountReads(bucket, _)
            | Self::DeleteBucket(bucket)
            | Self::DropBucket(bucket) => bucket.shard(),
            Self::ApplyRule(apply) => apply.id.shard(),
            Self::Create(create) => create.name.shard(),
            Self::Append(append) => append.name.shard(),
            Self::Delete(name)
            | Self::Expire(name)
            | Self::SetRule(name, _)
            | Self::DropStream(name) => name.shard(),
            Self::Publish(publish) => publish.name.shard(),
            Self::Retain(retain) => retain.name.shard(),
            Self::Redact(redact) => redact.name.shard(),
            Self::SetAttributes(set) => set.name.shard(),
            Self::MergeAttributes(merge) => merge.name.shard(),
            Self::Renew(id) | Self::ForgetProducers(id, ..) | Self::Remove(id) => id.shard(),
            Self::StepClock(_) | Self::NoOp => ClockStep::shard(),
            Self::If(conditional) => conditional.command.shard(),
            Self::CreateKey { .. }
            | Self::RevokeKey(_)
            | Self::AddWebhookKey { .. }
            | Self::Split(_) => KeyId::shard(),
            Self::Subscription(command) => command.name.bucket().shard(),
        }
    }

    /// The stream that the command names. Commands on buckets, keys or incarnations name none.
    pub fn stream(&self) -> Option<&StreamName> {
        match self {
            Self::Create(create) => Some(&create.name),
            Self::Append(append) => Some(&append.name),
            Self::Delete(name) | Self::Expire(name) | Self::SetRule(name, _) => Some(name),
            Self::Publish(publish) => Some(&publish.name),
            Self::Retain(retain) => Some(&retain.name),
            Self::Redact(redact) => Some(&redact.name),
            Self::SetAttributes(set) => Some(&set.name),
            Self::MergeAttributes(merge) => Some(&merge.name),
            Self::If(conditional) => conditional.command.stream(),
            Self::CreateBucket(..)
            | Self::SetDefaultRule(..)
            | Self::DeleteBucket(_)
            | Self::SetLimits(..)
            | Self::CountReads(..)
            | Self::Renew(_)
            | Self::ForgetProducers(..)
            | Self::Remove(_)
            | Self::ApplyRule(_)
            | Self::StepClock(_)
            | Self::NoOp
            | Self::CreateKey { .. }
            | Self::RevokeKey(_)
            | Self::Subscription(_)
            | Self::AddWebhookKey { .. }
            | Self::Split(_)
            | Self::DropStream(_)
            | Self::DropBucket(_) => None,
        }
    }

    /// All streams that the decision may look at: the one that the command names, and the source of
    /// a fork.
    pub fn streams(&self) -> impl Iterator<Item = &StreamName> {
        let source = match self.unconditional() {
            Self::Create(create) => create.fork.as_ref().map(|fork| &fork.source),
            _ => None,
        };
        self.stream().into_iter().chain(source)
    }

    /// The newest entry that a refusal or a repetition may depend on. Its answer may be sent once
    /// the log is durable up to this entry. `view` has the shards that the decision used.
    pub fn touched(&self, view: &View<'_>) -> Lsn {
        let stream = |name: &StreamName| {
            view.shard(name.shard()).map_or(Lsn::ZERO, |state| state.touched(name))
        };
        let bucket = |id: &BucketId| {
            view.shard(id.shard()).map_or(Lsn::ZERO, |state| state.bucket_touched(id))
        };
        match self {
            Self::If(conditional) => conditional.command.touched(view),
            Self::CreateBucket(id, _)
            | Self::SetDefaultRule(id, _)
            | Self::SetLimits(id, _)
            | Self::CountReads(id, _)
            | Self::DeleteBucket(id) => bucket(id),
            Self::Create(_) => {
                let newest = self.streams().map(|name| stream(name).max(bucket(&name.bucket())));
                newest.max().unwrap_or(Lsn::ZERO)
            }
            Self::CreateKey { .. }
            | Self::RevokeKey(_)
            | Self::AddWebhookKey { .. }
            | Self::Split(_) => view.shard(KeyId::shard()).map_or(Lsn::ZERO, State::keys_touched),
            _ => self.stream().map_or(Lsn::ZERO, stream),
        }
    }

    /// Whether the command may use the disk reserve when the disk is full. Such commands remove
    /// something, close a stream, set a limit, or record a time. They store no new data.
    pub fn is_essential(&self) -> bool {
        match self {
            Self::If(conditional) => conditional.command.is_essential(),
            Self::Append(append) => append.is_close_only(),
            Self::Subscription(command) => {
                matches!(command.verb, Verb::Delete | Verb::Unlink(_) | Verb::RemoveCursor(_))
            }
            Self::DeleteBucket(_)
            | Self::Delete(_)
            | Self::Retain(_)
            | Self::Redact(_)
            | Self::SetRule(..)
            | Self::SetLimits(..)
            | Self::Renew(_)
            | Self::Expire(_)
            | Self::Remove(_)
            | Self::ApplyRule(_)
            | Self::StepClock(_)
            | Self::NoOp
            | Self::RevokeKey(_)
            | Self::DropStream(_)
            | Self::DropBucket(_) => true,
            Self::Split(step) => !matches!(**step, SplitStep::Begin(_) | SplitStep::Fence(_)),
            Self::CreateBucket(..)
            | Self::SetDefaultRule(..)
            | Self::Create(_)
            | Self::CountReads(..)
            | Self::ForgetProducers(..)
            | Self::Publish(_)
            | Self::SetAttributes(_)
            | Self::MergeAttributes(_)
            | Self::CreateKey { .. }
            | Self::AddWebhookKey { .. } => false,
        }
    }

    /// Decides without changing anything. The same view, command and time give the same decision.
    pub fn decide(&self, view: &View<'_>, now: Now) -> Result<Decision, Undecided> {
        if let Some(placement) = view.0.first().and_then(|(_, state)| state.placement()) {
            placement.admit(self, view, now)?;
        }
        match self {
            Self::CreateBucket(id, rule) => {
                crate::stream::bucket::create(view, id, rule.unwrap_or_default(), now)
            }
            Self::SetDefaultRule(bucket, rule) => rule::set_default(view, bucket, *rule),
            Self::SetLimits(bucket, changes) => crate::stream::limits::set(view, bucket, changes),
            Self::CountReads(bucket, bytes) => {
                crate::stream::usage::count_reads(view, bucket, *bytes)
            }
            Self::SetRule(name, rule) => rule::set(view, name, *rule, now),
            Self::ApplyRule(apply) => apply.decide(view),
            Self::DeleteBucket(bucket) => crate::stream::bucket::delete(view, bucket),
            Self::Create(create) => create.decide(view, now),
            Self::Append(append) => append.decide(view, now),
            Self::Delete(name) => crate::stream::delete::delete(view, name, now),
            Self::Publish(publish) => publish.decide(view, now),
            Self::Retain(retain) => retain.decide(view, now),
            Self::Redact(redact) => redact.decide(view, now),
            Self::SetAttributes(set) => set.decide(view, now),
            Self::MergeAttributes(merge) => merge.decide(view, now),
            Self::Renew(id) => crate::stream::expiry::renew(view, *id, now),
            Self::ForgetProducers(id, which, most) => {
                idle_producers::forget(view, *id, *which, *most, now)
            }
            Self::Expire(name) => crate::stream::expiry::expire(view, name, now),
            Self::Remove(id) => split::drop::remove(view, *id),
            Self::StepClock(step) => Ok(step_clock(*step)),
            Self::NoOp => Ok(Decision::Write(vec![Entry::NoOp.into()], Receipt::Done)),
            Self::If(conditional) => conditional.decide(view, now),
            Self::CreateKey { key, keys_max } => keys::create(view, key, *keys_max, now),
            Self::RevokeKey(id) => keys::revoke(view, *id),
            Self::Subscription(command) => command.decide(view, now),
            Self::AddWebhookKey { seed, rotate } => add_webhook_key(view, *seed, *rotate, now),
            Self::Split(step) => step.decide(view, now),
            Self::DropStream(name) => split::drop::stream(view, name),
            Self::DropBucket(bucket) => split::drop::bucket(view, bucket),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delete_or_an_empty_close_is_essential_and_new_data_is_not() {
        let name = StreamName::on_base("/a").unwrap();
        let append = |body, close| {
            Command::Append(Append { close, ..Append::new(name.clone(), None, body) })
        };
        let message = || Body::Message(bytes::Bytes::from_static(b"x"));
        assert!(append(Body::Empty, true).is_essential());
        assert!(
            !append(message(), true).is_essential() && !append(message(), false).is_essential()
        );
        assert!(Command::Delete(name.clone()).is_essential());
        assert!(!Command::CreateBucket(name.bucket(), None).is_essential());
    }
}

//! What a cluster may decide and write after a split has begun.

use std::sync::Arc;

use super::Command;
use crate::access::{Key, KeyId, Scope};
use crate::decision::Undecided;
use crate::entry::{Entry, Subject, SubscriptionChange};
use crate::ids::StreamId;
use crate::refusal::Refusal;
use crate::state::{Now, State, View};
use crate::values::{Placement, SplitPhase};

impl Placement {
    /// Refuses a command for a bucket or a key that this cluster does not serve.
    #[inline(never)]
    pub(super) fn admit(
        &self,
        command: &Command,
        view: &View<'_>,
        now: Now,
    ) -> Result<(), Undecided> {
        let of_stream = |id: StreamId| view.shard(id.shard()).map(|state| state.check_stream(id));
        Ok(match command.unconditional() {
            Command::CreateBucket(bucket, _)
            | Command::SetDefaultRule(bucket, _)
            | Command::SetLimits(bucket, _)
            | Command::CountReads(bucket, _)
            | Command::DeleteBucket(bucket) => self.check_bucket(bucket.as_str()),
            Command::Subscription(command) => self.check_bucket(command.name.bucket().as_str()),
            Command::Create(_)
            | Command::Append(_)
            | Command::Delete(_)
            | Command::Publish(_)
            | Command::Retain(_)
            | Command::Redact(_)
            | Command::SetRule(..)
            | Command::SetAttributes(_)
            | Command::MergeAttributes(_)
            | Command::Expire(_)
            | Command::If(_) => {
                command.streams().try_for_each(|name| self.check_bucket(name.bucket_str()))
            }
            Command::Renew(id) | Command::ForgetProducers(id, ..) => of_stream(*id)?,
            Command::ApplyRule(apply) => of_stream(apply.id)?,
            // No cluster needs a soft-deleted stream without forks, so this is part of the drop.
            Command::Remove(id) => match of_stream(*id)? {
                Err(Refusal::BucketMoved { .. }) => Ok(()),
                checked => checked,
            },
            Command::CreateKey { key, .. } => self.check_new_key(key, now),
            Command::RevokeKey(id) => self.check_revocation(view.shard(KeyId::shard())?, *id),
            Command::AddWebhookKey { rotate: true, .. } => self.check_keys(),
            Command::AddWebhookKey { rotate: false, .. }
            | Command::StepClock(_)
            | Command::NoOp
            | Command::Split(_)
            | Command::DropStream(_)
            | Command::DropBucket(_) => Ok(()),
        }?)
    }

    /// The target would lack a change of the keys that follows the fence.
    fn check_keys(&self) -> Result<(), Refusal> {
        self.fenced().map_or(Ok(()), |_| Err(Refusal::Fenced))
    }

    fn check_new_key(&self, key: &Key, now: Now) -> Result<(), Refusal> {
        self.check_keys()?;
        let mut buckets = key.scopes.iter().filter_map(Scope::bucket);
        buckets.try_for_each(|bucket| self.check_bucket(bucket.as_str()))?;
        match self.open.as_ref().filter(|it| it.phase == SplitPhase::Copy && !it.duplicates_keys) {
            Some(split) if self.is_shared(split, key, now.wall) => Err(Refusal::split(format!(
                "the key would have scopes on both sides of the open split to {}",
                split.target.url
            ))),
            _ => Ok(()),
        }
    }

    fn check_revocation(&self, state: &State, id: KeyId) -> Result<(), Refusal> {
        self.check_keys()?;
        if state.key(id).is_some() {
            return Ok(());
        }
        let elsewhere = self.key_elsewhere(id);
        elsewhere.map_or(Ok(()), |store| Err(Refusal::KeyMoved { store: Arc::clone(store) }))
    }
}

impl State {
    /// Whether `entry` may be applied to this shard: no entry changes a fenced bucket, and only the
    /// drop changes one that has moved. A fork of this side may always release its source, and
    /// may redact the bytes that it has inherited from one that has moved.
    #[inline]
    pub fn allows(&self, entry: &Entry) -> bool {
        self.placement().is_none() || self.allows_after_split(entry)
    }

    #[inline(never)]
    fn allows_after_split(&self, entry: &Entry) -> bool {
        let served = match (entry, entry.subject()) {
            (Entry::ForkReleased { .. }, _) | (_, Subject::Keys | Subject::Clock) => Ok(()),
            (Entry::Created(created), _) => self.check_bucket(created.name.bucket_str()),
            (_, Subject::Stream(id)) => self.check_stream(id),
            (_, Subject::Bucket(bucket)) => self.check_bucket(bucket.as_str()),
            (_, Subject::Listing(name)) => self.check_bucket(name.bucket_str()),
            (_, Subject::Subscription(name)) => self.check_bucket(name.bucket().as_str()),
        };
        match served {
            Ok(()) => true,
            Err(Refusal::BucketMoved { .. }) => {
                is_of_drop(entry) || matches!(entry, Entry::Redacted(_))
            }
            Err(_fenced) => false,
        }
    }
}

fn is_of_drop(entry: &Entry) -> bool {
    match entry {
        Entry::Subscription(_, change) => **change == SubscriptionChange::Deleted,
        Entry::SoftDeleted { .. }
        | Entry::Removed { .. }
        | Entry::ListedAsSoftDeleted { .. }
        | Entry::Unlisted { .. }
        | Entry::UsageAdded { .. }
        | Entry::BucketDeleted { .. } => true,
        _ => false,
    }
}

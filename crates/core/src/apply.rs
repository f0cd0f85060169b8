//! Applies entries to the state of a shard. Nothing else changes the part of a shard that replay
//! restores.

use crate::entry::{Effects, Entry, Subject};
use crate::ids::{Boundary, BucketId, Lsn, StreamId};
use crate::state::State;

impl State {
    /// Applies an entry that was decided. This cannot fail. An entry that does not fit the state is
    /// a bug, or damage that the checksums missed. Its parts that do not fit are ignored.
    pub fn apply(&mut self, entry: &Entry) -> Effects {
        debug_assert_eq!(entry.shard(), self.shard, "an entry is applied to its own shard");
        match entry {
            Entry::BucketCreated { bucket, at } => self.apply_bucket_created(bucket, *at),
            Entry::BucketDeleted { bucket } => self.apply_bucket_deleted(bucket),
            Entry::Listed { name } => self.apply_listed(name),
            Entry::ListedAsSoftDeleted { name } => self.apply_listed_as_soft_deleted(name),
            Entry::Unlisted { name, was_soft_deleted: held } => self.apply_unlisted(name, *held),
            Entry::Created(created) => self.apply_created(created),
            Entry::Appended(appended) => self.apply_appended(appended),
            Entry::ProducerForgotten { id, producer, .. } => {
                self.apply_producer_forgotten(*id, producer)
            }
            Entry::SoftDeleted { id } => self.apply_soft_deleted(*id, false),
            Entry::Expired { id } => self.apply_soft_deleted(*id, true),
            Entry::Removed { id } => self.apply_removed(*id),
            Entry::ForkAdded { source, fork, inherited } => {
                self.apply_fork_added(*source, *fork, inherited)
            }
            Entry::ForkReleased { source, fork } => self.apply_fork_released(*source, *fork),
            Entry::Published { id, snapshot, retain, at } => {
                self.apply_published(*id, snapshot, *retain, *at)
            }
            Entry::Retained { id, offset, record, at } => {
                self.apply_retained(*id, *offset, *record, *at)
            }
            Entry::Renewed { id, at } => self.apply_renewed(*id, *at),
            Entry::AttributesSet { id, json, at } => self.apply_attributes(*id, json.as_ref(), *at),
            Entry::KeyCreated(key) => self.apply_key_created(key),
            Entry::KeyRevoked { id } => self.apply_key_revoked(*id),
            Entry::ClockStepped(step) => self.apply_clock_stepped(*step),
            Entry::Subscription(name, change) => self.apply_subscription(name, change),
            Entry::WebhookKeyAdded(key) => self.apply_webhook_key_added(*key),
            Entry::PropertiesSet { id, properties } => self.apply_properties_set(*id, properties),
            Entry::RuleSet { id, rule } => self.apply_rule_set(*id, *rule),
            Entry::DefaultRuleSet { bucket, rule } => self.apply_default_rule_set(bucket, *rule),
            Entry::Trimmed { id, offset, record } => {
                self.apply_trimmed(*id, Boundary { offset: *offset, record: *record })
            }
            Entry::LimitsSet { bucket, limits } => self.apply_limits_set(bucket, **limits),
            Entry::UsageAdded { bucket, usage } => self.apply_usage_added(bucket, *usage),
            Entry::PlacementSet(placement) => self.apply_placement_set(placement),
            Entry::Redacted(redacted) => self.apply_redacted(redacted),
            Entry::NoOp => Effects::default(),
        }
    }

    /// Records the log position of `entry`, so that answers based on it can wait until it is
    /// durable.
    pub fn mark(&mut self, entry: &Entry, lsn: Lsn) {
        match (entry, entry.subject()) {
            (Entry::BucketCreated { bucket, .. }, _) => {
                if let Some(bucket) = self.buckets.get_mut(bucket) {
                    (bucket.touched.0, bucket.created_lsn.0) = (lsn, lsn);
                }
            }
            (Entry::BucketDeleted { .. } | Entry::Removed { .. }, _) => self.removed_lsn = lsn,
            // No answer depends on a step. Answers on subscriptions and on usage depend on streams
            // in any shard, so they wait for the whole log.
            (Entry::UsageAdded { .. }, _) | (_, Subject::Subscription(_) | Subject::Clock) => {}
            (_, Subject::Stream(id)) => self.mark_stream(id, lsn),
            (_, Subject::Bucket(bucket)) => self.mark_bucket(bucket, lsn),
            (Entry::Listed { name }, _) => self.mark_bucket(&name.bucket(), lsn),
            (_, Subject::Listing(name)) => {
                self.mark_bucket(&name.bucket(), lsn);
                self.mark_ended(name.bucket_str(), lsn);
            }
            (_, Subject::Keys) => self.keys_lsn = lsn,
        }
    }

    /// Records that the entry at `lsn` has ended a stream of `bucket`.
    pub fn mark_ended(&mut self, bucket: &str, lsn: Lsn) {
        if let Some(bucket) = self.buckets.get_mut(bucket) {
            bucket.ended_lsn.0 = lsn.max(bucket.ended_lsn.0);
        }
    }

    fn mark_stream(&mut self, id: StreamId, lsn: Lsn) {
        if let Some(stream) = self.streams.get_mut(id) {
            stream.touched.0 = lsn;
        }
    }

    fn mark_bucket(&mut self, id: &BucketId, lsn: Lsn) {
        if let Some(bucket) = self.buckets.get_mut(id) {
            bucket.touched.0 = lsn;
        }
    }
}

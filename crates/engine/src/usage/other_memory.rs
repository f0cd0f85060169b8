//! Estimates the memory of the state besides streams: buckets, keys, subscriptions and segments.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use headwater_core::access::KeyId;
use headwater_core::entry::{Entry, SubscriptionChange};
use headwater_core::state::State;
use headwater_core::values::Subscription;

const BUCKET_BYTES: usize = 600;
const KEY_BYTES: usize = 800;
const SUBSCRIPTION_BYTES: usize = 1_800;

/// A link has a cursor or is pending. An explicit one also has its name in several indexes.
const LINK_BYTES: usize = 100;
const EXPLICIT_LINK_BYTES: usize = 300;

/// A lease of a pool with its deadline, and a place in the queue of a pool.
const LEASE_BYTES: usize = 400;
const QUEUED_STREAM_BYTES: usize = 100;

/// An alarm with its timer.
const ALARM_BYTES: usize = 100;

/// What [`super::MemoryQuota::covers_all_state`] adds to the streams.
#[derive(Default)]
pub struct OtherMemory {
    keys: AtomicUsize,
    subscription_bytes: AtomicUsize,
    segment_bytes: AtomicU64,
}

impl OtherMemory {
    /// Sets the memory for the segments of an object store.
    pub fn set_segment_bytes(&self, bytes: u64) {
        self.segment_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Counts a change of [`Self::of_subscription`], or of the errors that a pool keeps.
    pub(crate) fn change_subscription(&self, bytes_before: usize, bytes: usize) {
        self.subscription_bytes.fetch_add(bytes.wrapping_sub(bytes_before), Ordering::Relaxed);
    }

    /// Counts a change of the number of pending streams that have no cursor yet.
    pub(crate) fn change_new_links(&self, links_before: usize, links: usize) {
        self.change_subscription(links_before * LINK_BYTES, links * LINK_BYTES);
    }

    /// Counts a change of the number of streams that wait or lag in a pool.
    pub(crate) fn change_queued_streams(&self, before: usize, streams: usize) {
        self.change_subscription(before * QUEUED_STREAM_BYTES, streams * QUEUED_STREAM_BYTES);
    }

    /// The bytes of a subscription with its stored links, leases and alarms.
    pub(crate) fn of_subscription(subscription: &Subscription) -> usize {
        SUBSCRIPTION_BYTES
            + subscription.definition.config.description.as_ref().map_or(0, String::len)
            + subscription.link_count() * LINK_BYTES
            + subscription.explicit.len() * EXPLICIT_LINK_BYTES
            + subscription.leases.count() * LEASE_BYTES
            + subscription.alarms.len() * ALARM_BYTES
    }

    /// Does nothing unless `state` is the shard that has the keys.
    pub(super) fn count_keys(&self, state: &State) {
        if state.shard() == KeyId::shard() {
            self.keys.store(state.keys().len(), Ordering::Relaxed);
        }
    }

    #[inline]
    pub(super) fn bytes(&self, buckets: usize) -> u64 {
        let of_keys = self.keys.load(Ordering::Relaxed) * KEY_BYTES;
        let of_subscriptions = self.subscription_bytes.load(Ordering::Relaxed);
        let of_segments = self.segment_bytes.load(Ordering::Relaxed);
        (buckets * BUCKET_BYTES + of_keys + of_subscriptions) as u64 + of_segments
    }

    /// Whether `entry` adds to this memory and can be refused. Wakes and acks must go on.
    pub(super) fn is_enlarged_by(entry: &Entry) -> bool {
        match entry {
            Entry::BucketCreated { .. } | Entry::KeyCreated(_) => true,
            Entry::Subscription(_, change) => {
                matches!(**change, SubscriptionChange::Created(_) | SubscriptionChange::Linked(_))
            }
            _ => false,
        }
    }
}

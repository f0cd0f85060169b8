//! The limits of a bucket (`protocol.md` §29). A bucket has its own value for a limit, or follows
//! the settings of the server.

use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

/// The highest rate and burst: one request per nanosecond.
const RATE_MAX: u64 = 1_000_000_000;

/// The highest value of the other limits. JavaScript reads larger JSON numbers inexactly.
const VALUE_MAX: u64 = (1 << 53) - 1;

/// One limit of a bucket. The order is part of the on-disk format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// Streams, including deleted ones that forks still need.
    Streams,
    /// Retained bytes, including visible snapshots.
    Bytes,
    /// Requests per second, of all clients together.
    RequestRate,
    /// Requests at once after a pause.
    RequestBurst,
    /// Concurrent live reads, on all nodes together.
    LiveReaders,
    /// Subscriptions.
    Subscriptions,
}

impl Limit {
    /// All limits.
    pub const ALL: [Self; 6] = [
        Self::Streams,
        Self::Bytes,
        Self::RequestRate,
        Self::RequestBurst,
        Self::LiveReaders,
        Self::Subscriptions,
    ];

    /// Its name in JSON and in refusals.
    pub fn name(self) -> &'static str {
        match self {
            Self::Streams => "max_streams",
            Self::Bytes => "max_bytes",
            Self::RequestRate => "max_request_rate",
            Self::RequestBurst => "max_request_burst",
            Self::LiveReaders => "max_live_readers",
            Self::Subscriptions => "max_subscriptions",
        }
    }

    /// The valid values.
    pub fn bounds(self) -> std::ops::RangeInclusive<u64> {
        match self {
            Self::RequestRate | Self::RequestBurst => 1..=RATE_MAX,
            _ => 0..=VALUE_MAX,
        }
    }
}

/// A value for some of the limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BucketLimits([Option<u64>; Limit::ALL.len()]);

/// New values for some limits. `None` resets a limit to its default.
pub type LimitChanges = Vec<(Limit, Option<u64>)>;

impl BucketLimits {
    /// The value of a limit, if it has one.
    pub fn get(&self, limit: Limit) -> Option<u64> {
        self.0[limit as usize]
    }

    /// These limits after `changes`.
    #[must_use]
    pub fn with(mut self, changes: impl IntoIterator<Item = (Limit, Option<u64>)>) -> Self {
        for (limit, value) in changes {
            self.0[limit as usize] = value;
        }
        self
    }

    /// The rate limit, if there is one. The burst defaults to one second's worth of requests.
    pub fn rate(&self) -> Option<Rate> {
        let number = |limit| NonZeroU32::new(u32::try_from(self.get(limit)?).ok()?);
        let per_second = number(Limit::RequestRate)?;
        Some(Rate { per_second, burst: number(Limit::RequestBurst).unwrap_or(per_second) })
    }

    /// `None` without any value. Most buckets have none, and need no memory for them.
    pub fn boxed(self) -> Option<Box<Self>> {
        (self != Self::default()).then(|| Box::new(self))
    }
}

/// The value of a limit that applies to a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EffectiveLimit {
    /// The maximum.
    pub value: u64,
    /// Whether it is a setting of the server, because the bucket has no value.
    pub is_default: bool,
}

impl EffectiveLimit {
    /// The bucket's value, or else the default. `None` means no limit.
    pub fn of(own: Option<u64>, default: Option<u64>) -> Option<Self> {
        own.or(default).map(|value| Self { value, is_default: own.is_none() })
    }
}

/// Snapshots and wake events may fill a bucket to this multiple of its limit of bytes. A full
/// bucket needs both to discard messages.
pub const OVERFILL_FACTOR: u64 = 2;

/// The stored bytes at which a bucket with this `limit` is full for its scope streams too. A
/// backend has to be able to take a share back in a full bucket, even one that snapshots have
/// overfilled. The fixed part is for small limits, which one write can exceed many times over.
pub fn limit_for_scope_streams(limit: u64) -> u64 {
    limit.saturating_mul(OVERFILL_FACTOR + 1).saturating_add(16 << 20)
}

/// What a new snapshot means for the stored bytes of its bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotGrowth {
    /// By how much it is longer than the snapshot that it replaces.
    pub bytes: u64,
    /// The bytes of messages that retention can discard after it.
    pub covered: u64,
    /// The bytes that the same request frees.
    pub freed: u64,
}

impl SnapshotGrowth {
    /// Whether a bucket with `stored` bytes accepts the snapshot.
    pub fn fits(self, stored: u64, limit: u64) -> bool {
        let factor = if self.bytes <= self.covered { OVERFILL_FACTOR } else { 1 };
        self.bytes <= self.freed
            || stored.saturating_add(self.bytes) <= limit.saturating_mul(factor)
    }
}

/// A rate limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    /// The average number of requests per second.
    pub per_second: NonZeroU32,
    /// The burst: requests at once after a pause.
    pub burst: NonZeroU32,
}

//! Quotas of buckets.

use super::{Model, Stream};
use crate::ask::Expect;

/// The settings of the server that differ between cases. `None` is no limit.
#[derive(Debug, Clone, Copy, Default)]
pub struct Settings {
    /// `--max-bucket-size`.
    pub bucket_bytes: Option<u64>,
    /// `--max-bucket-streams`.
    pub bucket_streams: Option<u64>,
    /// `--max-subscriptions`.
    pub subscriptions: usize,
    /// `--snapshot-grace`.
    pub snapshot_grace_ms: u64,
}

pub(super) fn bucket_full() -> Expect {
    Expect::problem(507, "BUCKET_BYTES_LIMIT")
}

impl Model {
    pub(super) fn used_bytes(&self, bucket: &str) -> u64 {
        let streams = self.streams.iter().filter(|(key, _)| key.0 == bucket);
        streams.map(|(_, stream)| stream.own_bytes() + stream.snapshot_bytes()).sum()
    }

    pub(super) fn free_bytes(&self, bucket: &str) -> u64 {
        self.settings
            .bucket_bytes
            .map_or(u64::MAX, |max| max.saturating_sub(self.used_bytes(bucket)))
    }

    pub(super) fn check_create_quota(&self, bucket: &str) -> Result<(), Expect> {
        if self.settings.bucket_streams.is_some_and(|max| self.count(bucket) as u64 >= max) {
            return Err(Expect::problem(409, "BUCKET_STREAM_LIMIT"));
        }
        if self.free_bytes(bucket) == 0 { Err(bucket_full()) } else { Ok(()) }
    }
}

impl Stream {
    /// Its retained messages, without those that it shares with its source.
    pub(super) fn own_bytes(&self) -> u64 {
        self.tail() - self.retained.max(self.inherited)
    }

    fn snapshot_bytes(&self) -> u64 {
        self.snapshot.as_ref().filter(|_| !self.deleted).map_or(0, |it| it.body.len() as u64)
    }

    /// Checks that a new snapshot exceeds the visible one by at most `allowed` bytes.
    pub(super) fn check_snapshot_quota(&self, body: &[u8], allowed: u64) -> Result<(), Expect> {
        let more = (body.len() as u64).saturating_sub(self.snapshot_bytes());
        if more > allowed { Err(bucket_full()) } else { Ok(()) }
    }
}
